//! `/v1/maps`: JSON objects whose fields merge one by one.

use grapevine_api::MapPage;
use grapevine_model::{Collection, EntityId, Role, map};
use grapevine_service::{MapCommand, MapQuery};
use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::IntoParams;

use crate::{
    live::filter::read_fields,
    openapi::describe::{
        ConditionalHeaders, FencingHeaders, MapPath, PreferHeader, SessionTokenHeader,
    },
    problem::Problem,
    request::{
        ApiRequest, ApiResult, Cursor, LifetimeQuery, Limit, ListKind, Path, cursor, flag, ok_json,
        outcome::{set_expiry, set_version},
        page, read_response,
    },
};

/// A client skips a prefix by appending to it, so `after` can be longer than a key.
const MAX_AFTER_BYTES: usize = 2_048;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListQuery {
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "gr")]
    prefix: String,
    /// Only the keys that sort after this text, which need not be a key. It cannot be used with
    /// `order` or `descending`.
    #[param(max_length = 2048)]
    after: Option<String>,
    /// Only the maps that match all comparisons of this JSON object. The operators are `eq`, `ne`,
    /// `lt`, `lte`, `gt`, `gte`, `in` and `contains`. A plain value means `eq`.
    #[serde(rename = "where")]
    #[param(example = r#"{"status":"open","site.floor":{"gte":2}}"#)]
    filter: Option<String>,
    /// The field to sort by. It must be in `x-indexes` of a schema for the whole prefix.
    order: Option<String>,
    /// With `true`, the order is reversed.
    #[param(value_type = Option<bool>, example = false)]
    descending: Option<String>,
    /// With `true`, only the maps that break one of their schemas.
    #[param(value_type = Option<bool>, example = false)]
    invalid: Option<String>,
    /// With `true`, a page has a `count` and no items. `limit` and `order` then have no effect.
    #[param(value_type = Option<bool>, example = false)]
    count: Option<String>,
    /// With `true`, a page has `keys` and no items. It cannot be used with `where`, `order`,
    /// `descending`, `invalid` or `count`.
    #[param(value_type = Option<bool>, example = false)]
    keys: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

impl ListQuery {
    fn parse(&self) -> Result<MapQuery, Problem> {
        let filter = self
            .filter
            .as_deref()
            .map(|text| read_fields("where", text));
        Ok(MapQuery {
            prefix: self.prefix.clone(),
            filter: filter.transpose()?.unwrap_or_default(),
            only_invalid: flag("invalid", self.invalid.as_deref())?,
            order: self.order.clone().filter(|field| !field.is_empty()),
            is_descending: flag("descending", self.descending.as_deref())?,
        })
    }

    /// Returns the position after which the page begins.
    fn position(&self, kind: ListKind, query: &MapQuery) -> Result<Option<Vec<u8>>, Problem> {
        let cursor = self.cursor.decode(kind)?;
        let Some(after) = self.after.as_deref().filter(|after| !after.is_empty()) else {
            return Ok(cursor);
        };
        if query.order.is_some() || query.is_descending {
            let detail = "after cannot be used with order or descending";
            return Err(Problem::malformed("after", detail));
        }
        if after.len() > MAX_AFTER_BYTES {
            let detail = format!("after must have at most {MAX_AFTER_BYTES} bytes");
            return Err(Problem::malformed("after", detail));
        }
        // In the ascending order of keys, the position of a cursor is a key.
        Ok(cursor.max(Some(after.as_bytes().to_vec())))
    }
}

/// List, find or count maps
///
/// A node does a limited amount of work for a page. So a page can be short or empty and still have
/// a `next`. An order gets 503 while its index is being built.
#[utoipa::path(
    get, path = "/v1/maps", tag = "data: maps", operation_id = "listMaps",
    params(ListQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page, sorted by `order` and then by key", body = MapPage
    ))
)]
pub(crate) async fn list(request: ApiRequest<ListQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Maps);
    let query = request.query.parse()?;
    let position = request.query.position(kind, &query)?;
    let position = position.as_deref();
    let session = &request.session;
    let caller = &request.caller;
    let is_count = flag("count", request.query.count.as_deref())?;
    if flag("keys", request.query.keys.as_deref())? {
        if is_count || !query.is_plain() {
            let detail = "keys cannot be used with where, order, descending, invalid or count";
            return Err(Problem::malformed("keys", detail));
        }
        let limit = request.query.limit.0;
        let maps = &request.state.maps;
        let (keys, next) = maps.keys(caller, session, query, position, limit).await?;
        return ok_json(&MapPage {
            items: Vec::new(),
            count: None,
            keys: Some(keys),
            next: next.map(|next| cursor::write(kind, next.as_bytes())),
        });
    }
    if is_count {
        let (count, next) = request
            .state
            .maps
            .count(caller, session, query, position)
            .await?;
        return ok_json(&MapPage {
            items: Vec::new(),
            count: Some(count as u64),
            keys: None,
            next: next.map(|next| cursor::write(kind, &next)),
        });
    }
    let limit = request.query.limit.0;
    page(
        kind,
        request
            .state
            .maps
            .list(caller, session, query, position, limit)
            .await?,
    )
}

