//! Many writes in one request.

use std::collections::BTreeMap;

use grapevine_api::{BatchResults, WriteBody};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    client::Client,
    connection::call::{Call, retry_key},
    error::{ClientError, Result},
    problem::{Problem, ProblemKind},
};

pub use grapevine_api::WriteResult;

/// Maximum number of writes in one batch.
pub const MAX_BATCH: usize = 1_000;

impl Client {
    /// Sends up to [`MAX_BATCH`] writes in one durable commit. `docs/interfaces/http.md` describes the
    /// format of a write. Returns the results in the same order.
    ///
    /// After a lost response, the batch is repeated if an idempotency key can cover all its writes,
    /// or if all of them replace values without a condition. Otherwise the error says that it may
    /// have happened.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// A write that fails has its problem in its result.
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn batch(&self, writes: &[Value]) -> Result<Vec<WriteResult>> {
        self.send_batch(Call::post("/v1/batch"), writes).await
    }

    /// Like [`Self::batch`], but the result of a put or a patch of a map has no `value` and no
    /// `etag`. That is faster, above all for large maps.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// Those of [`Self::batch`].
    pub async fn batch_minimal(&self, writes: &[Value]) -> Result<Vec<WriteResult>> {
        self.send_batch(Call::post("/v1/batch").minimal(), writes)
            .await
    }

    async fn send_batch(&self, call: Call, writes: &[Value]) -> Result<Vec<WriteResult>> {
        let mut call = call.json(&BTreeMap::from([("writes", writes)]))?;
        call.idempotent = writes.iter().all(is_idempotent);
        if writes.iter().all(accepts_key) {
            match self
                .send(call.clone().with_idempotency_key(&retry_key())?)
                .await
            {
                // Nothing was written. The partition of the key must not stop writes to the others.
                Err(ClientError::Problem(problem))
                    if problem.kind == Some(ProblemKind::NoReplica) => {}
                response => return Ok(response?.json::<BatchResults>()?.results),
            }
        }
        Ok(self.send(call).await?.json::<BatchResults>()?.results)
    }

    /// Sends one write as a batch, once. Returns its value, or its problem as an error.
    pub(crate) async fn write_one<T: DeserializeOwned>(&self, write: &Value) -> Result<T> {
        let call = Call::post("/v1/batch").json(&json!({ "writes": [write] }))?;
        let response = self.send(call).await?;
        let result = response.json::<BatchResults>()?.results.pop();
        result.as_ref().map_or(Ok(()), check_result)?;
        serde_json::from_value(result.and_then(|result| result.value).unwrap_or_default())
            .map_err(|error| ClientError::unexpected(&response.node, error))
    }
}

/// Returns the problem of a write as an error.
pub(crate) fn check_result(result: &WriteResult) -> Result<()> {
    let Some(problem) = &result.problem else {
        return Ok(());
    };
    let problem = Problem::read(result.status, problem.to_string().as_bytes(), None);
    Err(ClientError::Problem(Box::new(problem)))
}

/// Returns the collection and the operation of a write.
fn kind(write: &Value) -> [&str; 2] {
    ["collection", "op"].map(|field| write[field].as_str().unwrap_or_default())
}

fn accepts_key(write: &Value) -> bool {
    let [collection, op] = kind(write);
    WriteBody::accepts_idempotency_key(collection, op)
}

/// A patch is not idempotent, unless it only adds members to a set: after a later `put` of the same
/// batch, it could fail or succeed differently.
fn is_idempotent(write: &Value) -> bool {
    let has_members = |list: &str| !write["patch"][list][0].is_null();
    write["if_match"].is_null()
        && write["if_none_match"].is_null()
        && match kind(write) {
            ["kv" | "maps" | "contacts", "put" | "delete"] => true,
            ["sets", "patch"] => has_members("add") && !has_members("remove"),
            _ => false,
        }
}
