//! The operations on key-values.

use bytes::Bytes;
use grapevine_api::{AddBody, Ttl};
use hyper::header;

use crate::{
    client::Client,
    connection::{
        body::Payload,
        call::{Call, Condition, Tagged, escaped},
    },
    error::{Result, found},
    list::List,
};

pub use grapevine_api::{KeyEntry, Number};

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The `Content-Type` of the response; `application/octet-stream` if it has none.
    pub content_type: String,
    /// The body of the response. The client does not parse it, whatever its media type is.
    pub bytes: Bytes,
}

/// The operations on key-values.
#[derive(Clone, Copy, Debug)]
pub struct KeyValues<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on key-values.
    #[must_use]
    pub fn kv(&self) -> KeyValues<'_> {
        KeyValues(self)
    }
}

impl KeyValues<'_> {
    /// Returns the value of `key`, or `None` if the key does not exist.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, key: &str) -> Result<Option<Tagged<Value>>> {
        let response = found(self.0.send(Call::get(path(key))).await)?;
        let value = |content_type, bytes| Value {
            content_type,
            bytes,
        };
        Ok(response.map(|response| response.tagged_bytes(value)))
    }

    /// Stores `bytes` under `key` and returns the new tag.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put(
        &self,
        key: &str,
        content_type: &str,
        bytes: impl Into<Bytes>,
    ) -> Result<Option<String>> {
        self.put_if(key, content_type, bytes, &Condition::None)
            .await
    }

    /// Stores `bytes` under `key` if the condition holds on the node that answers. Returns the new
    /// tag.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put_if(
        &self,
        key: &str,
        content_type: &str,
        bytes: impl Into<Bytes>,
        condition: &Condition,
    ) -> Result<Option<String>> {
        let call = Call::put(path(key))
            .body(content_type, Payload::Bytes(bytes.into()))?
            .with_condition(condition)?;
        let call = self.0.apply_lifetime(call, None);
        Ok(self.0.send(call).await?.text_header(&header::ETAG))
    }

    /// Like [`Self::put_if`], with a time to live: the value expires on every node after `ttl_s`
    /// seconds.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put_for(
        &self,
        key: &str,
        content_type: &str,
        bytes: impl Into<Bytes>,
        ttl_s: u64,
        condition: &Condition,
    ) -> Result<Option<String>> {
        let call = Call::put(path(key))
            .parameter("ttl", ttl_s)
            .body(content_type, Payload::Bytes(bytes.into()))?
            .with_condition(condition)?;
        Ok(self.0.send(call).await?.text_header(&header::ETAG))
    }

    /// Adds `by`, which may be negative, to the number under `key`. A missing key stands at 0. The
    /// client does not retry this request: if there is no response, the result is unknown.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the value is not a number, or would overflow.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn add(&self, key: &str, by: i64) -> Result<Number> {
        let call = Call::post(path(key) + "/increment").json(&AddBody { by: by.into() })?;
        let call = self.0.apply_lifetime(call, None);
        self.0.send(call).await?.json()
    }

    /// Lets a key expire after `ttl`, or never.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn expire(&self, key: &str, ttl: Ttl) -> Result<()> {
        let call = Call::expire(path(key), ttl);
        self.0.send(call).await.map(drop)
    }

    /// Deletes `key`. A missing key is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, key: &str) -> Result<()> {
        self.0.send(Call::delete(path(key))).await.map(drop)
    }

    /// Lists the keys that start with `prefix`, sorted.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<KeyEntry> {
        List::new(self.0, Call::get("/v1/kv").parameter("prefix", prefix))
    }

    /// Like [`Self::list`], and each entry has its value.
    #[must_use]
    pub fn list_values(&self, prefix: &str) -> List<KeyEntry> {
        let call = Call::get("/v1/kv").parameter("prefix", prefix);
        List::new(self.0, call.parameter("values", "true"))
    }
}

pub(super) fn path(key: &str) -> String {
    format!("/v1/kv/{}", escaped(key))
}
