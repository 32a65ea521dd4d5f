//! Shared parts of the API description: path parameters, headers and answers that many
//! routes have.
//!
//! A route is described at its handler, by `#[utoipa::path]`, and registered with `routes!`.
//! There is no other way to register a route of the API, so each one is described. `openapi` adds
//! what follows from a description: the problems that every route may answer, and the headers of
//! its responses.
//!
//! To add a route: write `#[utoipa::path(...)]` over its handler, with an `operation_id`, a `tag`
//! of `openapi`, an example for each path parameter and each body, and the statuses that only this
//! route has. Then declare it with its `Policy` in `router.rs`. Response types derive `ToSchema`,
//! under a name that no other schema has. `tests/contract/openapi.rs` sends the examples to a
//! node; its function `seed` creates the data that they need.
//!
//! The types are never constructed: other code reads and writes the JSON.

#![allow(
    dead_code,
    reason = "these types only describe the API and are never constructed"
)]

use utoipa::{IntoParams, ToSchema};

use super::headers::{self, CompiledOnce};

/// The header `Grapevine-Token`.
pub type SessionTokenHeader = CompiledOnce<headers::SessionToken>;
/// The headers `If-Match` and `If-None-Match`.
pub type ConditionalHeaders = CompiledOnce<headers::Conditions>;
/// The header `Idempotency-Key`, for a route whose repeated requests take effect only once.
pub type IdempotencyKeyHeader = CompiledOnce<headers::IdempotencyKey>;
/// The header `Prefer`, for a write that returns a whole map.
pub(crate) type PreferHeader = CompiledOnce<headers::Prefer>;
/// The header `Grapevine-Skip-Damaged`.
pub type SkipDamagedHeader = CompiledOnce<headers::SkipDamaged>;
/// The headers `Grapevine-Lease` and `Grapevine-Fencing-Token`.
pub(crate) type FencingHeaders = CompiledOnce<headers::Fencing>;

/// The counter that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct CounterPath {
    /// The name of the counter: 1 to 1,024 bytes without control characters; it may have slashes.
    #[param(example = "visits", min_length = 1, max_length = 1024)]
    key: String,
}

/// The writer of an external count that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct WriterPath {
    /// The name of the writer, such as a kiosk: 1 to 128 bytes without control characters.
    #[param(example = "kiosk-7", min_length = 1, max_length = 128)]
    writer: String,
}

/// The key that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct KeyPath {
    /// The key: 1 to 1,024 bytes without control characters; it may have slashes.
    #[param(
        example = "greetings/hello",
        min_length = 1,
        max_length = 1024,
        allow_reserved
    )]
    key: String,
}

/// The key of a file that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct FilePath {
    /// The key of the file, as its record has it in `file`.
    #[param(
        example = "orders/17/~files/01974c2e-8a00-7000-8000-00000000000a",
        min_length = 1,
        max_length = 1024,
        allow_reserved
    )]
    key: String,
}

/// The key of a number that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct NumberPath {
    /// The key: 1 to 1,024 bytes without control characters; it may have slashes.
    #[param(
        example = "stock/apples",
        min_length = 1,
        max_length = 1024,
        allow_reserved
    )]
    key: String,
}

/// The map that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct MapPath {
    /// The key of the map: 1 to 1,024 bytes; it may have slashes.
    #[param(example = "settings-ada", min_length = 1, max_length = 1024)]
    key: String,
}

/// The schema that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct SchemaPath {
    /// The prefix of the keys. A `*` stands for one segment.
    #[param(example = "order-", min_length = 1, max_length = 1016)]
    prefix: String,
}

/// The set that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct SetPath {
    /// The key of the set: 1 to 512 bytes; it may have slashes.
    #[param(example = "online", min_length = 1, max_length = 512)]
    key: String,
}

/// The member of a set that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct MemberPath {
    /// The member.
    #[param(example = "ada", min_length = 1)]
    member: String,
}

/// The topic that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct TopicPath {
    /// The name of the topic: 1 to 128 bytes without `/` and control characters.
    #[param(
        example = "news",
        min_length = 1,
        max_length = 128,
        pattern = "^[^/\\x00-\\x1f\\x7f-\\x9f]+$"
    )]
    key: String,
}

/// An error (RFC 9457). It may have more fields.
#[derive(ToSchema)]
pub(crate) struct ProblemSchema {
    /// The kind of the problem. Programs should switch on this.
    #[schema(rename = "type", example = "urn:problem-type:grapevine:not-found")]
    kind: String,
    /// The kind in words.
    title: String,
    /// The HTTP status.
    status: u16,
    /// The cause of the problem in this request.
    detail: String,
    /// The field, parameter, header or part of the path that caused the problem.
    #[schema(nullable = false)]
    field: Option<String>,
    /// With `schema-violation`: the paths and the reasons.
    #[schema(nullable = false)]
    errors: Option<Vec<grapevine_api::SchemaError>>,
    /// A valid body for this operation, if the body of the request was wrong.
    #[schema(nullable = false)]
    example: Option<serde_json::Value>,
}
