//! The operations on the schemas of records.

use grapevine_api::{InvalidRecord, SchemaEntry};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::{
    client::Client,
    connection::call::{Call, escaped},
    error::{Result, found},
    list::List,
};

/// The operations on the JSON Schemas of maps. In a prefix, `*` stands for one segment.
#[derive(Clone, Copy, Debug)]
pub struct Schemas<'a>(&'a Client);

impl Client {
    /// Returns the operations on schemas.
    #[must_use]
    pub fn schemas(&self) -> Schemas<'_> {
        Schemas(self)
    }
}

impl Schemas<'_> {
    /// Lists the schemas, with the state of their indexes on one node.
    #[must_use]
    pub fn list(&self) -> List<SchemaEntry> {
        List::new(self.0, Call::get("/v1/schemas"))
    }

    /// Returns the schema of exactly this prefix as it was stored, or `None`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, prefix: &str) -> Result<Option<Box<RawValue>>> {
        let response = self.0.send(Call::get(path(prefix))).await;
        found(response.and_then(|response| response.json()))
    }

    /// Stores a JSON Schema for the maps under `prefix`, on all nodes.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors), also for an invalid schema.
    pub async fn put(&self, prefix: &str, schema: &impl Serialize) -> Result<()> {
        let call = Call::put(path(prefix)).json(schema)?;
        self.0.send(call).await.map(drop)
    }

    /// Deletes a schema with its indexes. Returns false if the prefix has none.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, prefix: &str) -> Result<bool> {
        Ok(found(self.0.send(Call::delete(path(prefix))).await)?.is_some())
    }

    /// Lists the maps under `prefix` that would break `schema`. It stores nothing.
    ///
    /// # Errors
    /// If `schema` cannot be encoded as JSON.
    pub fn check(&self, prefix: &str, schema: &impl Serialize) -> Result<List<InvalidRecord>> {
        let call = Call::post(path(prefix) + "/check").json(schema)?;
        Ok(List::new(self.0, call.repeatable()))
    }
}

fn path(prefix: &str) -> String {
    format!("/v1/schemas/{}", escaped(prefix))
}
