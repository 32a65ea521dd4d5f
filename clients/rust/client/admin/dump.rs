//! Reads and writes the data of all collections as JSON values, for dumps.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::{
    client::Client,
    connection::{
        body::Payload,
        call::{Call, escaped},
    },
    error::{Result, found},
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
    /// Lists all contacts.
    #[must_use]
    pub fn contacts(&self) -> List<Value> {
        self.list("/v1/contacts")
    }

    /// Lists all keys, without their values:
    /// `{"key", "content_type", "size", "updated_at", "expires_at"?}`.
    #[must_use]
    pub fn keys(&self) -> List<Value> {
        self.list("/v1/kv")
    }

    /// Lists all maps.
    #[must_use]
    pub fn maps(&self) -> List<Value> {
        self.list("/v1/maps")
    }

    /// Lists all topics with their settings.
    #[must_use]
    pub fn topics(&self) -> List<Value> {
        self.list("/v1/topics")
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

    /// Writes an item of [`Self::metadata`]. It needs the role `admin`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn load_metadata(&self, item: &Value) -> Result<()> {
        self.write(Call::post("/v1/metadata").repeatable().json(item)?)
            .await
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

    /// Returns the photos and the other properties of a contact's card that no field holds; `None`
    /// if there is no such contact.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn card_data(&self, id: &str) -> Result<Option<Value>> {
        let call = Call::get(format!("/v1/contacts/{}/card", escaped(id)));
        found(self.0.send(call).await.and_then(|response| response.json()))
    }

    /// Replaces the data that [`Self::card_data`] returns.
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
