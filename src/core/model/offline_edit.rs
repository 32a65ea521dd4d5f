//! Offline edits: decides how a node applies them to the data that it holds.
//!
//! The client gives every edit an id. A created contact gets a key that follows from this id, and a
//! count gets an idempotency key from it. Every other edit leaves an `edit_marker`, by which nodes
//! recognize it when it comes again. If it comes to a node that lacks the marker, it is applied a
//! second time: see `duplicates`.
//!
//! The mark of the edit is also in the times of the cells that it writes. So a node recognizes the
//! edit in a cell that another node wrote for it.

mod duplicates;
mod edit_marker;
mod retries;

use core::fmt;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, Observation, OfflineWrite, OrMapView,
    OrMapWrite, Rank, Timestamp, Value as CellValue, VersionVector,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{
    CountKey, DELETION_PREFIX, EntityId, EntityVersion, Frontier, Mutation, map::MapConflicts,
};
pub(crate) use duplicates::Duplicates;
pub use duplicates::{cancel_duplicates, has_stale_duplicates, without_duplicates};
pub use edit_marker::{has_edit_marker, writes_of};
pub use retries::{MAX_EDIT_MARKER_BYTES, apply_once};

/// The longest time that a request is assumed to be on its way. If `not_after` is still earlier,
/// the client was wrong about the clocks of the nodes.
const MAX_DELAY_MS: i64 = 5 * 60 * 1_000;

/// The operation of an edit. Each collection has its own.
pub trait OfflineOperation: fmt::Debug + Send + Sync {
    /// Decides the result of `edit`, and returns the cells of its write.
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome);

    /// Returns what the operation adds to a counter, if it is a count.
    fn count(&self) -> Option<i128> {
        None
    }

    /// Returns true if the operation says that its client did not have the entity.
    fn assumes_absence(&self) -> bool {
        false
    }

    /// Returns the earlier writes whose values `cell` has taken over, and names by their dots.
    fn carried_writes(&self, _key: &FieldKey, _cell: &Cell) -> Vec<Dot> {
        Vec::new()
    }

    /// Prepares an operation that creates the entity `id`. `region` is as in [`MergeContext`].
    fn prepare_creation(
        self: Arc<Self>,
        _id: &EntityId,
        _region: Option<&str>,
    ) -> Option<PreparedOperation> {
        None
    }
}

/// A creation, as far as it is known before its write has a dot and a time.
#[derive(Debug)]
pub struct PreparedOperation {
    /// Has the same effect as the original on any entity, and is faster on an empty one.
    pub operation: Arc<dyn OfflineOperation>,
    /// The index rows of an empty entity after the operation, if they are known.
    pub index_rows: Option<BTreeSet<Bytes>>,
}

/// An edit that a client made offline.
#[derive(Clone, Debug)]
pub struct OfflineEdit {
    /// The id that the client gave it.
    pub id: Uuid,
    /// The entity that it changes.
    pub target: EntityId,
    /// The time of the edit by the client's clock (milliseconds since 1970-01-01T00:00:00Z).
    pub at_ms: i64,
    /// The version of the entity that the client had read. Empty if it had read nothing of it.
    pub version: EntityVersion,
    /// False if the client may have invented the version. The edit then cancels only the writes
    /// that its replica has.
    pub is_version_trusted: bool,
    /// The client's own estimate of the time of the edit by the clocks of the nodes.
    pub not_after_ms: Option<i64>,
    /// An earlier edit of the entity that the node must have.
    pub follows: Option<Uuid>,
    /// The client's edits before this one count as seen only if the version has them.
    pub own_since: Option<Uuid>,
    operation: Arc<dyn OfflineOperation>,
}

/// A later edit that the client had not seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WinningEdit {
    /// The field, as in a patch.
    pub field: String,
    /// In a map: the names that lead from the field to a nested value.
    pub members: Vec<String>,
    /// The current value; null if the field was deleted.
    pub value: Value,
    /// The time of the later edit (RFC 3339). A removal in a map has none.
    pub at: Option<String>,
    /// The replica that made it.
    pub by: Option<String>,
}

