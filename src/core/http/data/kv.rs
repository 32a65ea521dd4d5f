//! `/v1/kv`: stores raw bytes under keys.
//!
//! A handler only translates. For a write, it checks the form of the request, and gives a command
//! to [`ApiRequest::write`]. The service decides what the command means.

use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use grapevine_api::{AddBody, KeyEntry, Nothing, Number, Page};
use grapevine_crdt::raw::HiddenValues;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{
    Collection, EntityId, Role,
    kv::{self, DEFAULT_CONTENT_TYPE, InvalidValue, KeyValue, MAX_VALUE_BYTES},
    rfc3339,
};
use grapevine_service::{KvCommand, ServiceError, value_tag, write::grammar::amount};

use crate::{
    openapi::describe::{
        ConditionalHeaders, FencingHeaders, KeyPath, NumberPath, SessionTokenHeader,
    },
    problem::{Problem, ProblemKind},
    request::{
        ApiRequest, ApiResult, LifetimeQuery, ListKind, Path, content,
        outcome::{set_expiry, set_version},
        page,
        query::ValuesQuery,
        tagged_response, to_json,
    },
};

/// List the keys
///
/// The list has the sizes and types of the values, and on request the values too, as `text` or
/// `base64`. A page ends early when it reaches 8 MiB.
#[utoipa::path(
    get, path = "/v1/kv", tag = "data: key-values", operation_id = "listKeyValues",
    params(ValuesQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page, in the order of the keys", body = Page<KeyEntry>
    ))
)]
pub(crate) async fn list(request: ApiRequest<ValuesQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Kv);
    let (page_request, with_values) = request.query.page(kind)?;
    let reader = request.read().await?;
    let signer = request.state.signer.clone();
    let entries = reader.list(Collection::Kv, page_request, move |reader, id, entity| {
        let value = KeyValue::read(entity, reader.now_ms);
        let entry = value.map(|value| {
            list_entry(
                id.key(),
                &value,
                signer.version(id, entity, HiddenValues::default()),
                with_values,
            )
        });
        entry.as_ref().map(to_json).transpose()
    });
    page(kind, entries.await?)
}

fn list_entry(key: &str, value: &KeyValue<'_>, version: String, with_value: bool) -> KeyEntry {
    let mut entry = KeyEntry {
        key: key.to_owned(),
        content_type: value.content_type.to_owned(),
        size: value.bytes.len() as u64,
        updated_at: rfc3339(value.updated),
        expires_at: value.expires_ms.map(Timestamp::from_unix_ms).map(rfc3339),
        version,
        text: None,
        base64: None,
    };
    if with_value {
        match str::from_utf8(&value.bytes) {
            Ok(text) => entry.text = Some(text.to_owned()),
            Err(_) => entry.base64 = Some(BASE64_STANDARD.encode(&value.bytes)),
        }
    }
    entry
}

/// Get the value of a key
#[utoipa::path(
    get, path = "/v1/kv/{*key}", tag = "data: key-values", operation_id = "getKeyValue",
    params(KeyPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The value, with its content type",
            content(("*/*")),
            headers(("Grapevine-Expires" = String), ("Grapevine-Version" = String))
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Kv, key)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&id).await?;
    let entity = reader.entity(&id)?;
    let value = KeyValue::read(&entity, reader.now_ms)
        .ok_or_else(|| Problem::not_found("there is no value for this key"))?;
    let mut response = tagged_response(&preconditions, &value_tag(&value), || {
        let content_type = HeaderValue::try_from(value.content_type)
            .unwrap_or(HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
        let mut response = content(StatusCode::OK, content_type, value.bytes.to_vec().into());
        set_expiry(response.headers_mut(), value.expires_ms);
        response
    })?;
    set_version(
        response.headers_mut(),
        request
            .state
            .signer
            .version(&id, &entity, HiddenValues::default()),
    );
    Ok(response)
}