/// Get a map
#[utoipa::path(
    get, path = "/v1/maps/{key}", tag = "data: maps", operation_id = "getMap",
    params(MapPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The fields", body = Object,
            headers(("Grapevine-Expires" = String), ("Grapevine-Version" = String))
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Maps, key)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&id).await?;
    let entity = reader.entity(&id)?;
    let map = map::Map::read(&entity, reader.now_ms)
        .ok_or_else(|| Problem::not_found("there is no map with this key"))?;
    let mut response = read_response(&preconditions, &map.to_json())?;
    set_expiry(response.headers_mut(), map.expires_ms);
    set_version(
        response.headers_mut(),
        request
            .state
            .signer
            .version(&id, &entity, map.conflicts().hidden_values()),
    );
    Ok(response)
}

/// Store a map
///
/// Replaces all fields. If other clients change other fields at the same time, those changes stay.
/// So do the conflicts of the values that it does not change.
/// Nulls, integers of 64 bits and doubles come back equal. A larger integer is refused.
#[utoipa::path(
    put, path = "/v1/maps/{key}", tag = "data: maps", operation_id = "putMap",
    params(
        MapPath, LifetimeQuery, ConditionalHeaders, PreferHeader, FencingHeaders, SessionTokenHeader
    ),
    request_body(content = Object, example = json!({"theme": "dark", "visits": 7})),
    responses(
        (
            status = 200, description = "The fields", body = Object,
            headers(("Grapevine-Expires" = String))
        ),
        (status = 201, description = "The fields of the new map", body = Object),
        (
            status = 204, description = "Written, with `Prefer: return=minimal`",
            headers(("Grapevine-Expires" = String))
        )
    )
)]
pub(crate) async fn put(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Maps, key)?;
    let lifetime = request.lifetime()?.or_remove();
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let fields = object(request.any_json().await?)?;
    let put = MapCommand::Put {
        fields,
        lifetime,
        returns: request.return_preference(),
    };
    request.write(id, put, preconditions).await
}

/// Change fields of a map
///
/// The body is a merge patch (RFC 7396). If two nodes change different fields or nested members,
/// both changes stay. `{"$replace": value}` stores a value as a whole, also a null. A concurrent
/// delete of the map turns the changes into conflicts.
///
/// Without a body, only the lifetime changes.
#[utoipa::path(
    patch, path = "/v1/maps/{key}", tag = "data: maps", operation_id = "patchMap",
    params(
        MapPath, LifetimeQuery, ConditionalHeaders, PreferHeader, FencingHeaders, SessionTokenHeader
    ),
    request_body(content = Option<Object>, example = json!({"theme": "light", "draft": null})),
    responses(
        (
            status = 200, description = "The fields", body = Object,
            headers(("Grapevine-Expires" = String))
        ),
        (status = 201, description = "The fields of the new map", body = Object),
        (
            status = 204, description = "Written, with `Prefer: return=minimal`",
            headers(("Grapevine-Expires" = String))
        ),
        (status = 404, description = "The map does not exist, and the request has no fields")
    )
)]
pub(crate) async fn patch(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Maps, key)?;
    let lifetime = request.lifetime()?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let patch = request
        .optional_any_json()
        .await?
        .map_or(Ok(Map::new()), object)?;
    let patch = MapCommand::Patch {
        patch,
        lifetime,
        returns: request.return_preference(),
    };
    request.write(id, patch, preconditions).await
}

/// Remove a map
#[utoipa::path(
    delete, path = "/v1/maps/{key}", tag = "data: maps", operation_id = "deleteMap",
    params(MapPath, ConditionalHeaders, FencingHeaders, SessionTokenHeader),
    responses((status = 204, description = "The map is removed"))
)]
pub(crate) async fn delete(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Maps, key)?;
    let preconditions = request.preconditions()?;
    request.write(id, MapCommand::Delete, preconditions).await
}

pub(crate) fn object(body: Value) -> Result<Map<String, Value>, Problem> {
    match body {
        Value::Object(object) => Ok(object),
        _ => Err(Problem::invalid("body", "the body must be a JSON object")),
    }
}
