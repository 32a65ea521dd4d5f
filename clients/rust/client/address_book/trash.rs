//! The operations on the trash: deleted contacts and groups.

use std::time::{Duration, SystemTime};

use grapevine_api::{RestoreBody, RestoreResult, TrashEntry, TrashPage};

use super::contacts::GROUP_TIMEOUT;
use crate::{client::Client, connection::call::Call, error::Result, list::List};

/// The deleted contacts and groups of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Trash<'a>(&'a Client);

impl Client {
    /// Returns the operations on the trash.
    #[must_use]
    pub fn trash(&self) -> Trash<'_> {
        Trash(self)
    }
}

impl Trash<'_> {
    /// Lists what matches `query` and was deleted at `since` or later, the latest deletion first.
    #[must_use]
    pub fn list(&self, query: Option<&str>, since: Option<SystemTime>) -> List<TrashEntry> {
        let call = Call::get("/v1/trash")
            .optional("q", query)
            .optional("since", since.map(rfc3339).as_deref());
        List::new(self.0, call)
    }

    /// Returns how long deletions are remembered.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn retention(&self) -> Result<Duration> {
        let call = Call::get("/v1/trash").parameter("limit", "1");
        let page: TrashPage = self.0.send(call).await?.json()?;
        Ok(Duration::from_secs(page.retention_s))
    }

    /// Restores the contacts and groups with these ids, at most 1,000.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn restore(&self, ids: Vec<String>) -> Result<RestoreResult> {
        let body = RestoreBody {
            ids: Some(ids),
            ..RestoreBody::default()
        };
        self.send(&body).await
    }

    /// Restores all that was deleted at `since` or later, except merged contacts. Calls `progress`
    /// with the totals so far. After an error, call it again to restore the rest.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn restore_since(
        &self,
        since: SystemTime,
        mut progress: impl FnMut(&RestoreResult) + Send,
    ) -> Result<RestoreResult> {
        let mut total = RestoreResult::default();
        let mut body = RestoreBody {
            since: Some(rfc3339(since)),
            ..RestoreBody::default()
        };
        loop {
            let result = self.send(&body).await?;
            total.contacts += result.contacts;
            total.groups += result.groups;
            progress(&total);
            body.cursor = result.next;
            if body.cursor.is_none() {
                return Ok(total);
            }
        }
    }

    async fn send(&self, body: &RestoreBody) -> Result<RestoreResult> {
        let call = Call::post("/v1/trash/restore")
            .repeatable()
            .timeout(GROUP_TIMEOUT);
        self.0.send(call.json(body)?).await?.json()
    }
}

fn rfc3339(time: SystemTime) -> String {
    // The formatter panics outside of the years 1970 to 9999.
    let last = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_millis(time.clamp(SystemTime::UNIX_EPOCH, last)).to_string()
}
