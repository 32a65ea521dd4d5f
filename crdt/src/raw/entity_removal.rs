//! Removals: they hide an entity, unless it has an edit that the remover had not seen.
//!
//! For example, Ann removes a contact while Bob changes its title on another node. Her removal does
//! not cover the dot of his edit. After the merge, the whole contact is visible again: it is
//! *revived*.

use crate::raw::{CausalContext, Cell, Entity, Field, FieldKey, ReplicaId, Value};

impl Entity {
    /// Returns all dots that a removal covers.
    #[must_use]
    pub fn removed(&self) -> CausalContext {
        self.removals().flat_map(|(_, dots)| dots.iter()).collect()
    }

    /// Returns the causal context for a new edit of the attribute `key`: what this replica has seen
    /// of the field, and the dots of the removals that it holds. The removals show whether an edit
    /// brought the entity back on purpose, or because its writer did not know of the removal.
    #[must_use]
    pub fn seen(&self, key: &FieldKey) -> CausalContext {
        let mut seen = self.field(key).map_or_default(Field::seen);
        for (removal, _) in self.removals() {
            seen.insert(removal.dot);
        }
        seen
    }

    /// Returns the removals, each with the dots that it covers.
    pub(crate) fn removals(&self) -> impl Iterator<Item = (&Cell, &CausalContext)> {
        self.untimed_from(&FieldKey::Removal(ReplicaId::from_bytes([0; 16])))
            .map_while(|(key, field)| match (key, &field.winner().value) {
                (FieldKey::Removal(_), Value::Dots(dots)) => Some((field.winner(), dots)),
                _ => None,
            })
    }

    /// Returns the dots that a new removal must cover: those of all cells that are not bookkeeping,
    /// and those that earlier removals cover. The dots in `seen` are not among them.
    #[must_use]
    pub fn removal(&self) -> CausalContext {
        let contents = self.cells().filter(|(key, _)| key.is_content());
        let dots = contents.map(|(_, cell)| cell.dot);
        dots.chain(self.removed().iter()).collect()
    }

    /// Returns true if the entity has content that no removal covers. A tombstone is not content,
    /// because each replica garbage-collects it at a different time.
    #[must_use]
    pub fn is_visible(&self) -> bool {
        let totals = self.fields.totals();
        if totals.deletions == 0 {
            return totals.contents > 0;
        }
        let removed = self.removed();
        if removed.is_empty() {
            return totals.contents > 0;
        }
        self.cells().any(|(key, cell)| {
            key.is_content() && cell.value != Value::Tombstone && !removed.covers(cell.dot)
        })
    }

    /// Returns true if the entity is visible although somebody removed it: an edit that the remover
    /// had not seen brought all of it back. This stays true until a writer that knows of the
    /// removal has written or deleted everything that is shown.
    #[must_use]
    pub fn is_revived(&self) -> bool {
        let removed = self.removed();
        !removed.is_empty()
            && self.is_visible()
            && (self.shows_removed_value(&removed) || self.has_unseen_removal(&removed))
    }

    /// Returns true if a removal covers a value that is shown.
    fn shows_removed_value(&self, removed: &CausalContext) -> bool {
        self.fields.iter().any(|(key, field)| {
            let winner = field.winner();
            key.is_content() && winner.value != Value::Tombstone && removed.covers(winner.dot)
        })
    }

    /// Returns true if there is a removal that none of the remaining edits had seen. A removal that
    /// covers nothing does not count.
    fn has_unseen_removal(&self, removed: &CausalContext) -> bool {
        let surviving_edits: Vec<&Cell> = self
            .cells()
            .filter(|(key, cell)| {
                matches!(key, FieldKey::Attribute(_)) && !removed.covers(cell.dot)
            })
            .map(|(_, cell)| cell)
            .collect();
        let is_unknown = |removal: &Cell| {
            surviving_edits
                .iter()
                .all(|cell| !cell.seen.covers(removal.dot))
        };
        !surviving_edits.is_empty()
            && self
                .removals()
                .any(|(removal, dots)| !dots.is_empty() && is_unknown(removal))
    }
}
