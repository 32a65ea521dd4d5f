//! Reads the cells that a peer lacks, page by page, from the index `log`.
//!
//! Each page comes from one snapshot, but the next page may come from a later one. The result is
//! still exact: the reader of the pages advances its vector only after a whole pass over snapshots
//! with the same content (the same change count). Otherwise it makes another pass from the vector
//! of the first one (`docs/design/protocol.md`).
//!
//! An entity has a row in the log for each of its dots. It is sent only at the first uncovered dot
//! of each replica. Otherwise a large entity would be sent once for each of its writes.
//!
//! Counters come after the idempotency records. So wherever a transfer ends, the receiver has the
//! record of each count that it has stored. Bulk data comes last.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow::{self, Break, Continue},
};

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, VersionVector};
use grapevine_model::{
    Collection, Cursor, Deletions, DeltaPage, EntityCells, EntityId, Frontier, LeafScope,
    ObsoleteRecords, PartitionId, PartitionState,
};

use crate::{
    MAX_MERGED_BYTES, Rows, StoreError, Table, break_if, require_intact,
    row_format::{self, parse_log_key, parse_log_value},
    rows::require,
};

/// Maximum number of obsolete records that one page leaves out. It bounds the time of a response.
const MAX_OMITTED_RECORDS: usize = 250_000;

/// The number of variants of [`Cursor`].
const PHASES: usize = 4;

/// Breaks with the cursor of the next page.
type PageEnd = ControlFlow<Option<Cursor>>;

/// The limits of one page. An entity is never split, so a page may exceed them by one entity.
#[derive(Clone, Copy, Debug)]
pub struct DeltaBudget {
    /// The maximum number of entities.
    pub entities: usize,
    /// The maximum number of bytes of stored rows.
    pub bytes: usize,
}

/// Returns one page of the cells of `partition` that `base` does not cover, after `cursor`. `state`
/// must come from the same snapshot as `rows`.
///
/// Cost: proportional to the size of the entities in this part of the log.
pub fn read_delta(
    rows: &dyn Rows,
    partition: PartitionId,
    state: &PartitionState,
    base: &VersionVector,
    cursor: Option<Cursor>,
    budget: DeltaBudget,
) -> Result<DeltaPage, StoreError> {
    UncoveredLog::new(partition, state, base).page(rows, cursor, budget, None, false)
}

/// Like [`read_delta`], but for a pull. It leaves out the idempotency records that are `obsolete`.
/// A page ends before the bulk data even if it is empty, so the puller decides when that travels.
pub fn read_delta_without(
    rows: &dyn Rows,
    (partition, state): (PartitionId, &PartitionState),
    base: &VersionVector,
    cursor: Option<Cursor>,
    budget: DeltaBudget,
    obsolete: Option<&ObsoleteRecords>,
) -> Result<DeltaPage, StoreError> {
    UncoveredLog::new(partition, state, base).page(rows, cursor, budget, obsolete, true)
}

/// Like [`read_delta_without`], for a leaf that receives only its `scope`.
pub fn read_scoped_delta(
    rows: &dyn Rows,
    (partition, state): (PartitionId, &PartitionState),
    base: &VersionVector,
    cursor: Option<Cursor>,
    budget: DeltaBudget,
    scope: &LeafScope,
) -> Result<DeltaPage, StoreError> {
    let log = UncoveredLog {
        scope: Some(scope),
        ..UncoveredLog::new(partition, state, base)
    };
    log.page(rows, cursor, budget, None, true)
}

/// Visits the entities of `collection` that have a write which `base` does not cover. An entity can
/// come several times.
pub fn visit_changed(
    rows: &dyn Rows,
    (partition, state): (PartitionId, &PartitionState),
    base: &VersionVector,
    collection: Collection,
    visit: &mut dyn FnMut(EntityId),
) -> Result<(), StoreError> {
    let log = UncoveredLog::new(partition, state, base);
    log.require_intact(rows, &|id| id.collection() == collection)?;
    log.scan(rows, None, &mut |_, id| {
        if id.collection() == collection {
            visit(id);
        }
        Continue(())
    })
}

/// Returns true for a large entity that a delta meets again after the replica of `dot`.
fn has_later_replica(entity: &Entity, dot: Dot, base: &VersionVector) -> bool {
    entity.is_large()
        && entity
            .last_dots()
            .iter()
            .any(|last| last.replica > dot.replica && !base.covers(last))
}

