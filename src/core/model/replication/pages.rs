//! The pages that a node sends of a partition besides deltas: the whole state, for a node that
//! rejoins, and the hashes of the visible entities, for a repair.

use grapevine_crdt::raw::{Cell, Dot, Entity, Fence, FieldCell, FieldKey, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{EntityId, Frontier, short_hash};

/// The name of a cell within its entity. The dot is not enough: one write may set several fields,
/// and one of them may be garbage-collected while another stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CellName {
    /// The write that the cell belongs to.
    pub dot: Dot,
    /// The first 8 bytes of a hash of the field.
    field: u64,
}

/// Returns the first 8 bytes of a hash of a field.
fn hash_of(field: &FieldKey) -> u64 {
    let bytes = grapevine_util::codec::encode(field).unwrap_or_default();
    u64::try_from(short_hash(&bytes) >> 64).unwrap_or_default()
}

impl CellName {
    /// Returns the name of `cell` in `field`.
    #[must_use]
    pub fn new(field: &FieldKey, cell: &Cell) -> Self {
        Self {
            dot: cell.dot,
            field: hash_of(field),
        }
    }

    /// Returns the hash of the field, which the names of all its cells share.
    #[must_use]
    pub const fn field_hash(&self) -> u64 {
        self.field
    }

    /// Returns the names of all cells of `entity`, sorted, without duplicates.
    #[must_use]
    pub fn all(entity: &Entity) -> Vec<Self> {
        let mut names: Vec<Self> = entity
            .cells()
            .map(|(key, cell)| Self::new(key, cell))
            .collect();
        names.sort_unstable();
        names.dedup();
        names
    }
}

/// A peer's state of one entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityState {
    /// The id of the entity.
    pub id: EntityId,
    /// The names of all its cells, sorted, without duplicates.
    pub names: Vec<CellName>,
    /// The fence under which all its cells were written.
    pub fence: Option<Fence>,
    /// The cells that the receiver's vector does not cover.
    pub cells: Vec<FieldCell>,
}

/// A page of the whole state of a partition, read from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatePage {
    /// The entities in the order of their keys in the store: by collection, then by key.
    pub entities: Vec<EntityState>,
    /// The version vector of that snapshot.
    pub vector: VersionVector,
    /// The GC frontier of that snapshot.
    pub frontier: Frontier,
    /// The last entity of this page, after which the next page starts. `None` on the last page.
    pub next: Option<EntityId>,
}

/// A page of the visible entities of a partition, read from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListingPage {
    /// Each entity with its hash in the digest, in the order of their keys in the store.
    pub entries: Vec<(EntityId, u128)>,
    /// The last entity of this page, after which the next page starts. `None` on the last page.
    pub next: Option<EntityId>,
}
