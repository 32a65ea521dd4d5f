//! `/v1/changes`: the changes that a client has not seen, from any node, with a token to continue
//! from.

use grapevine_api::ChangesPage;
use grapevine_service::ChangesRequest;
use serde::Deserialize;
use utoipa::IntoParams;

use super::{filter::read_filter, watch::read_position};
use crate::{
    middleware::compression::compressible,
    openapi::describe::SessionTokenHeader,
    problem::Problem,
    request::{ApiRequest, ApiResult, Limit, ok_json, query::flag},
};

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ChangesQuery {
    /// The `token` of the last page: list only later changes.
    #[param(max_length = 100)]
    since: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// A page ends after the item with which it reaches about this size. The default and the
    /// maximum are 8 MiB.
    #[param(value_type = Option<u32>, example = 250_000)]
    max_bytes: Option<String>,
    /// Leave out each `value` with more bytes of JSON, except in `sets`. Get it later with `key`.
    #[param(value_type = Option<u32>, example = 250_000)]
    max_value_bytes: Option<String>,
    /// Only this key. The token is then valid only for this key.
    key: Option<String>,
    /// Only this collection.
    #[param(example = "kv", pattern = "^(contacts|counters|kv|maps|sets)$")]
    collection: Option<String>,
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "gr")]
    prefix: String,
    /// With `collection=maps`: only the maps that match, such as `{"team": "red"}`. A map that
    /// stops matching is sent as `left`.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// Like `where`, for up to 16 prefixes: `{"acme/orders/": {"team": "red"}}`. Other maps are not
    /// filtered.
    where_by_prefix: Option<String>,
    /// With `where`: a first reading also lists the other maps, as `left`.
    #[param(value_type = Option<bool>, example = false)]
    list_left: Option<String>,
    /// Accept a node that lacks writes of `since`, in place of the error `behind`. Its values can
    /// be older than yours, so each change has a `clock`.
    #[param(value_type = Option<bool>, example = true)]
    allow_behind: Option<String>,
    /// With `allow_behind`: the `awaited` of the last page.
    awaited: Option<String>,
    /// Also use the share of the folder in which `prefix` lies. Each page then has `access`.
    #[param(value_type = Option<bool>, example = false)]
    shares: Option<String>,
}

/// List the changes since a token
///
/// The list has contacts, counters, key-values, maps and members of sets, and also deletions. A
/// token is valid for 30 days, on every node, for the same `collection`, `prefix` and `where`.
#[utoipa::path(
    get, path = "/v1/changes", tag = "data: sync", operation_id = "getChanges",
    params(ChangesQuery, SessionTokenHeader),
    responses(
        (
            status = 200,
            description = "A page; if `next` is not null, request the next page with it as `since`",
            body = ChangesPage
        ),
        (status = 409, description = "With `key`: the value is too large for a page"),
        (status = 410, description = "The token is too old: start again without it")
    )
)]
pub(crate) async fn get(request: ApiRequest<ChangesQuery>) -> ApiResult {
    let query = &request.query;
    let since = read_position("since", query.since.as_deref())?;
    let filter = read_filter(
        query.collection.as_deref(),
        &query.prefix,
        query.filter.as_deref(),
        query.where_by_prefix.as_deref(),
        flag("shares", query.shares.as_deref())?,
    )?;
    let mut awaited = Vec::new();
    for text in query
        .awaited
        .as_deref()
        .unwrap_or_default()
        .split_terminator(',')
    {
        awaited.extend(read_position("awaited", Some(text))?);
    }
    let awaited = flag("allow_behind", query.allow_behind.as_deref())?.then_some(awaited);
    let page = ChangesRequest {
        filter,
        since,
        awaited,
        limit: query.limit.0,
        max_bytes: read_size("max_bytes", query.max_bytes.as_deref())?,
        max_value_bytes: read_size("max_value_bytes", query.max_value_bytes.as_deref())?,
        key: query.key.clone(),
        lists_left: flag("list_left", query.list_left.as_deref())?,
    };
    let changes = request
        .state
        .changes
        .page(&request.caller, &request.session, page);
    ok_json(&changes.await?).map(compressible)
}

fn read_size(name: &'static str, text: Option<&str>) -> Result<Option<usize>, Problem> {
    let size = text.map(str::parse::<usize>).transpose();
    size.map_err(|_| Problem::malformed(name, format!("{name} must be a whole number")))
}