/// The result of an edit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EditOutcome {
    /// The edit is written. These later edits stay visible, and the values of this edit are listed
    /// as conflicts.
    Applied(Vec<WinningEdit>),
    /// Like [`Self::Applied`], but somebody else has deleted the map, which stays absent.
    Hidden(Vec<WinningEdit>),
    /// No value is written: the edit was applied before, or the entity already has these values.
    AlreadyThere,
    /// The value is not written: a register, which keeps no conflicts, has a later one.
    Lost(WinningEdit),
    /// Nothing is written: the entity no longer exists.
    Gone,
    /// Nothing is written: the edit is so old that no node could recognize it if it was applied
    /// before.
    TooOld,
    /// Nothing is written: the edit is not possible.
    Rejected(String),
    /// Nothing is written: this replica lacks the edit that this one follows.
    Behind,
}

impl EditOutcome {
    /// The result of a removal whose client does not say what it had read.
    #[must_use]
    pub fn without_version() -> Self {
        Self::Rejected("version is missing: a removal needs the version that was read".to_owned())
    }

    /// Returns the later edits that won against this one.
    #[must_use]
    pub fn later(&self) -> &[WinningEdit] {
        match self {
            Self::Applied(later) | Self::Hidden(later) => later,
            Self::Lost(later) => core::slice::from_ref(later),
            Self::AlreadyThere | Self::Gone | Self::TooOld | Self::Rejected(_) | Self::Behind => {
                &[]
            }
        }
    }
}

/// The state of the replica that applies an edit.
#[derive(Clone, Copy, Debug)]
pub struct MergeContext<'a> {
    /// The entity as the replica holds it.
    pub entity: &'a Entity,
    /// The GC frontier of the partition.
    pub frontier: &'a Frontier,
    /// The version vector of the partition.
    pub vector: &'a VersionVector,
    /// The write that applies the edit.
    pub dot: Dot,
    /// The time of that write.
    pub time: Timestamp,
    /// The writes to the entity that earlier edits of the same client made.
    pub own: &'a BTreeSet<Dot>,
    /// An upper limit of the ranks that may have been garbage-collected from the entity.
    pub forgotten: Rank,
    /// The time of the edit by the clock of this replica: see [`OfflineEdit::adjusted_time`].
    pub edit_time: Timestamp,
    /// The setting `default_region` of the node that received the edit, such as `FR`.
    pub region: Option<&'a str>,
    /// The fields of a map that the edit must keep: see [`OrMapWrite::protect`].
    pub protected: Option<&'a [String]>,
}

impl OfflineEdit {
    /// Returns the edit of a client that has read nothing of `target`.
    #[must_use]
    pub fn without_version(
        id: Uuid,
        target: EntityId,
        at_ms: i64,
        operation: Arc<dyn OfflineOperation>,
    ) -> Self {
        Self {
            id,
            target,
            at_ms,
            version: EntityVersion::default(),
            is_version_trusted: true,
            not_after_ms: None,
            follows: None,
            own_since: None,
            operation,
        }
    }

    /// Returns the time of the edit by this node's clock, which shows `now_ms`. The client's clock
    /// is `ahead_ms` ahead of it. The result is never later than `now_ms`.
    #[must_use]
    pub fn adjusted_time(&self, ahead_ms: i64, now_ms: u64) -> Timestamp {
        let at_ms = self.at_ms.saturating_sub(ahead_ms);
        // A slow request looks like a clock that is behind, and makes its edits later.
        let plausible = at_ms.saturating_sub(MAX_DELAY_MS)..at_ms;
        let limit_ms = self.not_after_ms.filter(|ms| plausible.contains(ms));
        let at_ms = u64::try_from(limit_ms.unwrap_or(at_ms)).unwrap_or(0);
        Timestamp::from_unix_ms(at_ms.min(now_ms))
    }

    /// Returns the idempotency key and the amount of a count. A count leaves no marker in its
    /// counter, so the caller of [`Self::apply`] must recognize a repeated one.
    #[must_use]
    pub fn count(&self) -> Option<(CountKey, i128)> {
        let by = self.operation.count()?;
        let hash = blake3::derive_key("grapevine 2025 offline count", self.id.as_bytes());
        Some((*hash.first_chunk()?, by))
    }

