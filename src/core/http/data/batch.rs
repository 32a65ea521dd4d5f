//! `/v1/batch`: many writes in one request and one durable commit, with a result for each.
//!
//! The successful writes become durable together. They run in order, and each sees the writes
//! before it. A failed write changes nothing and does not stop the others. But a write that
//! does not match the schema refuses the whole request, as any other invalid body does.
//!
//! With an idempotency key, the batch first reserves that key. Then each write runs with a key of
//! its own, so a retry makes only those that have not happened.

use std::collections::BTreeMap;

use grapevine_api::{BatchBody, BatchResults, InvalidField, WriteBody, WriteResult};
use grapevine_model::{EntityId, IdempotencyKey, Topic};
use grapevine_service::{
    Command, IDEMPOTENCY_KEY, Preconditions, Reply, ServiceError, Write,
    write::grammar::{WHOLE_WRITE, check_all_used, check_schema, read_command, required, unknown},
};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::{
    openapi::describe::{FencingHeaders, IdempotencyKeyHeader, PreferHeader, SessionTokenHeader},
    problem::Problem,
    request::{ApiRequest, ApiResult, conditions, idempotency, ok_json, with_token},
    state::{HttpState, MissingFeature},
};

/// The maximum number of writes in a batch.
pub(crate) const MAX_WRITES_PER_BATCH: usize = 1_000;

/// Run many writes in one durable commit
///
/// The writes run in order, and each sees the writes before it. A failed write changes nothing and
/// does not stop the others. If the request names a lease, it must hold for all of them.
/// With a JWT or a limited token, a batch can take several commits.
///
/// With `Idempotency-Key`, a batch may only count counters, post messages and create contacts.
#[utoipa::path(
    post, path = "/v1/batch", tag = "data: sync", operation_id = "batch",
    params(IdempotencyKeyHeader, PreferHeader, FencingHeaders, SessionTokenHeader),
    request_body(
        content = BatchBody,
        example = json!({
            "writes": [
                {"collection": "contacts", "op": "create", "contact": {"name": "Grace Hopper"}},
                {"collection": "counters", "op": "increment", "key": "visits", "by": 2},
                {
                    "collection": "topics", "op": "post", "key": "news",
                    "message": {"author": "ada", "body": "two written"}
                }
            ]
        })
    ),
    responses(
        (status = 200, description = "The results, in the order of the writes", body = BatchResults),
        (status = 409, description = "The idempotency key was used for another batch")
    )
)]
pub(crate) async fn post(mut request: ApiRequest) -> ApiResult {
    let key = request.idempotency_key()?;
    let lease = conditions::lease(request.headers())?;
    let returns = request.return_preference();
    let BatchBody { writes } = request.json().await?;
    if !(1..=MAX_WRITES_PER_BATCH).contains(&writes.len()) {
        let detail = format!("writes must be a list of 1 to {MAX_WRITES_PER_BATCH} writes");
        return Err(Problem::invalid("writes", detail));
    }
    let writes = writes.into_iter().enumerate().map(|(index, write)| {
        check_schema(write).map_err(|InvalidField { field, detail }| {
            let field = match &*field {
                WHOLE_WRITE => format!("writes[{index}]"),
                field => format!("writes[{index}].{field}"),
            };
            InvalidField { field, detail }
        })
    });
    let writes: Vec<WriteBody> = writes.collect::<Result<_, _>>()?;
    let keys = writes.iter().filter_map(|write| write.key.as_deref());
    request.resolve_shares(keys.collect()).await?;
    let is_replay = match &key {
        Some(key) => {
            request
                .state
                .writes
                .reserve_key(&request.caller, batch_key(key, &writes)?)
                .await?
        }
        None => false,
    };
    let writes = writes.into_iter().enumerate().map(|(index, write)| {
        let key = key
            .as_ref()
            .map(|key| idempotency::key_in_batch(key, index));
        let mut write = read_write(&request.state, write, key.as_deref())?;
        write.preconditions.lease.clone_from(&lease);
        if let Command::Map(command) = &mut write.command {
            command.prefer(returns);
        }
        Ok(write)
    });
    let writes =
        request
            .state
            .writes
            .write_batch(&request.caller, request.session, writes.collect());
    let (replies, token) = writes.await?;
    let results = replies
        .into_iter()
        .map(|reply| result(&request.state, reply));
    let results = results.collect::<Result<Vec<_>, _>>()?;
    let mut response = ok_json(&BTreeMap::from([("results", results)]))?;
    idempotency::mark_replay(&mut response, is_replay);
    Ok(with_token(response, &token))
}

