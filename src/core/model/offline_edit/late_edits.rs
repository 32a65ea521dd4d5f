//! Late edits: those of a device from before the horizon, and those that a member brings when it
//! rejoins. They keep their times, so they can be older than a deletion that one node has
//! garbage-collected and another still has.
//!
//! Such a deletion would hide the edit on only some nodes. So the edit deletes it on all:
//!
//! | the deletion of | is deleted by |
//! |---|---|
//! | a key-value | a clearing in the write of the edit |
//! | a field of a contact | a causal context in that field |
//! | a whole contact | the clearing that each new contact has |
//!
//! Maps and sets need nothing, because their tombstones have no time, and hide no other value.

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, LwwMapView, Rank, Seq, Value,
    VersionVector,
};

use super::{EditOutcome, MergeContext, OfflineEdit};
use crate::{Frontier, Horizon, LeafId, LeafScope, Mutation, PartitionId};

impl Horizon {
    /// Returns the writes of a partition that any node may have garbage-collected.
    #[must_use]
    pub fn forgotten(&self, partition: PartitionId) -> Frontier {
        Frontier {
            vector: self.cut.vector(partition).clone(),
            rank: Rank::at(self.time),
        }
    }
}

impl OfflineEdit {
    /// Returns true if this edit must not bring back an absent key-value or contact. Its client had
    /// read the entity, and no node may be able to tell any more who has deleted it, and when.
    #[must_use]
    pub fn needs_entity(&self, context: MergeContext<'_>) -> bool {
        if context.edit_time > context.forgotten.rank.time() || self.version.observation.is_empty()
        {
            return false;
        }
        let deletions = context.entity.cells().filter(|(key, cell)| match key {
            FieldKey::Removal(_) => true,
            FieldKey::Register(_) => cell.value == Value::Tombstone,
            FieldKey::Attribute(_) | FieldKey::Clearing(_) => false,
        });
        let mut dots = deletions.map(|(_, cell)| cell.dot).peekable();
        // After its own deletion, the client means a new entity.
        let is_known = |dot| context.own.contains(&dot) || self.version.covers(dot);
        dots.peek().is_none() || !dots.all(is_known)
    }
}

impl MergeContext<'_> {
    /// Returns true if a node may have collected a cell that is later than the edit.
    fn is_late(&self) -> bool {
        self.edit_time <= self.forgotten.rank.max(self.frontier.rank).time()
    }

    /// Returns the clearing for a late edit that has won the register of a key-value.
    ///
    /// It covers all that this node has received and no longer has. The GC frontier is not enough,
    /// because a tombstone of a register does not name the value that it has replaced, and an
    /// evicted node may still have that value.
    pub(crate) fn register_clearing(&self) -> Option<FieldCell> {
        self.is_late()
            .then(|| register_clearing(self.entity, self.vector, self.dot))?
    }
}

/// Returns the clearing by which the write `dot` to a register wins over the `forgotten` writes.
#[must_use]
pub fn register_clearing(
    entity: &Entity,
    forgotten: &VersionVector,
    dot: Dot,
) -> Option<FieldCell> {
    // The increments of the key must stay. A vector cannot leave out a single write.
    let staying = entity.cells().filter_map(|(key, cell)| {
        (key.attribute().is_some() && !key.is_edit_marker()).then_some(cell.dot)
    });
    let mut cleared = forgotten.clone();
    for dot in staying.chain([dot]) {
        if cleared.covers(dot) {
            cleared = cleared.with([(dot.replica, Seq::new(dot.seq.get() - 1))]);
        }
    }
    (!cleared.is_empty()).then(|| LwwMapView::new(entity).clearing(&cleared, dot))
}

/// Lets `decide` make the edit of a contact. If it is late, it meets the contact without the
/// tombstones that any node may have collected, and its values replace them.
///
/// A clearing cannot do that, because it would also delete the other fields.
pub(super) fn replacing_forgotten(
    edit: &OfflineEdit,
    context: MergeContext<'_>,
    decide: impl FnOnce(MergeContext<'_>) -> (Mutation, EditOutcome),
) -> (Mutation, EditOutcome) {
    let stored = context.entity;
    if !context.is_late() || !stored.is_visible() {
        return decide(context);
    }
    let mut forgotten = context.forgotten.vector.meet(context.vector);
    forgotten.join(&context.frontier.vector);
    let forgotten = ForgottenTombstones::new(stored, &forgotten);
    // Beside a value, a tombstone has either lost, or is collected nowhere.
    let has_value = |key: &FieldKey| {
        stored
            .cells_of(key)
            .any(|cell| cell.value != Value::Tombstone)
    };
    let is_forgotten = |key: &FieldKey, cell: &Cell| {
        !cell.is_marker() && forgotten.writes.covers(cell.dot) && !has_value(key)
    };
    let mut entity = stored.clone();
    // A tombstone that the client has read stays, because the edit must rank above it.
    entity.retain(|key, cell| !is_forgotten(key, cell) || edit.version.covers(cell.dot));
    let (mut cells, outcome) = decide(MergeContext {
        entity: &entity,
        ..context
    });
    for FieldCell { field, cell } in cells.cells_mut() {
        if cell.bytes().is_some() && !has_value(field) {
            cell.seen.merge(&forgotten.context(field));
        }
    }
    (cells, outcome)
}

/// The tombstones in the fields of a contact that this node or another may have collected.
#[derive(Debug)]
pub struct ForgottenTombstones<'a> {
    contact: &'a Entity,
    writes: CausalContext,
}

impl<'a> ForgottenTombstones<'a> {
    /// Takes the `forgotten` writes of the contact's partition.
    #[must_use]
    pub fn new(contact: &'a Entity, forgotten: &VersionVector) -> Self {
        let writers: VersionVector = contact
            .cells()
            .flat_map(|(_, cell)| cell.named_dots())
            .map(|dot| (dot.replica, dot.seq))
            .collect();
        // A leaf with a scope never gets the writes of other scopes, and could not collect a cell
        // that names them. Each deletion of a field also writes a value, so the contact names its
        // writer.
        let is_hidden = |replica| {
            replica == LeafScope::MARK
                || (LeafId::is_scoped(replica) && writers.get(replica) == Seq::ZERO)
        };
        let dots = forgotten
            .iter()
            .filter(|(replica, _)| !is_hidden(*replica))
            .map(|(replica, seq)| Dot::new(replica, seq))
            .collect();
        Self {
            contact,
            writes: dots,
        }
    }

    /// Returns the causal context that replaces those of `field`. It would replace an old value
    /// too, so the field must have none.
    #[must_use]
    pub fn context(&self, field: &FieldKey) -> CausalContext {
        let mut seen = self.writes.clone();
        for tombstone in self.contact.cells_of(field) {
            if self.writes.covers(tombstone.dot) {
                seen.merge(&tombstone.seen);
            }
        }
        seen
    }
}
