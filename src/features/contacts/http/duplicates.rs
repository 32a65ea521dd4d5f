//! `GET /v1/contacts/duplicates`: lists possible duplicate contacts.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{Duplicates, Page};
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, page},
};

use crate::Contacts;

/// Groups of possible duplicate contacts.
const DUPLICATES: ListKind = ListKind::Feature(0xf5);

/// List possible duplicate contacts
///
/// Contacts of a group share a name, a phone number or an e-mail address. A number or an address
/// counts only if it is personal, or if the names fit each other.
#[utoipa::path(
    get, path = "/v1/contacts/duplicates", tag = "address book", operation_id = "listDuplicates",
    params(PageQuery, SessionTokenHeader),
    responses((status = 200, description = "A page of groups", body = Page<Duplicates>))
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    let query = &request.query;
    let after = query.cursor.decode(DUPLICATES)?;
    let limit = query.limit.0;
    let groups = contacts.duplicates(&request.caller, &request.session, after, limit);
    page(DUPLICATES, groups.await?)
}