    /// Prepares the edit if it is a creation. Returns [`PreparedOperation::index_rows`].
    pub fn prepare_creation(&mut self, region: Option<&str>) -> Option<BTreeSet<Bytes>> {
        let prepared = Arc::clone(&self.operation).prepare_creation(&self.target, region)?;
        self.operation = prepared.operation;
        prepared.index_rows
    }

    /// Applies the edit. Returns the cells of the write, and the result.
    #[must_use]
    pub fn apply(&self, context: MergeContext<'_>) -> (Mutation, EditOutcome) {
        let entity = context.entity;
        let is_unknown = |id| writes_of(id, entity).is_empty();
        if self.follows.is_some_and(is_unknown) && is_unknown(self.id) {
            return (Mutation::default(), EditOutcome::Behind);
        }
        let own = &self.own_writes(entity, context.own);
        let context = MergeContext { own, ..context };
        let is_other =
            || own.is_empty() && !self.version.observation.is_of(entity) && is_unknown(self.id);
        if self.target.collection().rules().is_removed_whole && is_other() {
            // The entity that the client had read was removed and forgotten. Another one now has
            // its key.
            return (Mutation::default(), EditOutcome::Gone);
        }
        // A causal context needs all cells. The other collections use the observation instead.
        let seen = if self.target.collection().rules().is_removed_whole {
            self.seen(entity, own)
        } else {
            CausalContext::default()
        };
        let offline = OfflineWrite {
            entity: context.entity,
            seen: &seen,
            frontier: context.forgotten,
            edit_time: context.edit_time,
            latest: context.time,
            mark: self.mark(),
        };
        self.operation.decide(self, &offline, context)
    }

    /// Returns what the client had seen of `entity` when it made the edit. `own` has the writes of
    /// its earlier edits.
    fn seen(&self, entity: &Entity, own: &BTreeSet<Dot>) -> CausalContext {
        let mut seen = self.version.seen(entity);
        if own.is_empty() {
            return seen;
        }
        // A context that covers a write also covers the earlier writes of its replica, and those
        // may be somebody else's. Such a write may live on in a later cell.
        let is_foreign = |dot: &Dot| !seen.covers(*dot) && !own.contains(dot);
        let carried = entity
            .cells()
            .filter(|(_, cell)| is_foreign(&cell.dot))
            .flat_map(|(key, cell)| self.operation.carried_writes(key, cell));
        let mut first_unseen = BTreeMap::new();
        for dot in unseen(entity, &seen).chain(carried).filter(is_foreign) {
            let first = first_unseen.entry(dot.replica).or_insert(dot);
            *first = dot.min(*first);
        }
        for dot in own {
            if first_unseen
                .get(&dot.replica)
                .is_none_or(|first| dot < first)
            {
                seen.insert(*dot);
            }
        }
        seen
    }

    /// Returns the version that the client has read once it knows the result. `own` is as in
    /// [`MergeContext`], with the write that applied this edit.
    #[must_use]
    pub fn version_after(
        &self,
        after: &Entity,
        own: &BTreeSet<Dot>,
        vector: &VersionVector,
        outcome: &EditOutcome,
    ) -> EntityVersion {
        let own = &self.own_writes(after, own);
        let hidden = self.version.hidden.clone();
        if self.target.collection().rules().is_removed_whole {
            let seen = self.seen(after, own);
            let has_seen_all = unseen(after, &seen).next().is_none();
            return if has_seen_all {
                EntityVersion::from_entity(after).with_hidden(hidden)
            } else {
                self.version.clone()
            };
        }
        let mut observation = self.observation(own);
        let register = after.field(&FieldKey::Register("value".to_owned()));
        if matches!(outcome, EditOutcome::Lost(_)) && after.is_visible() {
            // The result tells the client which value the register has.
            observation.extend(register.map(|field| field.winner().dot));
        }
        // A deleted key has an empty version, but the client's next put must win over its delete.
        let is_deleted = register.is_some() && !after.is_visible();
        if !is_deleted && self.version.lacking(vector) == 0 && observation.covers_all(after) {
            return EntityVersion::from_entity(after).with_hidden(hidden);
        }
        observation.truncate();
        EntityVersion {
            observation,
            hidden,
        }
    }

