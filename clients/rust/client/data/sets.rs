//! The operations on sets.

use grapevine_api::Ttl;
use serde_json::{Value, json};

use crate::{
    client::Client,
    connection::call::{Call, Condition, Tagged, escaped},
    error::{Result, found},
    list::List,
};

pub use grapevine_api::{SetChange, SetEntry};

/// The operations on sets. A member is a string, or an object such as `{"$base64": "AP8="}` for
/// other bytes.
#[derive(Clone, Copy, Debug)]
pub struct Sets<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on sets.
    #[must_use]
    pub fn sets(&self) -> Sets<'_> {
        Sets(self)
    }
}

impl Sets<'_> {
    /// Returns the size of a set. The size of a missing set is 0.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, key: &str) -> Result<SetEntry> {
        match found(self.0.send(Call::get(path(key, ""))).await)? {
            Some(response) => response.json(),
            None => Ok(SetEntry {
                key: key.to_owned(),
                size: 0,
                expires_at: None,
                members: None,
            }),
        }
    }

    /// Replaces all members of a set with 1 to 1,000 others, or creates it.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put(
        &self,
        key: &str,
        members: &[Value],
        condition: &Condition,
    ) -> Result<Tagged<SetChange>> {
        // A retry through another node could remove newer members.
        let call = Call::put(path(key, "")).unrepeatable();
        let call = self.0.apply_lifetime(call, None);
        let call = call.json(&json!({ "members": members }))?;
        self.0.send(call.with_condition(condition)?).await?.tagged()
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
        let call = Call::patch(path(key, "")).json(&json!({ "add": members }))?;
        let call = self.0.apply_lifetime(call, ttl_s);
        self.0.send(call).await?.json()
    }

    /// Removes members, at most 1,000.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn remove(&self, key: &str, members: &[Value]) -> Result<SetChange> {
        // A retry through another node could remove newer members.
        let call = Call::patch(path(key, "")).unrepeatable();
        let call = self.0.apply_lifetime(call, None);
        let call = call.json(&json!({ "remove": members }))?;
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

    /// Lets a set expire after `ttl`, or never.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn expire(&self, key: &str, ttl: Ttl) -> Result<()> {
        let call = Call::expire(path(key, ""), ttl);
        self.0.send(call).await.map(drop)
    }

    /// Removes all members.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, key: &str) -> Result<()> {
        // A retry through another node could remove newer members.
        let call = Call::delete(path(key, "")).unrepeatable();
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
