//! Imports a bundle. The file is read twice: first to check all of it, and then to apply it.

use std::{
    collections::{BTreeSet, VecDeque},
    io::{Read, Seek},
    sync::Arc,
};

use grapevine_crdt::raw::{Timestamp, VersionVector};
use grapevine_model::{
    EntityCells, LeafScope, MAX_REJOIN_BYTES, MAX_VECTOR_ENTRIES, Op, Outcome, PartitionId,
    PartitionSet,
};
use grapevine_util::codec;
use tokio::{runtime::Handle, sync::oneshot};

use super::{
    format::{BundleError, BundleHeader, BundleReader, PartitionHead, Section, damaged},
    head::{Admission, Plan},
    item_counter::ItemCounter,
    leaf_rules::{LeafCheck, plan_at_leaf},
    partition_import::PartitionImport,
    seal::{SEALED_MAGIC, SIGNED_MAGIC, verify_sealed},
    stats::ImportStats,
};
use crate::{Store, StoreError, kernel::ItemChange};

/// How far the clock of a bundle may be ahead of this node's clock. The limit is the same as for
/// peers.
const MAX_CLOCK_AHEAD_MS: u64 = 10 * 60 * 1_000;
/// How many steps may wait for the store at once.
const MAX_PENDING_OPS: usize = 8;

/// Imports bundles into a store.
#[derive(Clone, Debug)]
pub struct Importer {
    /// The store of this node, into which the data of a bundle is merged.
    pub store: Store,
    /// The cluster of this node.
    pub cluster: String,
    /// The current time, in milliseconds since 1970-01-01T00:00:00Z.
    pub now_unix_ms: u64,
}

/// A part of a bundle, as `walk` reports it.
enum Piece {
    Partition(PartitionHead),
    Page(Vec<EntityCells>),
    /// The partition lacks a damaged entity.
    Omission(PartitionId),
    /// The end of a partition, after its last page.
    Done,
}

/// The result of the first reading of a bundle.
#[derive(Default)]
struct BundleIndex {
    heads: Vec<PartitionHead>,
    omissions: BTreeSet<PartitionId>,
    /// The pieces of the member list, which is not applied in its turn.
    member_list: Vec<Piece>,
    member_list_bytes: usize,
    leaf_check: Option<LeafCheck>,
}

impl BundleIndex {
    fn add(&mut self, piece: Piece) -> Result<(), BundleError> {
        match &piece {
            Piece::Partition(head) => self.heads.push(head.clone()),
            Piece::Omission(partition) => {
                self.omissions.insert(*partition);
            }
            Piece::Page(entities) => {
                if let (Some(check), Some(head)) = (&mut self.leaf_check, self.heads.last()) {
                    check.check_page(head, entities);
                }
            }
            Piece::Done => {}
        }
        let partition = PartitionId::member_list();
        if self.heads.last().map(|head| head.partition) == Some(partition) {
            if let Piece::Page(entities) = &piece {
                self.member_list_bytes += size_of::<Piece>() + codec::encoded_len(entities)?;
            }
            if self.member_list_bytes > MAX_REJOIN_BYTES {
                return Err(BundleError::TooLarge { partition });
            }
            self.member_list.push(piece);
        }
        Ok(())
    }
}

/// Checks that `input` is a complete bundle, and returns what it contains. Of a sealed file, it
/// checks only the checksum.
pub fn verify(mut input: impl Read) -> Result<ImportStats, BundleError> {
    let magic = BundleReader::new(&mut input).array()?;
    let input = magic[..].chain(input);
    if [SEALED_MAGIC, SIGNED_MAGIC].contains(&&magic) {
        return verify_sealed(input);
    }
    let (_, imported) = walk(input, &mut |_| Ok(()))?;
    Ok(imported)
}

/// Checks that `input` is a complete bundle of everything, such as a backup. Returns its header and
/// what it contains.
///
/// Calls `visit` for each page.
pub(super) fn walk_backup(
    input: impl Read,
    visit: &mut dyn FnMut(Vec<EntityCells>) -> Result<(), BundleError>,
) -> Result<(BundleHeader, ImportStats), BundleError> {
    walk(input, &mut |piece| match piece {
        Piece::Partition(head) if !head.base.is_empty() => Err(BundleError::Partial),
        Piece::Page(entities) => visit(entities),
        Piece::Partition(_) | Piece::Omission(_) | Piece::Done => Ok(()),
    })
}

