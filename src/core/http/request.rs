//! Reads requests and writes responses: what every resource of the API shares.

pub(crate) mod api_request;
pub mod body;
pub mod conditions;
pub mod cursor;
pub(crate) mod encrypted;
pub(super) mod header_lookup;
pub mod idempotency;
pub(super) mod json;
mod lifetime;
pub mod outcome;
mod path;
pub(crate) mod path_prefix;
mod prefer;
pub mod query;
mod shares;
pub mod streamed;

pub use api_request::{ApiRequest, ApiResult};
pub(crate) use body::content;
pub use body::{empty, json, json_bytes, ok_json, page, to_json, with_location, with_token};
pub use conditions::{read_response, tagged_response};
pub use cursor::ListKind;
pub(crate) use lifetime::LifetimeQuery;
pub use path::Path;
pub use query::{Cursor, Limit, PageQuery, PrefixQuery, flag};
