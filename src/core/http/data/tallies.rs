//! `/v1/counters/{key}/tallies`: external counts, the absolute counts of writers that are not
//! nodes.
//!
//! An external count only rises, so repeating a request, late or through another node, changes
//! nothing.

use grapevine_api::{Page, Tally, TallyBody};
use grapevine_crdt::raw::MAX_WRITER_BYTES;
use grapevine_model::{Collection, EntityId, Role, counter};
use grapevine_service::CounterCommand;

use crate::{
    middleware::compression::compressible,
    openapi::describe::{ConditionalHeaders, CounterPath, SessionTokenHeader, WriterPath},
    problem::Problem,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, cursor, ok_json, read_response},
};

/// List the external counts of a counter
#[utoipa::path(
    get, path = "/v1/counters/{key}/tallies", tag = "advanced: counters",
    operation_id = "listTallies",
    params(CounterPath, PageQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page of external counts, sorted by writer",
        body = Page<Tally>
    ))
)]
pub(crate) async fn list(Path(name): Path<String>, request: ApiRequest<PageQuery>) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let page_request = request.query.page(ListKind::Tallies)?;
    let reader = request.read_entity(&id).await?;
    let mut items = reader.tallies(&id)?;
    if let Some(after) = page_request.after {
        items.retain(|tally| tally.writer > after);
    }
    let has_more = items.len() > page_request.limit;
    items.truncate(page_request.limit);
    let last = items.last().filter(|_| has_more);
    let next = last.map(|tally| cursor::write(ListKind::Tallies, tally.writer.as_bytes()));
    ok_json(&Page { items, next }).map(compressible)
}

/// Get the external count of a writer
#[utoipa::path(
    get, path = "/v1/counters/{key}/tallies/{writer}", tag = "advanced: counters",
    operation_id = "getTally",
    params(CounterPath, WriterPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The external count", body = Tally,
            example = json!({"writer": "kiosk-7", "value": 12, "counted": 12})
        ),
        (status = 404, description = "The writer has sent no count")
    )
)]
pub(crate) async fn get(Path(path): Path<(String, String)>, request: ApiRequest) -> ApiResult {
    let (id, writer) = read_path(path)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&id).await?;
    let tally = reader.tally(&id, &writer)?;
    let absent = || Problem::not_found("this writer has sent no count for this counter");
    read_response(&preconditions, &tally.ok_or_else(absent)?)
}

/// Set the external count of a writer
///
/// Send the writer's own absolute count. It only rises, so repeating a request changes nothing.
#[utoipa::path(
    put, path = "/v1/counters/{key}/tallies/{writer}", tag = "advanced: counters",
    operation_id = "putTally",
    params(CounterPath, WriterPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = TallyBody, example = json!({"value": 12})),
    responses(
        (
            status = 200,
            description = "The external count: the greatest count that the writer has sent",
            body = Tally,
            example = json!({"writer": "kiosk-7", "value": 12, "counted": 12})
        ),
        (status = 409, description = "The counter has too many external counts, or would overflow")
    )
)]
pub(crate) async fn put(Path(path): Path<(String, String)>, mut request: ApiRequest) -> ApiResult {
    let (id, writer) = read_path(path)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let TallyBody { value } = request.json().await?;
    let command = CounterCommand::RaiseTally { writer, value };
    request.write(id, command, preconditions).await
}

fn read_path((name, writer): (String, String)) -> Result<(EntityId, String), Problem> {
    let id = EntityId::new(Collection::Counters, name)?;
    if counter::is_writer(&writer) {
        return Ok((id, writer));
    }
    let detail = format!(
        "the name of a writer must have 1 to {MAX_WRITER_BYTES} bytes and no control characters"
    );
    Err(Problem::malformed("writer", detail))
}
