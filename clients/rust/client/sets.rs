//! The operations on sets.

use serde_json::{Value, json};

use super::{
    call::{Call, escaped},
    client::Client,
    error::{Result, found},
    list::List,
};

pub use grapevine_api::{SetChange, SetEntry};

/// The operations on sets. A member is a string, or an object such as `{"$base64": "AP8="}` for
/// other bytes.
#[derive(Clone, Copy, Debug)]
pub struct Sets<'a>(pub(super) &'a Client);

impl Client {
    /// Returns the operations on sets.
    #[must_use]
    pub fn sets(&self) -> Sets<'_> {
        Sets(self)
    }
}

impl Sets<'_> {
    /// Returns the size of a set.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, key: &str) -> Result<SetEntry> {
        self.0.send(Call::get(path(key, ""))).await?.json()
    }

    /// Adds members, at most 1,000. It is safe to add them again.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn add(&self, key: &str, members: &[Value]) -> Result<SetChange> {
        self.add_with_ttl(key, members, None).await
    }

    /// Like [`Self::add`]. With `ttl_s`, the whole set expires after so many seconds.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn add_with_ttl(
        &self,
        key: &str,
        members: &[Value],
        ttl_s: Option<u64>,
    ) -> Result<SetChange> {
        let call = Call::post(path(key, "/add")).repeatable();
        let call = call.optional("ttl", ttl_s);
        let call = call.json(&json!({ "members": members }))?;
        self.0.send(call).await?.json()
    }

    /// Removes members, at most 1,000.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn remove(&self, key: &str, members: &[Value]) -> Result<SetChange> {
        let call = Call::post(path(key, "/remove"));
        let call = call.json(&json!({ "members": members }))?;
        self.0.send(call).await?.json()
    }

    /// Returns true if `member` is in the set.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn has(&self, key: &str, member: &str) -> Result<bool> {
        let call = Call::get(path(key, &format!("/members/{}", escaped(member))));
        Ok(found(self.0.send(call).await)?.is_some())
    }

    /// Removes all members.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, key: &str) -> Result<()> {
        // A retry through another node could remove newer members.
        let mut call = Call::delete(path(key, ""));
        call.idempotent = false;
        self.0.send(call).await.map(drop)
    }

    /// Lists the members of a set.
    #[must_use]
    pub fn members(&self, key: &str) -> List<Value> {
        List::new(self.0, Call::get(path(key, "/members")))
    }

    /// Lists the sets whose keys begin with `prefix`, sorted by key.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<SetEntry> {
        List::new(self.0, Call::get("/v1/sets").parameter("prefix", prefix))
    }
}

fn path(key: &str, rest: &str) -> String {
    format!("/v1/sets/{}{rest}", escaped(key))
}
