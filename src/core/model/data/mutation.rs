//! A mutation: the cells of one write, on their way from a command to the store.
//!
//! The command, the schema and the store all need the entity as it is after the write. The first
//! of them merges the cells, and the others use that result.

use std::{cell::OnceCell, ops::Deref};

use grapevine_crdt::raw::{Entity, Fence, FieldCell};

/// The cells of one write that is not stored yet. It belongs to one stored entity.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Mutation {
    cells: Vec<FieldCell>,
    fence: Option<Fence>,
    merged: OnceCell<Merged>,
}

/// The stored entity with all cells of the mutation.
#[derive(Debug, PartialEq, Eq)]
struct Merged {
    entity: Entity,
    is_changed: bool,
}

impl Merged {
    fn merge(&mut self, cell: &FieldCell) {
        self.is_changed |= self.entity.merge_cell(cell.clone());
    }
}

impl Mutation {
    /// Returns `stored` after the write, without the effect of a new fence. Each call must pass the
    /// same entity.
    pub fn after(&self, stored: &Entity) -> &Entity {
        let merged = self.merged.get_or_init(|| {
            let mut merged = Merged {
                entity: stored.clone(),
                is_changed: false,
            };
            self.cells.iter().for_each(|cell| merged.merge(cell));
            merged
        });
        &merged.entity
    }

    /// Adds a cell.
    pub fn push(&mut self, cell: FieldCell) {
        if let Some(merged) = self.merged.get_mut() {
            merged.merge(&cell);
        }
        self.cells.push(cell);
    }

    /// Returns the cells for any other change. They must then be merged again.
    pub fn cells_mut(&mut self) -> &mut Vec<FieldCell> {
        self.merged.take();
        &mut self.cells
    }

    /// Writes under the fence of a lease, if there is one. It must not be below that of the entity.
    /// A greater fence removes the stored cells, so the mutation must then have the whole entity.
    #[must_use]
    pub fn under(self, fence: Option<Fence>) -> Self {
        Self { fence, ..self }
    }

    /// Returns the cells, the fence, and the result of [`Self::after`] if it is known and differs
    /// from the stored entity.
    #[must_use]
    pub fn into_parts(self) -> (Vec<FieldCell>, Option<Fence>, Option<Entity>) {
        let merged = self.merged.into_inner().filter(|merged| merged.is_changed);
        (self.cells, self.fence, merged.map(|merged| merged.entity))
    }

    /// Returns the cells.
    #[must_use]
    pub fn into_cells(self) -> Vec<FieldCell> {
        self.cells
    }
}

impl From<Vec<FieldCell>> for Mutation {
    fn from(cells: Vec<FieldCell>) -> Self {
        Self {
            cells,
            ..Self::default()
        }
    }
}

impl Deref for Mutation {
    type Target = [FieldCell];

    fn deref(&self) -> &[FieldCell] {
        &self.cells
    }
}
