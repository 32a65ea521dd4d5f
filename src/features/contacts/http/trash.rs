//! `/v1/trash`: lists deleted contacts and groups, and restores them.

use std::sync::Arc;

use axum::{extract::State, http::StatusCode};
use grapevine_api::{RestoreBody, RestoreResult, TrashPage};
use grapevine_crdt::raw::Timestamp;
use grapevine_http::{
    compressible,
    openapi::describe::SessionTokenHeader,
    problem::Problem,
    request::{
        ApiRequest, ApiResult, Cursor, Limit, ListKind, body::page_json, cursor, json_bytes,
        ok_json, with_token,
    },
};
use grapevine_model::{Collection, read_instant};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{Contacts, TrashSelection, commands::contact_id};

/// Deleted contacts and groups, the latest deletion first.
const TRASH: ListKind = ListKind::Feature(0xe0);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct TrashQuery {
    /// Search text, as in the list of contacts.
    #[param(example = "lov", max_length = 1024)]
    q: Option<String>,
    /// List only what was deleted at this time (RFC 3339) or later.
    #[param(example = "2025-06-01T12:00:00Z", format = DateTime)]
    since: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

/// List or search deleted contacts and groups
///
/// The latest deletion comes first. Every node has the same trash. An entry stays for as long as
/// deletions are remembered.
#[utoipa::path(
    get, path = "/v1/trash", tag = "address book", operation_id = "listTrash",
    params(TrashQuery, SessionTokenHeader),
    responses((status = 200, description = "A page of the trash", body = TrashPage))
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<TrashQuery>,
) -> ApiResult {
    let query = &request.query;
    let since = query.since.as_deref().map(read_since).transpose()?;
    let search = query.q.as_deref().unwrap_or_default();
    let filter = (search, since.unwrap_or_default());
    let page_request = query.cursor.page(TRASH, query.limit.0)?;
    let page = contacts.trash(&request.caller, &request.session, filter, page_request);
    let retention = format!(",\"retention_s\":{}", contacts.trash_retention_s());
    let body = page_json(TRASH, page.await?, &retention)?;
    Ok(compressible(json_bytes(StatusCode::OK, body)))
}

/// Restore deleted contacts and groups
///
/// They come back as they were, with photos and members. With `since`, one request restores at most
/// 500: repeat it with `cursor` until `next` is null. Visible contacts stay unchanged.
#[utoipa::path(
    post, path = "/v1/trash/restore", tag = "address book", operation_id = "restoreFromTrash",
    params(SessionTokenHeader),
    request_body(content = RestoreBody, example = json!({"since": "2025-06-01T12:00:00Z"})),
    responses(
        (status = 200, description = "What was restored", body = RestoreResult),
        (status = 404, description = "One of the `ids` is not in the trash; nothing is restored")
    )
)]
pub(crate) async fn restore(
    State(contacts): State<Arc<Contacts>>,
    mut request: ApiRequest,
) -> ApiResult {
    request.caller.rights().narrow(Collection::Contacts, "")?;
    let selection = selection(request.json().await?)?;
    let restored = contacts.restore_from_trash(&request.caller, request.session, selection);
    let (mut result, token) = restored.await?;
    result.next = (result.next).map(|next| cursor::write(TRASH, next.as_bytes()));
    Ok(with_token(ok_json(&result)?, &token))
}

fn selection(body: RestoreBody) -> Result<TrashSelection, Problem> {
    match (body.ids, body.since, body.cursor) {
        (Some(ids), None, None) => {
            let ids = ids.into_iter().map(contact_id);
            Ok(TrashSelection::Ids(ids.collect::<Result<_, _>>()?))
        }
        (None, Some(since), cursor) => Ok(TrashSelection::Since {
            since: read_since(&since)?,
            after: Cursor(cursor).page(TRASH, 0)?.after,
        }),
        _ => Err(Problem::malformed("body", "give either ids or since")),
    }
}

fn read_since(text: &str) -> Result<Timestamp, Problem> {
    let unix_ms = read_instant(&text.into()).ok_or_else(|| {
        Problem::malformed("since", "since must be a time such as 2025-06-01T12:00:00Z")
    })?;
    Ok(Timestamp::from_unix_ms(u64::try_from(unix_ms).unwrap_or(0)))
}
