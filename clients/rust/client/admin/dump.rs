//! Reads and writes the data of all collections as JSON values, for dumps.

use std::collections::BTreeMap;

use bytes::Bytes;
use grapevine_api::{BatchResults, SetEntry};
use serde_json::{Value, json};

use crate::{
    client::Client,
    connection::{
        body::Payload,
        call::{Call, escaped},
    },
    data::batch::check_result,
    error::Result,
    list::List,
};

/// The operations on the data of all collections.
#[derive(Clone, Copy, Debug)]
pub struct RawData<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the data of all collections as JSON values.
    #[must_use]
    pub const fn raw_data(&self) -> RawData<'_> {
        RawData(self)
    }
}

impl RawData<'_> {
    /// Lists all contacts. One with photos or other properties that no field holds has `card`.
    #[must_use]
    pub fn contacts(&self) -> List<Value> {
        self.list("/v1/contacts?card=true")
    }

    /// Lists all key-values, with their values.
    #[must_use]
    pub fn key_values(&self) -> List<Value> {
        self.list("/v1/kv?values=true")
    }

    /// Lists all sets. A small one has its members.
    #[must_use]
    pub fn sets(&self) -> List<SetEntry> {
        List::new(self.0, Call::get("/v1/sets?values=true"))
    }

    /// Lists all maps.
    #[must_use]
    pub fn maps(&self) -> List<Value> {
        self.list("/v1/maps")
    }

    /// Lists all topics with their settings. A small one has its `messages`.
    #[must_use]
    pub fn topics(&self) -> List<Value> {
        self.list("/v1/topics?values=true")
    }

    /// Lists the messages of a topic, oldest first.
    #[must_use]
    pub fn messages(&self, topic: &str) -> List<Value> {
        self.list(&format!("/v1/topics/{}/messages", escaped(topic)))
    }

    /// Lists the state of a collection that no other list shows.
    #[must_use]
    pub fn metadata(&self, collection: &str) -> List<Value> {
        self.list(&format!("/v1/metadata/{}", escaped(collection)))
    }

    /// Writes up to [`MAX_BATCH`](crate::MAX_BATCH) items of [`Self::metadata`], and returns the
    /// result of each one. It needs the role `admin`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn load_metadata(&self, items: &[Value]) -> Result<Vec<Result<()>>> {
        let call = Call::post("/v1/metadata").repeatable();
        let call = call.json(&BTreeMap::from([("items", items)]))?;
        let BatchResults { results } = self.0.send(call).await?.json()?;
        Ok(results.iter().map(check_result).collect())
    }

    /// Creates or replaces the contact `id`. `contact` has the same format as in
    /// [`Self::contacts`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn put_contact(&self, id: &str, contact: &Value) -> Result<()> {
        let path = format!("/v1/contacts/{}", escaped(id));
        self.write(Call::put(path).json(contact)?).await
    }

    /// Replaces the `card` of a contact in [`Self::contacts`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if a contact does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put_card_data(&self, id: &str, data: &Value) -> Result<()> {
        let path = format!("/v1/contacts/{}/card", escaped(id));
        self.write(Call::put(path).json(data)?).await
    }

    /// Stores `bytes` under `key`, for `ttl_s` seconds or without a TTL.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put_kv(
        &self,
        key: &str,
        content_type: &str,
        bytes: Bytes,
        ttl_s: Option<u64>,
    ) -> Result<()> {
        let call = Call::put(format!("/v1/kv/{}", escaped(key))).optional("ttl", ttl_s);
        self.write(call.body(content_type, Payload::Bytes(bytes))?)
            .await
    }

    /// Sets how many messages of a topic are kept, and for how long. `null` means the setting of
    /// the node.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn put_topic(
        &self,
        topic: &str,
        retain_count: &Value,
        retain_seconds: &Value,
    ) -> Result<()> {
        let settings = json!({ "retain_count": retain_count, "retain_seconds": retain_seconds });
        let path = format!("/v1/topics/{}", escaped(topic));
        self.write(Call::put(path).json(&settings)?).await
    }

    fn list(self, path: &str) -> List<Value> {
        List::new(self.0, Call::get(path))
    }

    async fn write(self, call: Call) -> Result<()> {
        self.0.send(call).await.map(drop)
    }
}
