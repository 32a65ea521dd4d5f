//! Garbage collection within one entity: which cells no replica needs any more.

use std::collections::BTreeSet;

use crate::raw::{Cell, Dot, Entity, FieldCell, FieldKey, Value, VersionVector};

impl Entity {
    /// Garbage-collects the cells that every member has received and nobody needs, and returns
    /// them. `stable` covers the writes that every member of the cluster has received.
    ///
    /// A cell is deleted only if `stable` covers it and everything that it had seen, removed or
    /// cleared. These rules apply too:
    ///
    /// - A hidden entity is deleted as a whole or not at all. If it has a fence, one cell stays,
    ///   which shows nothing. Otherwise an earlier holder of the lease could write again.
    /// - In a visible entity, clearings are deleted, and removals that cover none of its values.
    ///   Another removal must stay: the entity could be hidden again later, but only on the
    ///   replicas that still hold the removal.
    /// - Tombstones are deleted only if no removal is left. A tombstone that hides a value stays.
    ///
    /// Laws: the result of [`Self::digested`] stays the same. The entity stays visible or hidden,
    /// as long as it holds any cell.
    pub fn collect(&mut self, stable: &VersionVector) -> Vec<FieldCell> {
        let mut gone = Vec::new();
        let mut retain = |entity: &mut Self, goes: &dyn Fn(&FieldKey, &Cell) -> bool| {
            entity.retain(|field, cell| {
                let goes = goes(field, cell) && is_stable(cell, stable);
                if goes {
                    gone.push(FieldCell {
                        field: field.clone(),
                        cell: cell.clone(),
                    });
                }
                !goes
            });
        };
        if !self.is_visible() {
            if self.cells().all(|(_, cell)| is_stable(cell, stable)) {
                let stays = self.fence().and_then(|_| self.last_deletion());
                retain(self, &|key, cell| stays != Some((key.clone(), cell.dot)));
            }
            return gone;
        }
        let values: Vec<Dot> = self
            .cells()
            .filter(|(key, cell)| key.is_content() && cell.value != Value::Tombstone)
            .map(|(_, cell)| cell.dot)
            .collect();
        retain(self, &|key, cell| match (key, &cell.value) {
            (FieldKey::Clearing(_), _) => true,
            (FieldKey::Removal(_), Value::Dots(dots)) => {
                !values.iter().any(|value| dots.covers(*value))
            }
            _ => false,
        });
        if self.removals().next().is_none() {
            let needed = self
                .fields
                .iter()
                .filter(|(_, field)| field.hides_a_value());
            let needed: BTreeSet<(FieldKey, Dot)> = needed
                .map(|(key, field)| (key.clone(), field.winner().dot))
                .collect();
            retain(self, &|key, cell| {
                cell.value == Value::Tombstone && !needed.contains(&(key.clone(), cell.dot))
            });
        }
        gone
    }

    /// Returns the name of the last cell of a hidden entity that has no value. There is always one,
    /// because something hides the values.
    fn last_deletion(&self) -> Option<(FieldKey, Dot)> {
        let hiding = self
            .cells()
            .filter(|(key, cell)| !key.is_content() || cell.value == Value::Tombstone);
        let last =
            hiding.max_by_key(|(key, cell)| (!matches!(key, FieldKey::Clearing(_)), cell.dot));
        last.map(|(key, cell)| (key.clone(), cell.dot))
    }
}

/// Returns true if every member has received the write of `cell` and all writes that the cell
/// names.
fn is_stable(cell: &Cell, stable: &VersionVector) -> bool {
    cell.named_dots().all(|dot| stable.covers(dot))
}
