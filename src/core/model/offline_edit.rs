//! Offline edits: decides how a node applies them to the data that it holds.
//!
//! An edit merges in one of two ways:
//!
//! | | `lww_map` | `observed_remove` |
//! |---|---|---|
//! | is for | contacts | all other collections |
//! | reads the client's version as | a causal context | an observation |
//! | after a removal, an unseen edit | brings back the whole contact | keeps only its own values |
//!
//! The client gives every edit an id. A created contact gets a key that follows from this id, and a
//! count gets an idempotency key from it. Every other edit leaves an `edit_marker`, by which nodes
//! recognize it when it comes again. If it comes to a node that lacks the marker, it is applied a
//! second time: see `duplicates`.
//!
//! The mark of the edit is also in the times of the cells that it writes. So a node recognizes the
//! edit in a cell that another node wrote for it.
//!
//! An edit keeps its time, however late it arrives. If that time is before the horizon, the edit
//! can meet deletions that only some nodes still have: see `late_edits`.

mod duplicates;
mod edit_marker;
mod late_edits;
mod lww_map;
mod observed_remove;
mod retries;

use core::fmt;
use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldKey, OfflineWrite, Rank, Timestamp, VersionVector,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{
    CountKey, EntityId, EntityVersion, Frontier, Mutation, collections::collection::Merging,
};
pub(crate) use duplicates::Duplicates;
pub use duplicates::{cancel_duplicates, has_stale_duplicates, without_duplicates};
pub use edit_marker::{has_edit_marker, writes_of};
pub use late_edits::{ForgottenTombstones, register_clearing};
pub use lww_map::{remove, restore_hidden};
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

    /// Returns the operation for [`OfflineEdit::for_guard`], if this one changes only roles.
    fn for_guard(&self) -> Option<Arc<dyn OfflineOperation>> {
        None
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
    /// The time of the first request that has carried the edit, by the same clock.
    pub first_sent_ms: Option<i64>,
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
    /// True if an earlier edit of the client may be on another node, and does not come here.
    pub supersedes: bool,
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
    /// Nothing is written: the edit was first sent so long ago that no node could recognize it if
    /// it was applied then.
    TooOld,
    /// Nothing is written: the edit is not possible.
    Rejected(String),
    /// Nothing is written: this replica lacks the edit that this one follows, or the member of a
    /// set that it removes.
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
    /// The writes that any node may have garbage-collected: see [`Horizon::forgotten`].
    ///
    /// [`Horizon::forgotten`]: crate::Horizon::forgotten
    pub forgotten: &'a Frontier,
    /// The time of the edit by the clock of this replica: see [`OfflineEdit::adjusted_time`].
    pub edit_time: Timestamp,
    /// The setting `default_region` of the node that received the edit, such as `FR`.
    pub region: Option<&'a str>,
    /// The fields of a map that the edit must keep: see
    /// [`OrMapWrite::protect`](grapevine_crdt::raw::OrMapWrite::protect).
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
            first_sent_ms: None,
            version: EntityVersion::default(),
            is_version_trusted: true,
            not_after_ms: None,
            follows: None,
            own_since: None,
            supersedes: false,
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

    /// Like [`Self::adjusted_time`], for the first request that has carried the edit. No node can
    /// have applied the edit earlier, so its age counts from this time.
    #[must_use]
    pub fn first_sent_time(&self, ahead_ms: i64, now_ms: u64) -> Timestamp {
        let Some(sent_ms) = self.first_sent_ms else {
            return self.adjusted_time(ahead_ms, now_ms);
        };
        let sent_ms = u64::try_from(sent_ms.saturating_sub(ahead_ms)).unwrap_or(0);
        Timestamp::from_unix_ms(sent_ms.min(now_ms))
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

    /// Returns what an edit that changes only roles means for the guard of a folder. A revocation
    /// creates no guard. A new role also replaces the conflicts that its client had, because one of
    /// them may be a revocation, which would go on winning.
    #[must_use]
    pub fn for_guard(&self) -> Option<Self> {
        Some(Self {
            operation: self.operation.for_guard()?,
            version: EntityVersion::from_observation(self.version.observation.clone()),
            ..self.clone()
        })
    }

    /// Returns true if a replica with `entity` and `vector` lacks writes that the client had read.
    /// The entity can have writes before the vector does.
    #[must_use]
    pub fn lacks_read_writes(&self, entity: &Entity, vector: &VersionVector) -> bool {
        self.version.lacking(vector) > 0 && {
            let last_dots = entity.last_dots();
            let mut stored = vector.clone();
            stored.join(&last_dots.iter().map(|dot| (dot.replica, dot.seq)).collect());
            self.version.lacking(&stored) > 0
        }
    }

    /// Returns the edit for a record that its client may only create, and in which it so may cancel
    /// nothing.
    #[must_use]
    pub fn for_immutable(&self) -> Option<Self> {
        self.supersedes.then(|| Self {
            supersedes: false,
            ..self.clone()
        })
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
        match self.target.collection().rules().merging {
            Merging::LwwMap => lww_map::apply(self, context),
            Merging::ObservedRemove => observed_remove::apply(self, context),
        }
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
        match self.target.collection().rules().merging {
            Merging::LwwMap => lww_map::version_after(self, after, own),
            Merging::ObservedRemove => {
                observed_remove::version_after(self, after, own, vector, outcome)
            }
        }
    }

    /// Runs the operation, as a write with the causal context `seen`.
    fn decide(&self, seen: &CausalContext, context: MergeContext<'_>) -> (Mutation, EditOutcome) {
        let offline = OfflineWrite {
            entity: context.entity,
            seen,
            observed: Rank::default(),
            edit_time: context.edit_time,
            latest: context.time,
            mark: self.mark(),
        };
        self.operation.decide(self, &offline, context)
    }

    /// Returns the mark for the times of the cells that the edit writes.
    fn mark(&self) -> u16 {
        let hash = blake3::hash(self.id.as_bytes());
        u16::from_be_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])
    }
}