    /// Returns what the client had read, and the writes of its `own` earlier edits.
    pub(super) fn observation(&self, own: &BTreeSet<Dot>) -> Observation {
        let mut observation = self.version.observation.clone();
        observation.extend(own.iter().copied());
        observation
    }

    /// Lets `change` make this edit of a key-value or a map. Returns the cells, and its result.
    pub(super) fn write<T>(
        &self,
        map: &OrMapView<'_>,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
        change: impl FnOnce(&mut OrMapWrite<'_>) -> T,
    ) -> (Vec<FieldCell>, T) {
        let mut observation = self.observation(context.own);
        let is_behind = self.is_version_trusted && self.version.lacking(context.vector) > 0;
        let write = map.write(context.dot, context.time, context.time.unix_ms());
        if !self.is_version_trusted {
            write.limit_generation(&mut observation);
        }
        let hidden = self.hidden_values(context, || {
            MapConflicts::from_view(map, context.time.unix_ms()).hidden_values()
        });
        let mut write = write.offline(&observation, *offline, is_behind);
        write.keep(&hidden);
        if let Some(fields) = context.protected {
            write.protect(fields);
        }
        let result = change(&mut write);
        (write.finish(), result)
    }

    /// Returns the mark for the times of the cells that the edit writes.
    fn mark(&self) -> u16 {
        let hash = blake3::hash(self.id.as_bytes());
        u16::from_be_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])
    }
}

/// Returns the dots of the cells that users have written and that `seen` does not cover.
fn unseen(entity: &Entity, seen: &CausalContext) -> impl Iterator<Item = Dot> {
    let cancellations = duplicates::cancellations(entity);
    entity
        .cells()
        .filter(|(_, cell)| !cell.is_marker() && !seen.covers(cell.dot))
        .map(|(_, cell)| cell.dot)
        .filter(move |dot| !cancellations.contains(dot))
}

/// Writes all fields of a hidden entity again, in addition to the `cells` of an edit that brings it
/// back. This replica knows of the deletion, so others may have garbage-collected the hidden
/// fields. The entity must look the same on every node, whether the node still has them or not.
pub fn restore_hidden(entity: &Entity, cells: &mut Vec<FieldCell>, dot: Dot) {
    for (key, field) in entity.fields() {
        if key.attribute().is_none() || field.cells().all(|cell| cell.value == CellValue::Tombstone)
        {
            continue;
        }
        // The deletion had seen these cells.
        let seen = field.seen();
        if let Some(written) = cells.iter_mut().find(|cell| cell.field == *key) {
            written.cell.seen.merge(&seen);
            continue;
        }
        let winner = field.winner();
        let value = winner.value.clone();
        cells.push(FieldCell::new(key.clone(), winner.rank, dot, seen, value));
    }
}

/// Deletes a visible entity as the write `dot`, and returns the cells and the result. If there are
/// edits that the client had not seen, the entity stays visible.
pub fn remove(
    offline: &OfflineWrite<'_>,
    dot: Dot,
    later: &dyn Fn(&str, &Cell) -> WinningEdit,
) -> (Vec<FieldCell>, EditOutcome) {
    let Some(removal) = offline.remove(dot) else {
        return (Vec::new(), EditOutcome::without_version());
    };
    let mut after = offline.entity.clone();
    after.merge_cell(removal.clone());
    if !after.is_visible() {
        return (vec![removal], EditOutcome::Applied(Vec::new()));
    }
    let removed = after.removed();
    let unseen = after.cells().filter_map(|(key, cell)| {
        let name = key.attribute()?;
        (!removed.covers(cell.dot) && !name.starts_with(DELETION_PREFIX)).then_some((name, cell))
    });
    let newest = unseen.max_by_key(|(_, cell)| (cell.rank, cell.dot));
    let later = newest.map(|(name, cell)| later(name, cell));
    (
        vec![removal],
        EditOutcome::Applied(later.into_iter().collect()),
    )
}
