//! Imports a bundle. The file is read twice: first to check all of it, and then to apply it.

use std::{
    collections::{BTreeSet, VecDeque},
    io::{Read, Seek},
};

use grapevine_crdt::{Timestamp, VersionVector};
use grapevine_model::{Claim, EntityCells, Op, Outcome, PartitionId};
use tokio::{runtime::Handle, sync::oneshot};
use uuid::Uuid;

use super::{
    format::{BundleError, BundleHeader, BundleReader, Section},
    head::PartitionHead,
};
use crate::{Store, StoreError};

/// How far the clock of a bundle may be ahead of this node's clock. The limit is the same as for
/// peers.
const MAX_CLOCK_AHEAD_MS: u64 = 10 * 60 * 1_000;
/// How many steps may wait for the store at once.
const MAX_PENDING_OPS: usize = 8;
/// Maximum number of replicas in a version vector. The limit is the same as for peers.
const MAX_VECTOR_ENTRIES: usize = 65_536;

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportStats {
    /// The name of the node that wrote the bundle.
    pub from: String,
    /// The number of partitions in the bundle.
    pub partitions: u64,
    /// The number of entities in the bundle.
    pub entities: u64,
    /// The number of steps that changed something. 0 if this node already had everything.
    pub changes: u64,
}

/// Imports bundles into a store.
#[derive(Clone, Debug)]
pub struct Importer {
    /// The store.
    pub store: Store,
    /// The cluster of this node.
    pub cluster: String,
    /// The current time, in milliseconds since 1970-01-01T00:00:00Z.
    pub now_unix_ms: u64,
    /// Reads which stores were evicted and have not rejoined.
    pub evicted: fn(&Store) -> Result<BTreeSet<Uuid>, StoreError>,
}

/// A part of a bundle, as `walk` reports it.
enum Piece {
    Partition(PartitionHead),
    Page(Vec<EntityCells>),
    /// The end of a partition, after its last page.
    Done(PartitionHead),
}

/// Checks that `input` is a complete bundle, and returns what it contains.
pub fn verify(input: impl Read) -> Result<ImportStats, BundleError> {
    let (_, imported) = walk(input, &mut |_, _| Ok(()))?;
    Ok(imported)
}

/// Checks that `input` is a complete bundle of everything, such as a backup. Returns its header and
/// what it contains.
pub(crate) fn verify_backup(input: impl Read) -> Result<(BundleHeader, ImportStats), BundleError> {
    walk(input, &mut |_, piece| match piece {
        Piece::Partition(head) if !head.base.is_empty() => Err(BundleError::Partial),
        Piece::Partition(_) | Piece::Page(_) | Piece::Done(_) => Ok(()),
    })
}

impl Importer {
    /// Imports the bundle `input`, or refuses it before anything is applied. Blocks, so call it on
    /// a thread of a runtime where that is allowed.
    pub fn import(&self, mut input: impl Read + Seek) -> Result<ImportStats, BundleError> {
        let mut missing: u64 = 0;
        let (header, mut imported) = walk(&mut input, &mut |header, piece| {
            if let Piece::Partition(head) = piece {
                missing = missing.saturating_add(self.check(header.store, &head)?);
            }
            Ok(())
        })?;
        if header.cluster != self.cluster {
            return Err(BundleError::Foreign {
                theirs: header.cluster,
                ours: self.cluster.clone(),
            });
        }
        if missing > 0 {
            return Err(BundleError::Base { missing });
        }
        input.rewind()?;
        let mut ops = PendingOps::new(&self.store);
        let mut current: Option<(PartitionId, Timestamp)> = None;
        walk(&mut input, &mut |header, piece| match piece {
            Piece::Partition(head) => {
                let missing = self.check(header.store, &head)?;
                if missing > 0 {
                    return Err(BundleError::Base { missing });
                }
                current = Some((head.partition, head.clock));
                Ok(())
            }
            Piece::Page(entities) => {
                let (partition, clock) = current.expect("a page belongs to a partition");
                let claim = Claim::Nothing;
                let op = Op {
                    partition,
                    entities,
                    claim,
                };
                ops.enqueue(op, clock)
            }
            Piece::Done(head) => {
                // The partition's vector may be claimed only after all its pages were stored.
                ops.settle()?;
                let op = Op {
                    partition: head.partition,
                    entities: Vec::new(),
                    claim: Claim::Absorb {
                        vector: head.vector,
                        frontier: head.frontier,
                    },
                };
                ops.enqueue(op, head.clock)
            }
        })?;
        imported.changes = ops.finish()?;
        Ok(imported)
    }