/// Store a value under a key
///
/// The content type is stored with the value. A value has at most 8 MiB.
#[utoipa::path(
    put, path = "/v1/kv/{*key}", tag = "data: key-values", operation_id = "putKeyValue",
    params(KeyPath, LifetimeQuery, ConditionalHeaders, FencingHeaders, SessionTokenHeader),
    request_body(
        content(("application/octet-stream", example = json!("hello"))),
        description = "The value. It can have any other content type too"
    ),
    responses(
        (
            status = 204, description = "The value is stored",
            headers(("Grapevine-Expires" = String))
        ),
        (status = 422, description = "`ttl` or `Content-Type` is not valid")
    )
)]
pub(crate) async fn put(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Kv, key)?;
    // A `PUT` without a lifetime removes the old one.
    let lifetime = request.lifetime()?.or_remove();
    let preconditions = request.preconditions()?;
    let max_bytes = request.state.limits.max_body_bytes.min(MAX_VALUE_BYTES);
    request.caller.rights().check_for(Role::Write, &id)?;
    let bytes = request.bytes(max_bytes).await?;
    let content_type = content_type(request.headers())?;
    let value = kv::encode(content_type, &bytes, None).map_err(ServiceError::from)?;
    let command = KvCommand::Put(value, lifetime);
    request.write(id, command, preconditions).await
}

/// Change the lifetime of a key
#[utoipa::path(
    patch, path = "/v1/kv/{*key}", tag = "advanced: key-values", operation_id = "patchKeyValue",
    params(KeyPath, LifetimeQuery, ConditionalHeaders, FencingHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (status = 204, description = "The lifetime is set", headers(("Grapevine-Expires" = String))),
        (status = 404, description = "")
    )
)]
pub(crate) async fn patch(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Kv, key)?;
    let command = KvCommand::Expire(request.lifetime()?);
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let Nothing {} = request.json_or_default().await?;
    request.write(id, command, preconditions).await
}

/// Remove a key
#[utoipa::path(
    delete, path = "/v1/kv/{*key}", tag = "data: key-values", operation_id = "deleteKeyValue",
    params(KeyPath, ConditionalHeaders, FencingHeaders, SessionTokenHeader),
    responses((status = 204, description = "The key does not exist any more"))
)]
pub(crate) async fn delete(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Kv, key)?;
    let preconditions = request.preconditions()?;
    request.write(id, KvCommand::Delete, preconditions).await
}

/// Add to the number under a key
///
/// By 1 if the request has no body. A key without a value stands at 0. If another client stores a
/// number at the same time, the result is that number with everything that was added to it.
#[utoipa::path(
    post, path = "/v1/kv/{*key}/increment", tag = "advanced: key-values",
    operation_id = "incrementKeyValue",
    params(NumberPath, LifetimeQuery, ConditionalHeaders, FencingHeaders, SessionTokenHeader),
    request_body(content = Option<AddBody>, example = json!({"by": 3})),
    responses(
        (
            status = 200, description = "The number after the change", body = Number,
            headers(("Grapevine-Expires" = String)),
            example = json!({"key": "stock/apples", "value": 42})
        ),
        (status = 409, description = "The value is not a whole number, or would not fit 64 bits")
    )
)]
pub(crate) async fn increment(
    Path(path): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    // A key may have slashes, so the router passes the whole rest of the path.
    let Some(key) = path
        .strip_suffix("/increment")
        .filter(|_| !is_plain_key_path(&request.parts.uri))
    else {
        return Err(wrong_method());
    };
    let id = EntityId::new(Collection::Kv, key)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let AddBody { by } = request.json_or_default().await?;
    let command = KvCommand::Add(amount(by)?, request.lifetime()?);
    request.write(id, command, preconditions).await
}

/// Returns true for the path of a key that does not end with `/increment`. An escaped slash belongs
/// to the key.
pub(crate) fn is_plain_key_path(uri: &Uri) -> bool {
    uri.path()
        .strip_prefix("/v1/kv/")
        .is_some_and(|rest| !rest.ends_with("/increment"))
}

/// Refuses a method on such a path. The router would list `POST` among its methods.
pub(crate) fn wrong_method() -> Problem {
    let methods = HeaderValue::from_static("GET,HEAD,PUT,PATCH,DELETE");
    Problem::new(
        ProblemKind::MethodNotAllowed,
        "a key does not support this method",
    )
    .with_header(header::ALLOW, methods)
}

fn content_type(headers: &HeaderMap) -> Result<&str, ServiceError> {
    match headers.get(header::CONTENT_TYPE) {
        Some(value) => value.to_str().map_err(|_| InvalidValue::ContentType.into()),
        None => Ok(DEFAULT_CONTENT_TYPE),
    }
}
