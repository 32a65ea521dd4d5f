//! The state of a map before a change. A filtered stream needs it to know if the map has left.
//!
//! In doubt, the state is unknown. That costs one needless key, while silence would leave an old
//! record with the client.

use std::{collections::BTreeSet, fmt::Debug, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LazyOrMap, OrMapView, VersionVector};
use grapevine_model::{Collection, EntityId};

/// The state of a map before a change, as far as it is known.
#[derive(Clone, Debug)]
pub enum PreviousState {
    /// The map may have had any content.
    Unknown,
    /// The map as this node had it.
    Event {
        /// The event that a listener would have got for the old map.
        json: Bytes,
        /// True if the change has several writes. Another node may have served a state between.
        skips_states: bool,
    },
    /// Only these fields can differ. With a layout, the old values are not available.
    SameExcept(Arc<[String]>),
}

impl PreviousState {
    /// Describes the map `before`, which had the writes of `known`. `render` makes its event.
    pub(crate) fn from_entity(
        before: &Entity,
        after: &Entity,
        known: &VersionVector,
        now_ms: u64,
        render: impl FnOnce() -> Option<Bytes>,
    ) -> Self {
        if may_have_expired(before, now_ms) {
            return Self::Unknown;
        }
        render().map_or(Self::Unknown, |json| {
            let writes = after.replaced_dots().chain(after.uncovered_dots(known));
            let new: BTreeSet<_> = writes.filter(|dot| !known.covers(*dot)).collect();
            let skips_states = new.len() > 1;
            Self::Event { json, skips_states }
        })
    }

    /// Describes `entity` before the writes that `known` lacks.
    pub fn from_writes(id: &EntityId, entity: &Entity, known: &VersionVector, now_ms: u64) -> Self {
        if id.collection() != Collection::Maps || may_have_expired(entity, now_ms) {
            return Self::Unknown;
        }
        OrMapView::fields_written_after(entity, known).map_or(Self::Unknown, |names| {
            Self::SameExcept(names.into_iter().map(str::to_owned).collect())
        })
    }

    /// Returns the approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Unknown => 0,
            Self::Event { json, .. } => json.len(),
            Self::SameExcept(names) => names.iter().map(String::len).sum(),
        }
    }
}

/// Values expire without an event, so a client may still have them.
fn may_have_expired(entity: &Entity, now_ms: u64) -> bool {
    entity.may_need_clean_up()
        && LazyOrMap::clean_up_times(entity)
            .first_key_value()
            .is_some_and(|(due_ms, _)| *due_ms <= now_ms)
}