/// The rows of the log of a partition whose dots a vector does not cover.
pub(crate) struct UncoveredLog<'a> {
    partition: PartitionId,
    state: &'a PartitionState,
    base: &'a VersionVector,
    /// The only replicas that can have such rows, sorted. `None` in an open partition.
    replicas: Option<Vec<ReplicaId>>,
    /// If this is set, a page has only the cells in it.
    scope: Option<&'a LeafScope>,
}

impl<'a> UncoveredLog<'a> {
    pub(crate) fn new(
        partition: PartitionId,
        state: &'a PartitionState,
        base: &'a VersionVector,
    ) -> Self {
        let raised = state.vector.raised_above(base).map(|(replica, _)| replica);
        let replicas = (state.unclaimed == 0).then(|| raised.collect());
        Self {
            partition,
            state,
            base,
            replicas,
            scope: None,
        }
    }

    fn is_in_scope(&self, id: &EntityId) -> bool {
        self.scope.is_none_or(|scope| scope.may_receive(id))
    }

    fn page(
        &self,
        rows: &dyn Rows,
        cursor: Option<Cursor>,
        mut budget: DeltaBudget,
        obsolete: Option<&ObsoleteRecords>,
        separates_bulk: bool,
    ) -> Result<DeltaPage, StoreError> {
        let partition = self.partition;
        let state = self.state;
        let base = self.base;
        require(rows, partition)?;
        let mut page = DeltaPage {
            entities: Vec::new(),
            vector: state.vector.clone(),
            change_count: state.change_count,
            next: None,
            frontier: None,
        };
        let mut sent = BTreeSet::new();
        // The rows come replica by replica, so only the last replica of an entity matters.
        let mut sent_before = BTreeMap::new();
        let mut bytes = 0;
        let mut omitted = 0;
        let mut position = cursor;
        let end = self.scan_in_phases(rows, cursor, &mut |dot, id| {
            let before = position.replace(Cursor::at(&id, dot));
            let bulk = Some(Cursor::Bulk(None));
            if separates_bulk && cursor < bulk && position > bulk {
                return Ok(Break(bulk));
            }
            if sent.contains(&id) || sent_before.get(&id) == Some(&dot.replica) {
                return Ok(Continue(()));
            }
            if page.entities.len() >= budget.entities || bytes >= budget.bytes {
                return Ok(Break(before));
            }
            let key = row_format::entity_key(partition, &id);
            let Some(mut stored) = rows.stored_entity(&key)? else {
                return Ok(Continue(()));
            };
            if let Some(scope) = self.scope {
                match scope.project(&id, stored.entity) {
                    Some(entity) if entity.has_dot(dot) => stored.entity = entity,
                    Some(_) | None => return Ok(Continue(())),
                }
            }
            if !page.entities.is_empty() && bytes + stored.row_bytes > budget.bytes {
                return Ok(Break(before));
            }
            if omitted < MAX_OMITTED_RECORDS
                && obsolete.is_some_and(|obsolete| obsolete.contains(&id, &stored.entity))
            {
                omitted += 1;
                return Ok(Continue(()));
            }
            let is_earlier = |other: Dot| other.replica == dot.replica && other.seq < dot.seq;
            let dots = stored.entity.cells().map(|(_, cell)| cell.dot);
            if dots
                .filter(|other| is_earlier(*other))
                .any(|other| !base.covers(other))
            {
                sent_before.insert(id, dot.replica);
                return Ok(Continue(()));
            }
            // Each page that reaches another replica of this entity sends it again. So a long one
            // makes room for as many other bytes, or a map of 500 starts could go out 500 times.
            if page.entities.is_empty() && has_later_replica(&stored.entity, dot, base) {
                budget.bytes = budget.bytes.max(MAX_MERGED_BYTES.min(2 * stored.row_bytes));
            }
            bytes += stored.row_bytes;
            sent.insert(id.clone());
            page.entities.push(EntityCells {
                id,
                fence: stored.entity.fence().cloned(),
                cells: stored.entity.into_delta(base),
            });
            Ok(Continue(()))
        })?;
        if let Break(next) = end {
            return Ok(end_page(page, next));
        }
        match self.require_intact(rows, &|id| self.is_in_scope(id)) {
            Ok(()) => page.frontier = Some(Frontier::clone(&state.frontier)),
            // The peer gets all intact cells, but never the last page. So its vector does not
            // advance over writes that it lacks.
            Err(_) if !page.entities.is_empty() => page.next = position,
            Err(damaged) => return Err(damaged),
        }
        Ok(page)
    }

