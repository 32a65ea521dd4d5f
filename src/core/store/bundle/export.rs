//! Writes a bundle from a store, partition by partition.
//!
//! All pages of a partition are read from one snapshot, so that the partition is complete. The next
//! partition may come from a later snapshot, so that no snapshot is kept for long. Only a backup
//! reads everything from one snapshot.

use std::sync::Arc;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Cursor, Cut, PartitionId, PartitionSet};
use grapevine_secret::{KeyPair, PublicKey, SecretKeys};

use super::{
    format::{BundleError, BundleHeader, BundleWriter, PartitionHead, Section},
    seal::{Sealer, Summary},
};
use crate::{DeltaBudget, Snapshot, Store, StoreError, require_intact};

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
            Self::Live(store) => store.snapshot(),
            Self::Snapshot(snapshot) => Arc::clone(snapshot),
        }
    }
}

struct OpenPartition {
    id: PartitionId,
    snapshot: Arc<Snapshot>,
    base: VersionVector,
    cursor: Option<Cursor>,
}

impl Export {
    /// Exports the writes of `store` that `since` does not cover.
    pub fn new(store: Store, header: BundleHeader, since: Cut) -> Result<Self, BundleError> {
        Self::from_source(ExportSource::Live(store), header, since)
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
        // A leaf with system data that this hub lacks needs the whole partition, to reset its own.
        if let ExportSource::Live(store) = &self.source
            && store.identity().leaf.is_none()
        {
            let snapshot = store.snapshot();
            for id in PartitionSet::SYSTEM.iter() {
                if !(snapshot.state().partition(id).vector).includes(self.since.vector(id)) {
                    self.since.set(id, VersionVector::default());
                }
            }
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
            PartitionHead::new(state, id.partition(), self.since.vector(id.partition())).is_some()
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
        let head = PartitionHead::new(snapshot.state(), id, self.since.vector(id));
        if let Some(head) = head {
            self.open = Some(OpenPartition {
                id,
                snapshot,
                base: head.base.clone(),
                cursor: None,
            });
            self.summary.partitions += 1;
            self.writer.section(&Section::Partition(head))?;
            for id in damaged.keys() {
                self.writer.section(&Section::Omitted(id.clone()))?;
            }
        }
        Ok(())
    }

    fn page(&mut self, mut open: OpenPartition) -> Result<(), BundleError> {
        let page = open
            .snapshot
            .delta(open.id, &open.base, open.cursor, PAGE)?;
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
