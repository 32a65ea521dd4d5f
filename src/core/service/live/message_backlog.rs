//! The messages of a topic that a listener has missed. It reads them page by page, before the live
//! ones.
//!
//! This file chooses between the store of this node and a replica for these pages.

use std::collections::VecDeque;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Cut, EntityId, Topic};
use grapevine_store::Snapshot;

use super::messages::{MessageRange, PAGE, first_key, message_item, missed_ids, scan_page};
use crate::{
    Caller, ChangeItem, Coordinator, CutView, Service, ServiceError,
    read::long_read::replica_read,
    sharding::{MessagesCall, require_base},
};

/// The point from which a listener needs the messages of its topic.
pub(super) enum BacklogStart {
    /// After the position that the client has sent.
    Position(Cut),
    /// After the writes that this node has sent to it.
    Sent(VersionVector),
    /// At this key.
    Key(String),
}

/// The missed messages that are still to be sent.
pub(super) enum MessageBacklog {
    /// These messages.
    Ids(VecDeque<EntityId>),
    /// The messages from a key on, without the writes in `seen`.
    Scan {
        seen: VersionVector,
        /// The key, and whether its own message is left out.
        from: (String, bool),
    },
    /// The messages that a replica returns for this call.
    Remote(Box<MessagesCall>),
}

/// A page of messages, and the rest of the backlog; `None` after the last page.
type BacklogPage = (Vec<ChangeItem>, Option<MessageBacklog>);

impl MessageBacklog {
    /// Finds the messages in `view` from `start` on. Blocks, unless `start` is a key.
    pub(super) fn new(
        view: &CutView,
        topic: &Topic,
        start: BacklogStart,
    ) -> Result<Self, ServiceError> {
        let partition = topic.partition();
        let (seen, from, base) = match start {
            BacklogStart::Position(cut) => (cut.vector(partition).clone(), None, Some(cut)),
            BacklogStart::Sent(seen) => (seen, None, None),
            BacklogStart::Key(key) => (VersionVector::default(), Some(key), None),
        };
        if view.is_sharded() {
            if let Some(base) = &base {
                require_base(view, base, partition.into())?;
            }
            let upto = view.state.partition(partition).vector.clone();
            let call = MessagesCall::new(topic, seen, upto, from);
            return Ok(Self::Remote(Box::new(call)));
        }
        let range = MessageRange::after(topic, &seen);
        if from.is_none()
            && let Some(ids) = missed_ids(&view.snapshot, range)?
        {
            return Ok(Self::Ids(ids));
        }
        let from = (from.unwrap_or_else(|| first_key(topic)), false);
        Ok(Self::Scan { seen, from })
    }

    /// Reads the next page.
    pub(super) async fn read_page(
        self,
        service: &Service,
        caller: &Caller,
        topic: Topic,
    ) -> Result<BacklogPage, ServiceError> {
        // A first layout may have moved the topic since the last page.
        let snapshot_with_topic = || {
            let snapshot = service.store.snapshot();
            snapshot
                .require(topic.partition().into())
                .map(|()| snapshot)
        };
        match self {
            Self::Ids(ids) => {
                let snapshot = snapshot_with_topic()?;
                caller.long_read(move || Ok(look_up(&snapshot, ids))).await
            }
            Self::Scan { seen, from } => {
                let snapshot = snapshot_with_topic()?;
                caller
                    .long_read(move || {
                        let range = MessageRange::after(&topic, &seen);
                        let (items, next) = scan_page(&snapshot, range, &from.0, from.1)?;
                        let next = next.map(|key| (key, true));
                        Ok((items, next.map(|from| Self::Scan { seen, from })))
                    })
                    .await
            }
            Self::Remote(call) => {
                let service = service.shared().ok_or_else(ServiceError::closing)?;
                let read =
                    Box::pin(async move { Coordinator::new(&service).read_messages(*call).await });
                let (items, next) = replica_read(caller.account(), read).await?;
                Ok((items, next.map(Box::new).map(Self::Remote)))
            }
        }
    }
}

/// Reads as many of the first `ids` as fit on a page.
fn look_up(snapshot: &Snapshot, mut ids: VecDeque<EntityId>) -> BacklogPage {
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
    (items, (!ids.is_empty()).then_some(MessageBacklog::Ids(ids)))
}