impl Importer {
    /// Imports the bundle `input`, or refuses it before anything is applied. Blocks, so call it on
    /// a thread of a runtime where that is allowed.
    ///
    /// `admit` decides by the evictions that both stores know. It is asked again for each
    /// partition, because an eviction may arrive meanwhile.
    pub fn import(
        &self,
        mut input: impl Read + Seek,
        admit: &mut dyn FnMut(&BundleHeader) -> Result<Admission, BundleError>,
    ) -> Result<ImportStats, BundleError> {
        let header = BundleReader::begin(&mut input)?.1;
        input.rewind()?;
        let mut index = BundleIndex {
            leaf_check: LeafCheck::new(&header, &self.store)?,
            ..BundleIndex::default()
        };
        let (header, mut imported) = walk(&mut input, &mut |piece| index.add(piece))?;
        if header.cluster != self.cluster {
            return Err(BundleError::Foreign {
                theirs: header.cluster,
                ours: self.cluster.clone(),
            });
        }
        let admission = admit(&header)?;
        if admission == Admission::DataOnly && self.store.identity().is_scoped() {
            return Err(BundleError::Scoped);
        }
        let is_returning = admission == Admission::Rejoin;
        let present = self.store.snapshot().state().present();
        // An evicted store must rejoin all its partitions before it is a member again.
        if is_returning && !(header.is_full && header.partitions.includes(present)) {
            return Err(BundleError::ReaderEvicted);
        }
        let mut missing: u64 = 0;
        for head in &index.heads {
            match self.plan(head, admission, &index) {
                Err(BundleError::Base { missing: more }) => missing = missing.saturating_add(more),
                plan => drop(plan?),
            }
        }
        if missing > 0 {
            return Err(BundleError::Base { missing });
        }
        let mut member_list = std::mem::take(&mut index.member_list).into_iter();
        let mut ops = PendingOps::new(&self.store);
        let mut apply = |piece| match piece {
            Piece::Partition(head) => {
                let current = admit(&header)?;
                if current != admission && current != Admission::OwnWrites {
                    return Err(BundleError::ReaderEvicted);
                }
                imported.own_writes_only |= current == Admission::OwnWrites;
                let plan = self.plan(&head, current, &index)?;
                imported.deferred += u64::from(plan == Plan::Defer || plan.is_unclaimed());
                imported
                    .skipped
                    .extend((plan == Plan::Absent).then_some(head.partition));
                let check = index.leaf_check.as_ref();
                ops.begin(head, plan, check.and_then(|check| check.scope.clone()));
                Ok(())
            }
            Piece::Page(entities) => ops.page(entities),
            Piece::Omission(_) => {
                ops.is_incomplete = admission != Admission::Restore;
                Ok(())
            }
            Piece::Done => ops.claim(),
        };
        // The member list comes first, so that garbage collection waits for a writer that has
        // returned before its data arrives. In our own return it comes last: it has the evictions,
        // which would make this node rejoin from its peers at the same time.
        if !is_returning {
            member_list.try_for_each(&mut apply)?;
        }
        input.rewind()?;
        let mut is_member_list = false;
        walk(&mut input, &mut |piece| {
            if let Piece::Partition(head) = &piece {
                is_member_list = head.partition == PartitionId::member_list();
            }
            if is_member_list { Ok(()) } else { apply(piece) }
        })?;
        member_list.try_for_each(&mut apply)?;
        ops.settle(0)?;
        imported.changes = ops.changes;
        imported.items = ops.items.finish();
        Ok(imported)
    }

