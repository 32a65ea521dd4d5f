//! Reads the messages of a topic that a listener has missed, page by page, from one snapshot each.

use std::collections::VecDeque;

use grapevine_crdt::raw::{Dot, Entity, VersionVector};
use grapevine_data::{Caller, listed_message};
use grapevine_model::{Collection, Cut, EntityId, Topic};
use grapevine_store::{
    DeltaBudget, Range, Snapshot, StoreError, break_if, break_on_error, list_range,
};

use crate::{ChangeItem, Fallible};

/// The size of a page of missed changes or messages.
pub const PAGE: DeltaBudget = DeltaBudget {
    entities: 256,
    bytes: 1_048_576,
};
/// The maximum number of missed messages that are looked up one by one. If there are more, the
/// whole topic is scanned.
const MAX_MESSAGE_LOOKUPS: usize = 10_000;

/// The messages that a listener needs.
#[derive(Clone, Copy)]
pub struct MessageRange<'a> {
    /// Only messages of this topic count.
    pub topic: &'a Topic,
    /// The writes that the listener has.
    pub seen: &'a VersionVector,
    /// If it is given, only these writes count.
    pub upto: Option<&'a VersionVector>,
}

/// Some messages, and the key after which the next page begins.
pub(crate) type MessagePage = (Vec<ChangeItem>, Option<String>);

impl<'a> MessageRange<'a> {
    /// Selects all messages of `topic` that `seen` does not cover.
    pub(crate) const fn after(topic: &'a Topic, seen: &'a VersionVector) -> Self {
        let upto = None;
        Self { topic, seen, upto }
    }

    /// Returns the message that is stored as `entity`, if it is in the range.
    fn item(&self, snapshot: &Snapshot, id: &EntityId, entity: &Entity) -> Option<ChangeItem> {
        let is_new =
            |dot: &Dot| !self.seen.covers(*dot) && self.upto.is_none_or(|upto| upto.covers(*dot));
        let dots: Box<[Dot]> = entity.dots().into_iter().filter(is_new).collect();
        if dots.is_empty() {
            return None;
        }
        message_item(snapshot, id).map(|item| ChangeItem { dots, ..item })
    }
}

/// Returns the ids of the messages that `range.seen` does not cover, in order. Returns `None` if
/// they are so many that a scan is faster.
pub(crate) fn missed_ids(
    snapshot: &Snapshot,
    range: MessageRange<'_>,
) -> Result<Option<VecDeque<EntityId>>, StoreError> {
    let partition = range.topic.partition();
    let prefix = range.topic.prefix();
    let budget = DeltaBudget {
        entities: MAX_MESSAGE_LOOKUPS,
        bytes: PAGE.bytes,
    };
    let page = snapshot.delta(partition, range.seen, None, budget)?;
    if page.next.is_some() {
        return Ok(None);
    }
    let ids = page.entities.into_iter().map(|cells| cells.id);
    let ids = ids.filter(|id| id.collection() == Collection::Topics);
    let mut ids: Vec<EntityId> = ids.filter(|id| id.key().starts_with(&prefix)).collect();
    ids.sort_unstable();
    Ok(Some(ids.into()))
}

/// Returns the key before all messages of a topic.
pub(crate) fn first_key(topic: &Topic) -> String {
    format!("{}0", topic.prefix())
}

/// Returns the first page of `range`. A few messages are all on it, because the delta that finds
/// them has at most the bytes of a page.
pub fn first_page(snapshot: &Snapshot, range: MessageRange<'_>) -> Result<MessagePage, StoreError> {
    let Some(ids) = missed_ids(snapshot, range)? else {
        return scan_page(snapshot, range, &first_key(range.topic), false);
    };
    let mut items = Vec::new();
    for id in ids {
        let entity = snapshot.entity(&id)?.unwrap_or_default();
        items.extend(range.item(snapshot, &id, &entity));
    }
    Ok((items, None))
}

/// Returns the page of `range` that begins at the key `from`, or after it if `exclusive`.
pub fn scan_page(
    snapshot: &Snapshot,
    range: MessageRange<'_>,
    from: &str,
    exclusive: bool,
) -> Result<MessagePage, StoreError> {
    let end = format!("{}g", range.topic.prefix());
    let mut keys = Range::in_family_of(&range.topic.settings_id(), from, &end);
    keys.exclusive = exclusive;
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut scanned = 0;
    let mut next = None;
    let mut failed = Ok(());
    list_range(snapshot, &keys, &mut |id, row| {
        let flow = row.read().map(|entity| {
            if let Some(item) = range.item(snapshot, &id, &entity) {
                bytes += item.json.len();
                items.push(item);
            }
            scanned += 1;
            next = (scanned >= PAGE.entities || bytes >= PAGE.bytes).then(|| id.key().to_owned());
            break_if(next.is_some())
        });
        break_on_error(flow, &mut failed)
    })?;
    failed.map(|()| (items, next))
}

/// Returns a message as the listeners of its topic get it. Returns `None` if there is none, or if
/// it cannot be read.
pub(crate) fn message_item(snapshot: &Snapshot, id: &EntityId) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()??;
    let message = listed_message(snapshot, id, &entity).ok()??;
    let json = serde_json::to_vec(&message).ok()?;
    Some(ChangeItem::local(
        id.clone(),
        json.into(),
        snapshot.commit_number(),
    ))
}

/// The point from which a listener needs the messages of its topic.
pub enum BacklogStart {
    /// After the position that the client has sent.
    Position(Cut),
    /// After the writes that this node has sent to it.
    Sent(VersionVector),
    /// At this key.
    Key(String),
}

impl BacklogStart {
    /// Returns the writes to `topic` that the listener has, and the key at which it begins.
    #[must_use]
    pub fn into_parts(self, topic: &Topic) -> (VersionVector, Option<String>) {
        match self {
            Self::Position(cut) => (cut.vector(topic.partition()).clone(), None),
            Self::Sent(seen) => (seen, None),
            Self::Key(key) => (VersionVector::default(), Some(key)),
        }
    }
}

/// A page of messages, and the rest of the backlog; `None` after the last page.
pub type BacklogPage = (Vec<ChangeItem>, Option<Box<dyn MessageBacklog>>);

/// The missed messages that a listener has still to get, before the live ones.
pub trait MessageBacklog: Send + Sync {
    /// Returns true if only the first page shows whether the position of the client is too old.
    fn may_be_too_old(&self) -> bool;

    /// Reads the next page in the turn of `caller`.
    fn read_page(self: Box<Self>, caller: &Caller) -> Fallible<'static, BacklogPage>;
}
