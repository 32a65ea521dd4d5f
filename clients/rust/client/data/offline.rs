//! Offline edits, and the changes since a position.

use grapevine_api::{ChangesPage, EditBody, EditOptions, MergeResult, MergeResults, Where};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    client::Client,
    connection::{body::Payload, call::Call},
    error::{ClientError, Result},
    list::PAGE_ITEMS,
};

/// Turns the writes of a [batch](Client::batch) into edits that a node stores together, or not at
/// all. A write may have the `version` that was read, and the other [`EditOptions`].
///
/// Each edit gets a new id and the current time. Save the edits until [`Client::merge`] has returned
/// their results: the same edits take effect once, but a second call makes new ones.
///
/// ```no_run
/// # use serde_json::json;
/// # async fn sell(client: grapevine_client::Client) -> Result<(), grapevine_client::ClientError> {
/// let sale = grapevine_client::edit_group([
///     json!({"collection": "maps", "op": "put", "key": "receipts/17", "fields": {"tea": 2}}),
///     json!({"collection": "counters", "op": "increment", "key": "stock/tea", "by": -2}),
/// ])?;
/// let results = client.merge(&sale).await?;
/// assert!(!results[0].is_refused());
/// # Ok(()) }
/// ```
///
/// # Errors
/// [`ClientError::Request`] if a write has an unknown field, or one of the wrong type.
pub fn edit_group(writes: impl IntoIterator<Item = Value>) -> Result<Vec<EditBody>> {
    let group = Uuid::now_v7().to_string();
    let at_ms = SystemClock.unix_ms();
    let read = |mut write: Value| {
        let mut options = json!({ "id": Uuid::now_v7().to_string(), "at": at_ms, "group": group });
        for name in EditOptions::NAMES {
            if let Some(value) = write.as_object_mut().and_then(|write| write.remove(name)) {
                options[name] = value;
            }
        }
        Ok(EditBody {
            write: serde_json::from_value(write)?,
            options: serde_json::from_value(options)?,
        })
    };
    let edits: serde_json::Result<_> = writes.into_iter().map(read).collect();
    edits.map_err(|error| ClientError::Request(error.to_string()))
}

/// Selects changes. The default is all that the client may read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesQuery {
    /// Only this collection, such as `maps`.
    pub collection: Option<String>,
    /// Only the keys that begin with this text.
    pub prefix: String,
    /// Only the maps that match. The change of another map has `left`.
    pub filter: Option<Where>,
}

impl Client {
    /// Merges up to 1,000 offline edits, such as those of [`edit_group`]. Returns their results in
    /// the same order. After an error, send the same edits again, to any node.
    ///
    /// If edits can wait for weeks, set their [`first_sent`](EditOptions::first_sent) and save them
    /// just before the first call. A node then accepts them at any age.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// A refusal is no error: check [`MergeResult::is_refused`].
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn merge(&self, edits: &[EditBody]) -> Result<Vec<MergeResult>> {
        let edits = serde_json::to_string(edits)
            .map_err(|error| ClientError::Request(error.to_string()))?;
        let call = Call::post("/v1/merge").body("application/json", Payload::Edits(edits))?;
        let response = self.send(call.repeatable()).await?;
        Ok(response.json::<MergeResults>()?.results)
    }

    /// Returns a page of the changes after the position `since`, or of all items. Continue with the
    /// `token` of the page and the same query: at once if it has a `next`, and otherwise later.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Gone`](crate::ProblemKind::Gone) if the position is too old; begin again without it.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn changes(&self, query: &ChangesQuery, since: Option<&str>) -> Result<ChangesPage> {
        let filtered = query.filter.as_ref().map(|_| "maps");
        let call = Call::get("/v1/changes")
            .optional("collection", query.collection.as_deref().or(filtered))
            .parameter("prefix", &query.prefix)
            .optional("where", query.filter.as_ref())
            .optional("since", since)
            .parameter("limit", PAGE_ITEMS);
        self.send(call).await?.json()
    }
}