    fn plan(
        &self,
        head: &PartitionHead,
        admission: Admission,
        index: &BundleIndex,
    ) -> Result<Plan, BundleError> {
        let is_untrusted = admission == Admission::DataOnly;
        let is_system = PartitionSet::SYSTEM.contains(head.partition);
        if is_system && (is_untrusted || admission == Admission::OwnWrites) {
            return Ok(Plan::Skip);
        }
        let ahead_ms = head.clock.unix_ms().saturating_sub(self.now_unix_ms);
        // A leaf must not move our clock so far that other hubs refuse it.
        let max_ahead_ms = MAX_CLOCK_AHEAD_MS / if index.leaf_check.is_some() { 2 } else { 1 };
        if ahead_ms > max_ahead_ms {
            let excess_ms = ahead_ms - max_ahead_ms;
            return Err(BundleError::Clock {
                ahead_ms,
                excess_ms,
            });
        }
        let snapshot = self.store.snapshot();
        let partition = head.partition;
        if !snapshot.state().present().contains(partition) {
            return Ok(Plan::Absent);
        }
        if admission == Admission::OwnWrites {
            let check = index.leaf_check.as_ref().ok_or(BundleError::Forged)?;
            return check.plan_on_behalf(head);
        }
        if let Some(check) = &index.leaf_check
            && let Some(plan) = check.plan(head)?
        {
            return Ok(plan);
        }
        let ours = snapshot.state().partition(partition);
        let missing = ours.vector.lag_behind(&head.base);
        if missing > 0 {
            return Err(BundleError::Base { missing });
        }
        let plan = match self.store.identity().resetting_leaf(partition) {
            Some(leaf) => plan_at_leaf(leaf, &snapshot, head, admission)?,
            None => head.plan(ours, admission)?,
        };
        match plan {
            Plan::Rejoin(_) if is_untrusted => Err(BundleError::Untrusted),
            Plan::Rejoin(_) if index.omissions.contains(&partition) => {
                Err(BundleError::Omission { partition })
            }
            plan => Ok(plan),
        }
    }
}

/// Reads a bundle, and checks everything that can be checked without a store.
fn walk(
    input: impl Read,
    visit: &mut dyn FnMut(Piece) -> Result<(), BundleError>,
) -> Result<(BundleHeader, ImportStats), BundleError> {
    let (mut reader, header) = BundleReader::begin(input)?;
    let mut imported = ImportStats {
        from: header.node.clone(),
        listed: header.partitions.iter().collect(),
        ..ImportStats::default()
    };
    let mut current: Option<PartitionHead> = None;
    loop {
        match reader.section()? {
            Section::Header(_) => return Err(damaged("it has a second header")),
            Section::Partition(head) => {
                let before = current.replace(head.clone()).map(|head| head.partition);
                if before >= Some(head.partition) {
                    return Err(damaged("its partitions are not in order"));
                }
                if !header.partitions.contains(head.partition) {
                    return Err(damaged("it has a partition that its header does not list"));
                }
                check_head(&head)?;
                if before.is_some() {
                    visit(Piece::Done)?;
                }
                imported.partitions += 1;
                visit(Piece::Partition(head))?;
            }
            Section::Page(entities) | Section::PlainPage(entities) => {
                let head = current.as_ref();
                let head = head.ok_or_else(|| damaged("a page belongs to no partition"))?;
                check_page(head, &entities)?;
                imported.entities += entities.len() as u64;
                visit(Piece::Page(entities))?;
            }
            Section::Omitted(id) => {
                let head = current.as_ref();
                let head = head.ok_or_else(|| damaged("an omission belongs to no partition"))?;
                imported.omitted.push(id.to_string());
                visit(Piece::Omission(head.partition))?;
            }
            Section::End {
                partitions,
                entities,
            } => {
                if (partitions, entities) != (imported.partitions, imported.entities) {
                    return Err(damaged("the number of partitions or entities is wrong"));
                }
                reader.finish()?;
                if current.is_some() {
                    visit(Piece::Done)?;
                }
                return Ok((header, imported));
            }
        }
    }
}

