//! Writes a bundle from a store, partition by partition.
//!
//! All pages of a partition are read from one snapshot, so that the partition is complete. The next
//! partition may come from a later snapshot, so that no snapshot is kept for long. Only a backup
//! reads everything from one snapshot.

use std::sync::Arc;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{
    Cursor, Cut, EntityId, LeafScope, PartitionId, PartitionSet, PartitionState, ScopeFilter,
};
use grapevine_secret::{KeyPair, PublicKey, SecretKeys};

use super::{
    format::{BundleError, BundleHeader, BundleWriter, PartitionHead, Section},
    scope_rules,
    seal::{Sealer, Summary},
};
use crate::{DeltaBudget, Snapshot, State, Store, StoreError, read_scoped_delta, require_intact};

/// The limits of one page.
const PAGE: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 1024 * 1024,
};

/// The size of a piece, in bytes. The section that reaches it is the last of the piece.
const PIECE_BYTES: usize = 64 * 1024;

/// A bundle that is written piece by piece. Making a piece blocks the thread. Between two pieces,
/// the export holds a snapshot, which pins its data, but no thread.
pub struct Export {
    source: ExportSource,
    since: Cut,
    writer: BundleWriter<Vec<u8>>,
    sealer: Option<Box<Sealer>>,
    remaining: Box<dyn Iterator<Item = PartitionId> + Send>,
    /// The partition that is being written.
    open: Option<OpenPartition>,
    /// The numbers of written partitions and entities, and the partitions of the header.
    summary: Summary,
    ended: bool,
    /// True if damaged entities are left out. Otherwise they make the export fail.
    skips_damaged: bool,
    /// The scope of the leaf that the bundle is for.
    scope: Option<Arc<LeafScope>>,
    /// The partitions that the reader resets, if it has writes that this node lacks.
    may_reset: PartitionSet,
}

/// The data for a bundle.
enum ExportSource {
    /// Each partition in the state in which it is when it is written.
    Live(Store),
    /// Everything from one moment.
    Snapshot(Arc<Snapshot>),
}

impl ExportSource {
    fn snapshot(&self) -> Arc<Snapshot> {
        match self {
            Self::Live(store) => {
                let snapshot = store.snapshot();
                store.reused_dots().note_read(&snapshot, PartitionSet::ALL);
                snapshot
            }
            Self::Snapshot(snapshot) => Arc::clone(snapshot),
        }
    }
}

struct OpenPartition {
    id: PartitionId,
    snapshot: Arc<Snapshot>,
    /// The state that the reader sees.
    state: Arc<PartitionState>,
    base: VersionVector,
    cursor: Option<Cursor>,
}

impl Export {
    /// Exports the writes of `store` that `since` does not cover.
    pub fn new(store: Store, header: BundleHeader, since: Cut) -> Result<Self, BundleError> {
        let Some(scope) = store.own_scope() else {
            return Self::from_source(ExportSource::Live(store), header, since);
        };
        // No hub stores the scope mark, or takes other partitions from a scoped leaf.
        let mut since = since;
        for id in PartitionId::user_partitions() {
            let known = since.vector(id).with([(LeafScope::MARK, scope.version())]);
            since.set(id, known);
        }
        let partitions = PartitionSet::USER.union(PartitionId::member_list().into());
        Ok(Self {
            remaining: Box::new(partitions.iter()),
            ..Self::from_source(ExportSource::Live(store), header, since)?
        })
    }

    /// Exports only the `scope` of a leaf, if it has one. Call it before the first piece.
    #[must_use]
    pub fn within(mut self, scope: Option<Arc<LeafScope>>) -> Self {
        if scope.is_some() {
            self.may_reset = PartitionSet::ALL;
            self.remaining = Box::new(ScopeFilter::partitions().iter());
        }
        Self { scope, ..self }
    }

    /// Returns a partition as the reader sees it, and its head unless the reader has all of it.
    fn head(&self, state: &State, id: PartitionId) -> (Arc<PartitionState>, Option<PartitionHead>) {
        let known = self.since.vector(id);
        let ours = match self.scope_in(id) {
            Some(scope) => scope_rules::project(state, id, scope),
            None => Arc::clone(state.partition(id)),
        };
        // A leaf with writes that it cannot give to this hub needs the whole partition, to reset
        // its own.
        let with_base = |base| PartitionHead::with_base(id, &ours, base, state.clock());
        let head = if self.may_reset.contains(id) && !ours.vector.includes(known) {
            Some(with_base(VersionVector::default()))
        } else {
            // A scoped leaf learns only from the GC frontier what it may collect.
            let has_frontier = self.scope.is_some() && !ours.frontier.is_empty();
            PartitionHead::from_partition(id, &ours, known, state.clock())
                .or_else(|| has_frontier.then(|| with_base(ours.vector.clone())))
        };
        (ours, head)
    }

    fn is_in_scope(&self, id: &EntityId) -> bool {
        self.scope
            .as_ref()
            .is_none_or(|scope| scope.may_receive(id))
    }

    fn scope_in(&self, id: PartitionId) -> Option<&Arc<LeafScope>> {
        self.scope
            .as_ref()
            .filter(|_| id != PartitionId::member_list())
    }

    /// Exports everything in `snapshot`. A store can be made from this bundle
    /// ([`restore`](super::restore())).
    pub fn backup(snapshot: Arc<Snapshot>, header: BundleHeader) -> Result<Self, BundleError> {
        Self::from_source(ExportSource::Snapshot(snapshot), header, Cut::default())
    }

