//! Finds the keys that the URL of a request names, for their shared folders.
//!
//! Batches and merges name their keys in the body, and changes are judged with their page.

use axum::{
    extract::{FromRequestParts as _, MatchedPath, RawPathParams},
    http::request::Parts,
};
use grapevine_model::Role;
use grapevine_service::Caller;
use serde::Deserialize;

use super::query;
use crate::{problem::Problem, state::HttpState};

/// The beginnings of the routes whose first parameter is a key, or that list a `prefix`.
const ROUTES: [&str; 6] = [
    "/v1/conflicts",
    "/v1/counters",
    "/v1/files",
    "/v1/kv",
    "/v1/maps",
    "/v1/sets",
];

#[derive(Deserialize)]
struct NamedKeys {
    prefix: Option<String>,
    /// The record of a file.
    record: Option<String>,
}

/// Adds the rights of the folders that the URL names to `caller`.
pub(super) async fn resolve(
    state: &HttpState,
    caller: &mut Caller,
    parts: &mut Parts,
) -> Result<(), Problem> {
    let route = parts.extensions.get().map_or("", MatchedPath::as_str);
    if !ROUTES.iter().any(|start| route.starts_with(start)) {
        return Ok(());
    }
    let NamedKeys { prefix, record } = query::parse(&parts.uri)?;
    let parameters = RawPathParams::from_request_parts(parts, &()).await.ok();
    let key = parameters.as_ref().and_then(|all| all.iter().next());
    let keys = [
        key.map(|(_, key)| key),
        prefix.as_deref(),
        record.as_deref(),
    ];
    let keys: Vec<&str> = keys.into_iter().flatten().collect();
    let role = if parts.method.is_safe() {
        Role::Read
    } else {
        Role::Write
    };
    Ok(state.reads.resolve_shares(caller, role, &keys).await?)
}
