//! The messages of a topic that a listener has missed, read from the store of this node.

use std::collections::VecDeque;

use grapevine_crdt::raw::VersionVector;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{EntityId, Topic};
use grapevine_store::{Snapshot, Store};

use crate::{
    BacklogPage, BacklogStart, ChangeItem, Fallible, MessageBacklog, MessageRange, PAGE,
    live::messages::{first_key, message_item, missed_ids},
    scan_page,
};

/// The missed messages that are still to be sent.
pub(super) struct StoredBacklog {
    store: Store,
    topic: Topic,
    rest: Rest,
}

enum Rest {
    /// These messages.
    Ids(VecDeque<EntityId>),
    /// The messages from the key `from` on, without the writes in `seen`.
    Scan {
        seen: VersionVector,
        from: String,
        is_exclusive: bool,
    },
}

impl StoredBacklog {
    /// Finds the messages in `snapshot` from `start` on. Blocks.
    pub(super) fn new(
        store: Store,
        snapshot: &Snapshot,
        topic: &Topic,
        start: BacklogStart,
    ) -> Result<Self, ServiceError> {
        let (seen, from) = start.into_parts(topic);
        let rest = if from.is_none()
            && let Some(ids) = missed_ids(snapshot, MessageRange::after(topic, &seen))?
        {
            Rest::Ids(ids)
        } else {
            let from = from.unwrap_or_else(|| first_key(topic));
            Rest::Scan {
                seen,
                from,
                is_exclusive: false,
            }
        };
        let topic = topic.clone();
        Ok(Self { store, topic, rest })
    }

    /// Returns the next page, and true if another one follows.
    fn next_page(&mut self) -> Result<(Vec<ChangeItem>, bool), ServiceError> {
        let snapshot = self.store.snapshot();
        // A first layout may have moved the topic since the last page.
        snapshot.require(self.topic.partition().into())?;
        match &mut self.rest {
            Rest::Ids(ids) => Ok((look_up(&snapshot, ids), !ids.is_empty())),
            Rest::Scan {
                seen,
                from,
                is_exclusive,
            } => {
                let range = MessageRange::after(&self.topic, seen);
                let (items, next) = scan_page(&snapshot, range, from, *is_exclusive)?;
                let has_more = next.is_some();
                *from = next.unwrap_or_default();
                *is_exclusive = true;
                Ok((items, has_more))
            }
        }
    }
}

impl MessageBacklog for StoredBacklog {
    fn may_be_too_old(&self) -> bool {
        false
    }

    fn read_page(mut self: Box<Self>, caller: &Caller) -> Fallible<'static, BacklogPage> {
        caller.long_read(move || {
            let (items, has_more) = self.next_page()?;
            Ok((items, has_more.then_some(self as Box<dyn MessageBacklog>)))
        })
    }
}

/// Takes as many of the first `ids` as fit on a page.
fn look_up(snapshot: &Snapshot, ids: &mut VecDeque<EntityId>) -> Vec<ChangeItem> {
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut lookups = 0;
    while lookups < PAGE.entities
        && bytes < PAGE.bytes
        && let Some(id) = ids.pop_front()
    {
        lookups += 1;
        if let Some(item) = message_item(snapshot, &id) {
            bytes += item.json.len();
            items.push(item);
        }
    }
    items
}
