//! The cells that replicas compare to check that their copies of an entity are equal.
//!
//! Each replica collects garbage at its own time. So the digest leaves out all that garbage
//! collection may delete:
//!
//! - the cells of a hidden entity;
//! - removals and clearings;
//! - tombstones, except one that hides a value.

use crate::raw::{Cell, Entity, Field, FieldKey};

impl Entity {
    /// Returns the cells that the digest covers. Garbage collection does not change them.
    pub fn digested(&self) -> impl Iterator<Item = (&FieldKey, &Cell)> {
        let is_digested = self.digest_filter();
        self.fields()
            .flat_map(|(key, field)| field.cells().map(move |cell| (key, field, cell)))
            .filter(move |(key, field, cell)| is_digested(key, field, cell))
            .map(|(key, _, cell)| (key, cell))
    }

    /// Returns a function that says if a cell is one of [`Self::digested`]. In a visible entity,
    /// that depends only on its field.
    pub fn digest_filter(&self) -> impl Fn(&FieldKey, &Field, &Cell) -> bool {
        let is_visible = self.is_visible();
        move |key, field, cell| is_visible && field.is_digested(key, cell)
    }
}