    /// Returns [`StoreError::Damaged`] if this part of the log has lost writes of an entity that
    /// `filter` accepts.
    pub(crate) fn require_intact(
        &self,
        rows: &dyn Rows,
        filter: &dyn Fn(&EntityId) -> bool,
    ) -> Result<(), StoreError> {
        let lost: BTreeSet<&EntityId> = self.state.lost_after(self.base).collect();
        require_intact(rows, |id| lost.contains(id) && filter(id))
    }

    /// Visits the rows in the scope that follow `cursor`, in the order of a delta.
    fn scan_in_phases(
        &self,
        rows: &dyn Rows,
        cursor: Option<Cursor>,
        visit: &mut dyn FnMut(Dot, EntityId) -> Result<PageEnd, StoreError>,
    ) -> Result<PageEnd, StoreError> {
        let (first, mut after) = cursor.map_or((0, None), phase_and_dot);
        // Most logs have rows in only one phase. The first scan of all rows finds that out.
        let mut has_rows = [true; PHASES];
        for phase in first..PHASES {
            if !has_rows[phase] {
                continue;
            }
            if after.is_none() {
                has_rows = [false; PHASES];
            }
            let mut result = Ok(Continue(()));
            self.scan(rows, after.take(), &mut |dot, id| {
                let (phase_of_row, _) = phase_and_dot(Cursor::at(&id, dot));
                has_rows[phase_of_row] = true;
                if phase_of_row == phase && self.is_in_scope(&id) {
                    result = visit(dot, id);
                }
                break_if(!matches!(result, Ok(Continue(()))))
            })?;
            if let Break(next) = result? {
                return Ok(Break(next));
            }
        }
        Ok(Continue(()))
    }

    /// Visits the rows after `position`, until `visit` breaks.
    pub(crate) fn scan(
        &self,
        rows: &dyn Rows,
        position: Option<Dot>,
        visit: &mut dyn FnMut(Dot, EntityId) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let end = row_format::partition_end(self.partition);
        let mut next = position.or_else(|| self.skip_covered(ReplicaId::from_bytes([0; 16])));
        let mut result = Ok(());
        while let Some(after) = next.take() {
            let from = row_format::log_key(self.partition, after);
            rows.scan(Table::Log.range_after(&from, &end), &mut |key, value| {
                match (parse_log_key(key), parse_log_value(self.partition, value)) {
                    (Ok(dot), _) if self.base.covers(dot) => next = self.skip_covered(dot.replica),
                    (Ok(dot), Ok(id)) => return visit(dot, id),
                    (Err(error), _) | (_, Err(error)) => result = Err(error),
                }
                Break(())
            })?;
        }
        result
    }

    /// Returns the position before the first row that `replica` or a later one can have.
    fn skip_covered(&self, mut replica: ReplicaId) -> Option<Dot> {
        if let Some(replicas) = &self.replicas {
            replica = *replicas.get(replicas.partition_point(|id| *id < replica))?;
        }
        Some(Dot::new(replica, self.base.get(replica)))
    }
}

/// Returns the number of the phase of `cursor`, and the last dot that it has passed there.
const fn phase_and_dot(cursor: Cursor) -> (usize, Option<Dot>) {
    match cursor {
        Cursor::Data(dot) => (0, Some(dot)),
        Cursor::Records(dot) => (1, dot),
        Cursor::Counters(dot) => (2, dot),
        Cursor::Bulk(dot) => (3, dot),
    }
}

/// Ends a page at `position`. If it has data and ends among the records, these move to
/// the next page, because the receiver applies only whole pages.
fn end_page(mut page: DeltaPage, position: Option<Cursor>) -> DeltaPage {
    page.next = position;
    // Only idempotency records are deleted by each node on its own.
    let is_record =
        |cells: &EntityCells| cells.id.collection().rules().deletions == Deletions::Local;
    if let Some(Cursor::Records(_)) = position
        && let Some(first @ 1..) = page.entities.iter().position(is_record)
    {
        page.entities.truncate(first);
        page.next = Some(Cursor::Records(None));
    }
    page
}
