//! The operations on the users of an application, for admins.

use std::time::Duration;

use grapevine_api::{BlockBody, PurgeBody, PurgeReport, QuotaBody, RuleReport, UsersReport};

use crate::{client::Client, connection::call::Call, error::Result};

/// A report and a purge can read all data of a node.
const SCAN_TIMEOUT: Duration = Duration::from_hours(1);

/// The operations on users. A user is the claim `sub` of a JWT, or the id of a limited token.
#[derive(Clone, Copy, Debug)]
pub struct Users<'a>(&'a Client);

impl Client {
    /// Returns the operations on users.
    #[must_use]
    pub fn users(&self) -> Users<'_> {
        Users(self)
    }
}

impl Users<'_> {
    /// Returns the `limit` largest prefixes of the cluster and busiest users of one node, and all
    /// that have a quota of their own or a block.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn report(&self, limit: u16) -> Result<UsersReport> {
        let call = Call::get("/v1/admin/users").parameter("limit", limit);
        self.0.send(call.timeout(SCAN_TIMEOUT)).await?.json()
    }

    /// Blocks or unblocks a user on all nodes.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn set_blocked(&self, user: &str, blocked: bool) -> Result<RuleReport> {
        let user = user.to_owned();
        let call = Call::put("/v1/admin/users/block").json(&BlockBody { user, blocked })?;
        self.0.send(call).await?.json()
    }

    /// Sets the quota of a prefix on all nodes. `None` restores the default.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn set_quota(&self, prefix: &str, bytes: Option<u64>) -> Result<RuleReport> {
        let prefix = prefix.to_owned();
        let call = Call::put("/v1/admin/users/quota").json(&QuotaBody { prefix, bytes })?;
        self.0.send(call).await?.json()
    }

    /// Deletes all data under a prefix or of a user, with its conflicts. Repeat it after an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn purge(&self, body: &PurgeBody) -> Result<PurgeReport> {
        let call = Call::post("/v1/admin/users/purge").json(body)?;
        self.0.send(call.timeout(SCAN_TIMEOUT)).await?.json()
    }
}