/// Returns the idempotency key of a batch. Refuses it if a retry could make a write twice.
fn batch_key(key: &str, writes: &[WriteBody]) -> Result<IdempotencyKey, ServiceError> {
    for (index, WriteBody { collection, op, .. }) in writes.iter().enumerate() {
        if !WriteBody::accepts_idempotency_key(collection, op) {
            let detail = format!(
                "writes[{index}] ({collection} {op}) would be made again by a retry; send it \
                 without an idempotency key, or as an edit to /v1/merge. Nothing was written"
            );
            return Err(ServiceError::invalid(IDEMPOTENCY_KEY, detail));
        }
    }
    let writes = serde_json::to_string(writes).map_err(ServiceError::internal)?;
    Ok(idempotency::batch_key(key, &writes))
}

/// Reads one write. `key` is its idempotency key.
fn read_write(
    state: &HttpState,
    mut body: WriteBody,
    key: Option<&str>,
) -> Result<Write, ServiceError> {
    let collection = body.collection.clone();
    let op = body.op.clone();
    let count_key = key.map(|key| idempotency::count_key(key, body.ttl, body.initial_ttl));
    let (id, command) = match read_command(&mut body, count_key, state.local.now_ms())? {
        Some(write) => write,
        None if collection == "topics" && op == "post" => {
            let topic = Topic::new(required("key", body.key.take())?)?;
            let message = required("message", body.message.take())?;
            let request = key.map(|key| idempotency::message_request(topic.name(), key));
            let post = state.posts.post_message(&topic, message, request)?;
            (post.id, post.command)
        }
        None => feature_write(state, &collection, &op, &mut body, key)?,
    };
    let is_guarded = !matches!(&*op, "create" | "post");
    let preconditions = if is_guarded {
        conditions::read_texts(body.if_match.take(), body.if_none_match.take())?
    } else {
        Preconditions::default()
    };
    check_all_used(&body)?;
    Ok(Write {
        id,
        command,
        preconditions,
    })
}

fn feature_write(
    state: &HttpState,
    collection: &str,
    op: &str,
    body: &mut WriteBody,
    key: Option<&str>,
) -> Result<(EntityId, Command), ServiceError> {
    for hooks in &state.write_hooks {
        if let Some(write) = (hooks.parse)(collection, op, body, key)? {
            return Ok(write);
        }
    }
    let mut missing = state.missing_features.iter();
    let missing = missing.find(|feature| feature.name == collection);
    Err(missing.map_or_else(|| unknown(collection, op), MissingFeature::refusal))
}

/// A result whose value is JSON already.
#[derive(Serialize)]
struct EncodedResult {
    #[serde(flatten)]
    result: WriteResult,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
}

fn result(
    state: &HttpState,
    reply: Result<Reply, ServiceError>,
) -> Result<EncodedResult, ServiceError> {
    let (status, tag, json, problem) = match reply {
        Ok(reply) => {
            let mut outcome = state.outcome(&reply)?;
            if let Reply::Counter(counter) = reply.original() {
                // Clients read a result as any JSON, which would round a value beyond 64 bits.
                outcome.json = Some(counter.to_json().to_string().into());
            }
            (outcome.status, outcome.tag, outcome.json, None)
        }
        Err(error) => {
            let (status, problem) = Problem::from(error).into_parts();
            (status, None, None, Some(problem))
        }
    };
    let value = json.as_deref().map(serde_json::from_slice).transpose();
    Ok(EncodedResult {
        result: WriteResult {
            status: status.as_u16(),
            etag: tag.as_ref().map(ToString::to_string),
            value: None,
            problem,
        },
        value: value.map_err(ServiceError::internal)?,
    })
}
