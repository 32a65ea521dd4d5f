//! One partition on three replicas, as small as possible: two entities with two fields each,
//! removals, clearings, vectors, GC frontiers, reports, and one pull per replica.
//!
//! It shares no code with the product on purpose: it checks the design, not the code.

use std::hash::{Hash, Hasher};

/// The number of replicas.
pub(crate) const REPLICAS: usize = 3;
/// The number of entities.
pub(crate) const ENTITIES: u8 = 2;
/// The number of fields of an entity.
pub(crate) const FIELDS: u8 = 2;

/// The highest covered write of each replica: a version vector, or a causal context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Vector(pub(crate) [u8; REPLICAS]);

/// Hashes one number, which is much faster than a slice.
impl Hash for Vector {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let [first, second, third] = self.0;
        hasher.write_u32(u32::from_le_bytes([first, second, third, 0]));
    }
}

impl Vector {
    pub(crate) fn covers(&self, dot: Dot) -> bool {
        self.0[dot.replica] >= dot.seq
    }

    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.0
            .iter()
            .zip(&other.0)
            .all(|(ours, theirs)| ours >= theirs)
    }

    pub(crate) fn insert(&mut self, dot: Dot) {
        self.0[dot.replica] = self.0[dot.replica].max(dot.seq);
    }

    pub(crate) fn join(&mut self, other: &Self) {
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            *ours = (*ours).max(*theirs);
        }
    }

    pub(crate) fn meet(&mut self, other: &Self) {
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            *ours = (*ours).min(*theirs);
        }
    }
}

/// The name of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Dot {
    pub(crate) replica: usize,
    pub(crate) seq: u8,
}

/// The meaning of a cell for its entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    /// A field with a value.
    Value(u8),
    /// A field whose value was deleted.
    Tombstone(u8),
    /// The removal of the entity: it hides every write that its context covers.
    Removal,
    /// A clearing: it drops every write that its context covers.
    Clearing,
}

/// The smallest thing that merges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cell {
    pub(crate) entity: u8,
    pub(crate) kind: Kind,
    pub(crate) rank: u8,
    pub(crate) dot: Dot,
    /// The writes to a field that its writer had seen, or the context of a removal or a clearing.
    pub(crate) context: Vector,
}

impl Cell {
    pub(crate) const fn field(&self) -> Option<u8> {
        match self.kind {
            Kind::Value(field) | Kind::Tombstone(field) => Some(field),
            Kind::Removal | Kind::Clearing => None,
        }
    }

    /// Returns true if this cell replaces `other` in a merge.
    fn replaces(&self, other: &Self) -> bool {
        if self.entity != other.entity || self.dot == other.dot {
            return false;
        }
        match (self.kind, other.kind) {
            (Kind::Clearing, _) if self.context.covers(other.dot) => true,
            (Kind::Removal, Kind::Removal) | (Kind::Clearing, Kind::Clearing) => {
                self.dot.replica == other.dot.replica && self.dot.seq > other.dot.seq
            }
            _ => {
                self.field().is_some()
                    && self.field() == other.field()
                    && self.context.covers(other.dot)
            }
        }
    }
}

/// A pull by one replica from another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pull {
    pub(crate) from: usize,
    pub(crate) base: Vector,
    /// The vector and the contents at the first page.
    pub(crate) first: Option<(Vector, Vec<Cell>)>,
    pub(crate) cursor: Option<Dot>,
    pub(crate) clean: bool,
    /// A page that was read and has not arrived: its cells, and whether it is the last page.
    pub(crate) page: Option<(Vec<Cell>, bool)>,
}

/// A replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub(crate) vector: Vector,
    /// Sorted, and each once. The search copies a `Vec` much faster than a `BTreeSet`.
    pub(crate) cells: Vec<Cell>,
    pub(crate) frontier: Vector,
    pub(crate) clock: u8,
    /// The newest report of each replica's vector.
    pub(crate) reports: [Vector; REPLICAS],
    pub(crate) pull: Option<Pull>,
}

impl Node {
    /// The cells of one entity.
    pub(crate) fn cells_of(&self, entity: u8) -> impl Iterator<Item = &Cell> {
        self.cells.iter().filter(move |cell| cell.entity == entity)
    }

    /// Merges the cells whose dots are not covered yet.
    pub(crate) fn merge(&mut self, cells: &[Cell]) {
        for cell in cells {
            self.clock = self.clock.max(cell.rank);
            let replaced = self.cells.iter().any(|stored| stored.replaces(cell));
            if self.vector.covers(cell.dot) || replaced {
                continue;
            }
            self.cells.retain(|stored| !cell.replaces(stored));
            if let Err(index) = self.cells.binary_search(cell) {
                self.cells.insert(index, *cell);
            }
        }
    }

    /// Returns true if `cell` is held, was replaced by a held cell, or was collected.
    pub(crate) fn incorporates(&self, cell: &Cell) -> bool {
        let replaced = |stored: &Cell| stored == cell || stored.replaces(cell);
        self.frontier.covers(cell.dot) || self.cells_of(cell.entity).any(replaced)
    }

    /// The writes that the removals of an entity hide.
    fn removed(&self, entity: u8) -> Vector {
        let mut removed = Vector::default();
        for cell in self
            .cells_of(entity)
            .filter(|cell| cell.kind == Kind::Removal)
        {
            removed.join(&cell.context);
        }
        removed
    }

    pub(crate) fn is_visible(&self, entity: u8) -> bool {
        let removed = self.removed(entity);
        self.cells_of(entity)
            .any(|cell| matches!(cell.kind, Kind::Value(_)) && !removed.covers(cell.dot))
    }

    /// Returns true if the replica holds cells that its vector does not cover.
    pub(crate) fn is_open(&self) -> bool {
        self.cells.iter().any(|cell| !self.vector.covers(cell.dot))
    }

    /// The cells that make the digest.
    pub(crate) fn digested(&self) -> Vec<Cell> {
        let shows =
            |cell: &&Cell| matches!(cell.kind, Kind::Value(_)) && self.is_visible(cell.entity);
        self.cells.iter().filter(shows).copied().collect()
    }

    /// The context of a removal that is made now.
    pub(crate) fn removal(&self, entity: u8) -> Vector {
        let mut context = self.removed(entity);
        for cell in self.cells_of(entity).filter(|cell| cell.field().is_some()) {
            context.insert(cell.dot);
        }
        context
    }

    /// The context of a write to a field that is made now.
    pub(crate) fn seen(&self, entity: u8, field: u8) -> Vector {
        let mut seen = Vector::default();
        for cell in self
            .cells_of(entity)
            .filter(|cell| cell.field() == Some(field))
        {
            seen.join(&cell.context);
            seen.insert(cell.dot);
        }
        seen
    }
}
