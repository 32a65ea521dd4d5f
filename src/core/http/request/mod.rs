//! Reads requests and writes responses: what every resource of the API shares.

pub mod api_request;
pub mod body;
pub mod conditions;
pub mod cursor;
pub mod idempotency;
pub(super) mod json;
pub mod outcome;
pub mod query;
pub mod streamed;
