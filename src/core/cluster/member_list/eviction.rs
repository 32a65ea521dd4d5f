//! An eviction, and how the member list records it.
//!
//! A member that is removed while it is away is *evicted*. Besides the tombstone, its entry then
//! has a register for each eviction, which names the evicted store and the store that evicted it.
//! The other members go on without it, so when it comes back, it has to rejoin. After that it
//! clears the evictions that it knew of. An eviction that it did not know of stays, and the node
//! rejoins once more, because the evicting node did not know of its return and no longer waited for
//! it.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, FieldKey, ReplicaId, Value};
use grapevine_model::EVICTION_PREFIX;
use grapevine_store::Edit;
use grapevine_sync::engine::{EvictedStores, EvictionId};
use uuid::Uuid;

use crate::entries::cell;

/// Maximum number of evictions of forgotten members that are remembered, and also of those of
/// ephemeral nodes. If there are more, those of the youngest incarnations are kept. If the eviction
/// of a node is dropped before the node returns, it does not have to rejoin.
pub const MAX_EVICTIONS: usize = 1_000;

/// The value of the eviction of an ephemeral node.
pub(super) const EPHEMERAL: &[u8] = b"ephemeral";

/// An eviction that the evicted node has not cleared yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Eviction {
    /// The evicted incarnation.
    pub incarnation: ReplicaId,
    /// The id of the evicted store. All incarnations share it.
    pub store: Uuid,
    /// The id of the store that evicted it.
    pub by: Uuid,
    /// Distinguishes several evictions of one incarnation: see [`EvictionId::mark`].
    pub mark: u64,
    /// The write that records it.
    pub dot: Dot,
    /// True if the node was ephemeral, so that nobody expects it to return.
    pub is_ephemeral: bool,
}

impl Eviction {
    /// Returns the evicted stores, each with its evictions.
    #[must_use]
    pub fn by_store(evictions: &[Self]) -> EvictedStores {
        let mut stores = EvictedStores::new();
        for eviction in evictions {
            stores
                .entry(eviction.store)
                .or_default()
                .insert(eviction.id());
        }
        stores
    }

    /// Returns the stores whose evictions are beyond [`MAX_EVICTIONS`]. `evictions` are ordered by
    /// incarnation. All records of a store go together, because an earlier one may call it absent.
    #[must_use]
    pub fn excess_stores(evictions: &[Self], absent: &BTreeSet<Uuid>) -> BTreeSet<Uuid> {
        // Ephemeral nodes come and go all day, and must not displace a member that can return.
        let excess = |is_ephemeral| {
            let forgotten = evictions.iter().rev().filter(move |eviction| {
                eviction.is_ephemeral == is_ephemeral && !absent.contains(&eviction.store)
            });
            forgotten.skip(MAX_EVICTIONS).map(|eviction| eviction.store)
        };
        excess(false).chain(excess(true)).collect()
    }

    /// Returns the name under which the engine knows it.
    #[must_use]
    pub const fn id(&self) -> EvictionId {
        EvictionId {
            by: self.by,
            mark: self.mark,
        }
    }
}

/// Returns the evictions of `incarnation` that are not cleared, each with its value. An eviction
/// counts as cleared only once the version vector covers the tombstone that clears it. Until then,
/// it has no value.
pub(super) fn evictions_of(
    incarnation: ReplicaId,
    entity: &Entity,
    is_whole: impl Fn(Dot) -> bool,
) -> impl Iterator<Item = (Eviction, Option<&[u8]>)> {
    entity.fields().filter_map(move |(key, field)| {
        let FieldKey::Register(name) = key else {
            return None;
        };
        let (store, rest) = name.strip_prefix(EVICTION_PREFIX)?.split_once('/')?;
        let (by, mark) = rest.split_once('/')?;
        let visible = field.winner();
        if visible.value == Value::Tombstone && is_whole(visible.dot) {
            return None;
        }
        let eviction = Eviction {
            incarnation,
            store: Uuid::parse_str(store).ok()?,
            by: Uuid::parse_str(by).ok()?,
            mark: u64::from_str_radix(mark, 16).ok()?,
            dot: visible.dot,
            is_ephemeral: visible.bytes() == Some(EPHEMERAL),
        };
        Some((eviction, visible.bytes()))
    })
}

pub(super) fn eviction_cell(edit: &Edit<'_>, store: Uuid, by: Uuid, value: Vec<u8>) -> FieldCell {
    let key = evicted(store, by, edit.time.as_u64());
    cell(edit, key, Value::Bytes(value))
}

pub(super) fn evicted(store: Uuid, by: Uuid, mark: u64) -> FieldKey {
    FieldKey::Register(format!("{EVICTION_PREFIX}{store}/{by}/{mark:016x}").into())
}