fn check_head(head: &PartitionHead) -> Result<(), BundleError> {
    let lengths = [&head.base, &head.vector, &head.frontier.vector].map(VersionVector::len);
    if lengths.iter().any(|length| *length > MAX_VECTOR_ENTRIES) {
        return Err(damaged("a vector is too long"));
    }
    if head.frontier.rank.time() > head.clock {
        return Err(damaged("the GC frontier is later than the clock"));
    }
    if !head.vector.includes(&head.base) || !head.vector.includes(&head.frontier.vector) {
        let why = "the vector of a partition does not include its base";
        return Err(damaged(why));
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

/// The results of a step that waits for the store.
struct PendingOp {
    partition: PartitionId,
    outcome: oneshot::Receiver<Result<Outcome, StoreError>>,
    changes: oneshot::Receiver<Vec<ItemChange>>,
}

/// Steps that wait for the store, in order, a few at once.
struct PendingOps<'a> {
    store: &'a Store,
    runtime: Handle,
    /// The partition that is being read, unless it is left out.
    current: Option<PartitionImport>,
    /// True if that partition lacks an entity. Then its vector is not claimed, so that a later
    /// bundle or a peer still brings the missing writes.
    is_incomplete: bool,
    pending: VecDeque<PendingOp>,
    items: ItemCounter,
    changes: u64,
}

impl<'a> PendingOps<'a> {
    fn new(store: &'a Store) -> Self {
        Self {
            store,
            runtime: Handle::current(),
            current: None,
            is_incomplete: false,
            pending: VecDeque::new(),
            items: ItemCounter::default(),
            changes: 0,
        }
    }

    /// `scope` is that of the leaf which has written the bundle.
    fn begin(&mut self, head: PartitionHead, plan: Plan, scope: Option<Arc<LeafScope>>) {
        let snapshot = self.store.snapshot();
        let ours = snapshot.state().partition(head.partition);
        let leaf = self.store.identity().resetting_leaf(head.partition);
        self.current = PartitionImport::begin(head, plan, ours)
            .map(|import| import.at_leaf(leaf).within(scope));
        self.is_incomplete = plan.is_unclaimed();
    }

    fn page(&mut self, entities: Vec<EntityCells>) -> Result<(), BundleError> {
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        let snapshot = self.store.snapshot();
        let ours = snapshot.state().partition(current.head().partition);
        let repair = current.repair(&entities, ours, &*snapshot)?;
        drop(snapshot);
        let op = current.page(entities)?;
        let clock = current.head().clock;
        let has_records = op.has_records();
        self.enqueue(op, clock)?;
        if let Some(repair) = repair {
            tracing::warn!(
                partition = %repair.partition,
                entities = repair.entities.len(),
                "entities differ from a bundle that has the same writes; merging them"
            );
            self.enqueue(repair, clock)?;
        }
        if has_records {
            self.settle(0)?;
        }
        Ok(())
    }

    /// Ends the partition. Its vector may be claimed only after all its pages were stored.
    fn claim(&mut self) -> Result<(), BundleError> {
        let Some(current) = self.current.take().filter(|_| !self.is_incomplete) else {
            return Ok(());
        };
        let clock = current.head().clock;
        let mut cursor = None;
        self.settle(0)?;
        loop {
            let op = current.drop_missing(&*self.store.snapshot(), cursor.as_ref())?;
            let Some(op) = op else { break };
            cursor = op.entities.last().map(|entity| entity.id.clone());
            self.enqueue(op, clock)?;
            self.settle(0)?;
        }
        let snapshot = self.store.snapshot();
        let ours = snapshot.state().partition(current.head().partition);
        self.enqueue(current.finish(ours), clock)
    }

    fn enqueue(&mut self, op: Op, clock: Timestamp) -> Result<(), BundleError> {
        self.settle(MAX_PENDING_OPS - 1)?;
        let partition = op.partition;
        let (sender, changes) = oneshot::channel();
        let outcome = self
            .runtime
            .block_on(self.store.enqueue_from_bundle(op, clock, sender))?;
        self.pending.push_back(PendingOp {
            partition,
            outcome,
            changes,
        });
        Ok(())
    }

    /// Waits for the oldest operations until at most `max_pending` are left.
    fn settle(&mut self, max_pending: usize) -> Result<(), BundleError> {
        let excess = self.pending.len().saturating_sub(max_pending);
        for op in self.pending.drain(..excess) {
            let outcome = self.runtime.block_on(op.outcome);
            let outcome = outcome.unwrap_or(Err(StoreError::Closed))?;
            self.changes += u64::from(outcome == Outcome::Applied);
            let changes = self.runtime.block_on(op.changes).unwrap_or_default();
            self.items.add(op.partition, changes);
        }
        Ok(())
    }
}
