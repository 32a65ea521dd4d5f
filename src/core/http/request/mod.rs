//! Reads requests and writes responses: what every resource of the API shares.

pub(super) mod api_request;
pub(super) mod body;
pub(super) mod conditions;
pub(super) mod cursor;
pub(super) mod idempotency;
pub(super) mod json;
pub(super) mod outcome;
pub(super) mod query;
pub(super) mod streamed;