    /// Returns how many of the writes that the partition needs are missing here. The bundle comes
    /// from the store `writer`.
    ///
    /// Bundles from an evicted store are refused, because they may bring back what others have
    /// garbage-collected without it. The store must rejoin first. Data that is on its way when the
    /// eviction becomes known does no harm: as with peers, nothing that it could bring back has
    /// been collected yet.
    fn check(&self, writer: Uuid, head: &PartitionHead) -> Result<u64, BundleError> {
        let ahead_ms = head.clock.unix_ms().saturating_sub(self.now_unix_ms);
        if ahead_ms > MAX_CLOCK_AHEAD_MS {
            return Err(BundleError::Clock { ahead_ms });
        }
        let evicted = (self.evicted)(&self.store)?;
        if evicted.contains(&self.store.identity().store_id) {
            return Err(BundleError::Evicted { ours: true });
        }
        if evicted.contains(&writer) {
            return Err(BundleError::Evicted { ours: false });
        }
        head.missing(self.store.snapshot().state().partition(head.partition))
    }
}

/// Reads a bundle, and checks everything that can be checked without a store.
fn walk(
    input: impl Read,
    visit: &mut dyn FnMut(&BundleHeader, Piece) -> Result<(), BundleError>,
) -> Result<(BundleHeader, ImportStats), BundleError> {
    let damaged = |why: &str| BundleError::Damaged(why.to_owned());
    let (mut reader, header) = BundleReader::begin(input)?;
    let mut imported = ImportStats {
        from: header.node.clone(),
        ..ImportStats::default()
    };
    let mut current: Option<PartitionHead> = None;
    loop {
        match reader.section()? {
            Section::Header(_) => return Err(damaged("it has a second header")),
            Section::Partition(head) => {
                let before = current.replace(head.clone());
                if before
                    .as_ref()
                    .is_some_and(|before| before.partition >= head.partition)
                {
                    return Err(damaged("its partitions are not in order"));
                }
                check_head(&head)?;
                if let Some(before) = before {
                    visit(&header, Piece::Done(before))?;
                }
                imported.partitions += 1;
                visit(&header, Piece::Partition(head))?;
            }
            Section::Page(entities) => {
                let head = current.as_ref();
                let head = head.ok_or_else(|| damaged("a page belongs to no partition"))?;
                check_page(head, &entities)?;
                imported.entities += entities.len() as u64;
                visit(&header, Piece::Page(entities))?;
            }
            Section::End {
                partitions,
                entities,
            } => {
                if (partitions, entities) != (imported.partitions, imported.entities) {
                    return Err(damaged("the number of partitions or entities is wrong"));
                }
                reader.finish()?;
                if let Some(head) = current {
                    visit(&header, Piece::Done(head))?;
                }
                return Ok((header, imported));
            }
        }
    }
}

fn check_head(head: &PartitionHead) -> Result<(), BundleError> {
    let vectors: [&VersionVector; 3] = [&head.base, &head.vector, &head.frontier.vector];
    if vectors
        .iter()
        .any(|vector| vector.len() > MAX_VECTOR_ENTRIES)
    {
        return Err(BundleError::Damaged("a vector is too long".to_owned()));
    }
    if head.frontier.rank.time() > head.clock {
        return Err(BundleError::Damaged(
            "the GC frontier is later than the clock".to_owned(),
        ));
    }
    if !head.vector.includes(&head.base) || !head.vector.includes(&head.frontier.vector) {
        let why = "the vector of a partition does not include its base";
        return Err(BundleError::Damaged(why.to_owned()));
    }
    Ok(())
}

fn check_page(head: &PartitionHead, entities: &[EntityCells]) -> Result<(), BundleError> {
    for entity in entities {
        entity.check(head.partition, head.clock)?;
        let is_new = |dot| !head.base.covers(dot);
        let mut dots = entity.cells.iter().map(|cell| cell.cell.dot);
        if entity.cells.is_empty() || !dots.all(is_new) {
            let why = format!(
                "{} has no cells, or cells that do not belong to the bundle",
                entity.id
            );
            return Err(BundleError::Damaged(why));
        }
    }
    Ok(())
}

/// Steps that wait for the store, in order, a few at once.
struct PendingOps<'a> {
    store: &'a Store,
    runtime: Handle,
    pending: VecDeque<oneshot::Receiver<Result<Outcome, StoreError>>>,
    changes: u64,
}

impl<'a> PendingOps<'a> {
    fn new(store: &'a Store) -> Self {
        Self {
            store,
            runtime: Handle::current(),
            pending: VecDeque::new(),
            changes: 0,
        }
    }

    fn enqueue(&mut self, op: Op, clock: Timestamp) -> Result<(), BundleError> {
        if self.pending.len() >= MAX_PENDING_OPS {
            self.settle_one()?;
        }
        let outcome = self.runtime.block_on(self.store.enqueue(op, clock))?;
        self.pending.push_back(outcome);
        Ok(())
    }

    fn settle_one(&mut self) -> Result<(), BundleError> {
        if let Some(outcome) = self.pending.pop_front() {
            let outcome = self.runtime.block_on(outcome);
            let outcome = outcome.unwrap_or(Err(StoreError::Closed))?;
            self.changes += u64::from(outcome == Outcome::Applied);
        }
        Ok(())
    }

    /// Waits for all pending steps.
    fn settle(&mut self) -> Result<(), BundleError> {
        while !self.pending.is_empty() {
            self.settle_one()?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<u64, BundleError> {
        self.settle()?;
        Ok(self.changes)
    }
}
