//! Describes the request headers that many operations take.

#![allow(
    dead_code,
    reason = "these types only describe the API and are never constructed"
)]

use std::marker::PhantomData;

use utoipa::{
    IntoParams,
    openapi::path::{Parameter, ParameterIn},
};

/// The parameters of `P`. The code that `IntoParams` derives is generic over a closure, so it would
/// be compiled again for each operation that names `P`.
pub struct CompiledOnce<P>(PhantomData<P>);

impl<P: IntoParams> IntoParams for CompiledOnce<P> {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        parameters::<P>()
    }
}

#[inline(never)]
fn parameters<P: IntoParams>() -> Vec<Parameter> {
    P::into_params(|| None)
}

/// The session of a client.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub struct SessionToken {
    /// The `Grapevine-Token` of your last answer. The node waits until it holds the writes that the
    /// token names, or answers 503 and writes nothing. Leave it out to begin a new session.
    #[param(rename = "Grapevine-Token", max_length = 500)]
    token: Option<String>,
}

/// The conditions of a request. They are checked against the data of the answering node.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub struct Conditions {
    /// A list of entity tags, or `*`. The request is done only if the current tag is one of them;
    /// otherwise the answer is 412.
    #[param(
        rename = "If-Match",
        example = "*",
        pattern = r#"^(\*|((W/)?"[^"]*" *, *)*((W/)?"[^"]*")?)$"#
    )]
    if_match: Option<String>,
    /// A list of entity tags, or `*`. The request is done only if the current tag is none of them;
    /// otherwise a read answers 304, and a write 412.
    #[param(
        rename = "If-None-Match",
        example = "\"another\"",
        pattern = r#"^(\*|((W/)?"[^"]*" *, *)*((W/)?"[^"]*")?)$"#
    )]
    if_none_match: Option<String>,
}

/// A write to a key-value or a map under a lease.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct Fencing {
    /// The name of a lease that you hold. From then on, only holders of this lease can write to the
    /// key, and a write of an earlier holder never replaces that of a later one. Percent-encoded.
    #[param(rename = "Grapevine-Lease", min_length = 1, max_length = 768)]
    lease: Option<String>,
    /// Your fencing token. It is needed with `Grapevine-Lease`.
    #[param(rename = "Grapevine-Fencing-Token", minimum = 1)]
    fencing_token: Option<u64>,
}

/// A request that takes effect only once.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub struct IdempotencyKey {
    /// A key that the client chooses: 1 to 255 visible ASCII characters. The same request with the
    /// same key takes effect only once, on any node. The key of a count lasts 30 days by default,
    /// or an hour if it begins with `retry-`.
    #[param(
        rename = "Idempotency-Key",
        example = "4f5a2c1e",
        min_length = 1,
        max_length = 255,
        pattern = "^[!-~]+$"
    )]
    key: Option<String>,
}

/// A write whose client does not need the map.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct Prefer {
    /// With `return=minimal` (RFC 7240), a write does not return the fields of a map or its entity
    /// tag, which is faster for a large map. The status is then 204, or 201 without a body.
    #[param(rename = "Prefer")]
    prefer: Option<String>,
}

/// An export from a node with a damaged disk.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub struct SkipDamaged {
    /// Leaves out the entities that are damaged on this node. Otherwise the response is 503
    /// `damaged`, and names them.
    #[param(rename = "Grapevine-Skip-Damaged", pattern = "^true$")]
    skip: Option<String>,
}