    /// Seals the file with `keys`, if there are any. Call it before the first piece.
    pub fn sealed_with(mut self, keys: Option<&SecretKeys>) -> Result<Self, BundleError> {
        self.sealer = keys.map(Sealer::new).transpose()?.map(Box::new);
        Ok(self)
    }

    /// Signs the file, and encrypts it and `attachment` for `recipient`. Call it before the first
    /// piece.
    pub fn signed(
        mut self,
        sender: &KeyPair,
        recipient: &PublicKey,
        attachment: &[u8],
    ) -> Result<Self, BundleError> {
        if let ExportSource::Live(store) = &self.source
            && store.identity().leaf.is_none()
        {
            self.may_reset = self.may_reset.union(PartitionSet::SYSTEM);
        }
        self.sealer = Some(Box::new(Sealer::signed(sender, recipient, attachment)?));
        Ok(self)
    }

    /// Leaves damaged entities out, and names them in the file. Call it before the first piece.
    #[must_use]
    pub const fn skip_damaged(mut self, skips_damaged: bool) -> Self {
        self.skips_damaged = skips_damaged;
        self
    }

    /// Fails if the bundle needs damaged entities. It names those of all partitions, so the first
    /// piece fails already.
    fn require_intact(&self, snapshot: &Snapshot) -> Result<(), StoreError> {
        let state = snapshot.state();
        require_intact(snapshot, |id| {
            self.is_in_scope(id) && self.head(state, id.partition()).1.is_some()
        })
    }

    fn seal(&mut self, piece: Vec<u8>) -> Result<Vec<u8>, BundleError> {
        let Some(sealer) = &mut self.sealer else {
            return Ok(piece);
        };
        let mut bytes = sealer.seal(&piece)?;
        if let Some(sealer) = self.sealer.take_if(|_| self.ended) {
            bytes.extend(sealer.finish(&self.summary)?);
        }
        Ok(bytes)
    }

    fn from_source(
        source: ExportSource,
        header: BundleHeader,
        since: Cut,
    ) -> Result<Self, BundleError> {
        let state = source.snapshot().state().clone();
        // A bundle includes partial partitions. A backup omits them, because a restore would treat
        // them as complete.
        let partitions = match source {
            ExportSource::Live(_) => state.present(),
            ExportSource::Snapshot(_) => state.whole(),
        };
        let header = BundleHeader {
            is_full: since == Cut::default() && partitions == state.whole(),
            partitions,
            ..header
        };
        Ok(Self {
            source,
            since,
            writer: BundleWriter::begin(Vec::new(), header)?,
            sealer: None,
            remaining: Box::new(partitions.iter()),
            open: None,
            summary: Summary {
                partitions: 0,
                entities: 0,
                listed: partitions,
            },
            ended: false,
            skips_damaged: false,
            scope: None,
            may_reset: PartitionSet::EMPTY,
        })
    }

    /// Writes the next section.
    fn step(&mut self) -> Result<(), BundleError> {
        if let Some(open) = self.open.take() {
            return self.page(open);
        }
        let Some(id) = self.remaining.next() else {
            self.writer.section(&Section::End {
                partitions: self.summary.partitions,
                entities: self.summary.entities,
            })?;
            self.ended = true;
            return self.writer.finish();
        };
        let mut snapshot = self.source.snapshot();
        if self.skips_damaged {
            snapshot = Arc::new(snapshot.without_damaged());
        }
        self.require_intact(&snapshot)?;
        let damaged = Arc::clone(&snapshot.state().partition(id).damaged);
        // If the node has released the partition meanwhile, the export fails. The header lists the
        // partition, so a reader would take it for empty.
        snapshot.require_present(id)?;
        let (state, head) = self.head(snapshot.state(), id);
        if let Some(head) = head {
            self.open = Some(OpenPartition {
                id,
                snapshot,
                state,
                base: head.base.clone(),
                cursor: None,
            });
            self.summary.partitions += 1;
            self.writer.section(&Section::Partition(head))?;
            for id in damaged
                .keys()
                .filter(|id| self.is_in_scope(id))
                .collect::<Vec<_>>()
            {
                self.writer.section(&Section::Omitted(id.clone()))?;
            }
        }
        Ok(())
    }

    fn page(&mut self, mut open: OpenPartition) -> Result<(), BundleError> {
        let (rows, partition) = (&*open.snapshot, (open.id, &*open.state));
        let page = match self.scope_in(open.id) {
            Some(scope) => {
                read_scoped_delta(rows, partition, &open.base, open.cursor, PAGE, scope)?
            }
            None => rows.delta(open.id, &open.base, open.cursor, PAGE)?,
        };
        if !page.entities.is_empty() {
            self.summary.entities += page.entities.len() as u64;
            self.writer.section(&Section::Page(page.entities))?;
        }
        open.cursor = page.next;
        self.open = open.cursor.is_some().then_some(open);
        Ok(())
    }
}

impl Iterator for Export {
    type Item = Result<Vec<u8>, BundleError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.ended && self.writer.out().len() < PIECE_BYTES {
            if let Err(error) = self.step() {
                self.ended = true;
                self.writer.out().clear();
                return Some(Err(error));
            }
        }
        let piece = std::mem::take(self.writer.out());
        (!piece.is_empty()).then(|| self.seal(piece))
    }
}
