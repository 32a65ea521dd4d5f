//! Many writes in one request.

use grapevine_api::BatchResults;
use serde_json::{Value, json};

use super::{
    call::{Call, unique_key},
    client::Client,
    error::Result,
};

pub use grapevine_api::WriteResult;

/// Maximum number of writes in one batch.
pub const MAX_BATCH: usize = 1_000;

impl Client {
    /// Sends up to [`MAX_BATCH`] writes in one durable commit, with an idempotency key.
    /// `docs/api.md` describes the format of a write. Returns the results in the same order.
    ///
    /// If cancelled, the change may still happen.
    pub async fn batch(&self, writes: &[Value]) -> Result<Vec<WriteResult>> {
        let mut call = Call::post("/v1/batch")
            .with_idempotency_key(&unique_key())?
            .json(&json!({ "writes": writes }))?;
        // The key does not cover the writes that replace a value.
        call.is_harmless_when_late = false;
        let response: BatchResults = self.send(call).await?.json()?;
        Ok(response.results)
    }
}
