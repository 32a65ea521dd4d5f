//! A running rejoin: the pages that it has received, and the checks of the next one.

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    Claim, Collection, EntityCells, EntityId, Frontier, HashedVector, LeafScope, MAX_REJOIN_BYTES,
    Op, Outcome, PartitionId, RejoinBuilder, RejoinCause, StatePage,
};

use super::request_encoding::RequestEncoding;
use crate::{
    PageId,
    engine::{
        Now, Rules,
        apply_queue::Purpose,
        peers::{validate, violation::Violation},
        step::Step,
    },
};

/// Maximum number of bytes of counters that wait for their idempotency records. A slot is four
/// times as large as its name, so an honest peer reaches the limit of the names first.
const MAX_COUNTER_BYTES: usize = 5 * MAX_REJOIN_BYTES;

/// The transfer of a peer's whole state of a partition.
#[derive(Debug)]
pub(crate) struct RejoinSession {
    pub(super) id: u64,
    pub(super) peer: ReplicaId,
    pub(super) partition: PartitionId,
    /// The number of pages requested.
    pub(super) next_page: u32,
    /// True if the page that was requested last has not arrived yet.
    pub(super) is_request_in_flight: bool,
    pub(super) encoding: RequestEncoding,
    /// When the last page was requested.
    pub(super) requested_ms: u64,
    pub(super) cursor: Option<EntityId>,
    /// The vector of the first page.
    pub(super) vector: Option<HashedVector>,
    pub(super) builder: RejoinBuilder,
    /// The operations with counters. They are applied last, because their idempotency records are
    /// on later pages.
    pub(super) counter_pages: Vec<Op>,
    counter_bytes: usize,
    /// The operation that must be complete before the rejoin goes on. It may take several commits.
    pub(super) current: Option<Op>,
    /// The GC frontier of the last page, once it has arrived.
    pub(super) frontier: Option<Frontier>,
    pub(super) announced: Timestamp,
    pub(super) pending_applies: usize,
    pub(super) is_finishing: bool,
    /// A pull id that is reserved after the last page. A pull of the checkpoints with a later id
    /// brings a horizon that is at least as new as the pages.
    pub(super) horizon_pull_id: Option<u64>,
}

impl RejoinSession {
    pub(crate) fn new(
        id: u64,
        peer: ReplicaId,
        partition: PartitionId,
        cause: RejoinCause,
        now: Now,
    ) -> Self {
        Self {
            id,
            peer,
            partition,
            next_page: 0,
            is_request_in_flight: false,
            encoding: RequestEncoding::default(),
            requested_ms: now.monotonic_ms,
            cursor: None,
            vector: None,
            builder: RejoinBuilder::new(cause),
            counter_pages: Vec::new(),
            counter_bytes: 0,
            current: None,
            frontier: None,
            announced: Timestamp::ZERO,
            pending_applies: 0,
            is_finishing: false,
            horizon_pull_id: None,
        }
    }

    pub(crate) fn awaits(&self, peer: ReplicaId, id: PageId) -> bool {
        self.is_request_in_flight
            && self.peer == peer
            && id.is_last_of(self.id, self.next_page, self.partition)
    }

    /// Returns true if an admin has changed the scope of this leaf since the first page. The pages
    /// then show different parts of the partition.
    pub(super) fn has_other_scope(&self, page: &StatePage) -> bool {
        let first = self.vector.as_ref().map(HashedVector::vector);
        first.is_some_and(|first| first.get(LeafScope::MARK) != page.vector.get(LeafScope::MARK))
    }

    /// Checks that a page is a valid response to the last request.
    pub(crate) fn check(
        &self,
        page: &StatePage,
        announced: Timestamp,
        step: &Step<'_>,
    ) -> Result<(), Violation> {
        let partition = self.partition;
        validate::clock(announced, step.now)?;
        validate::vector(partition, &page.vector, step.view)?;
        validate::frontier(partition, &page.vector, &page.frontier, Some(announced))?;
        let first_vector = self.vector.as_ref();
        if first_vector.is_some_and(|first| !page.vector.includes(first.vector())) {
            return Err(Violation::VectorWentBack(partition));
        }
        let mut after = self.cursor.as_ref();
        for entity in &page.entities {
            validate::ascending(&mut after, &entity.id)?;
            validate::state(partition, entity, announced, step.view)?;
        }
        match &page.next {
            Some(next) if page.entities.last().is_none_or(|last| last.id != *next) => {
                Err(Violation::Cursor(partition))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records a valid page and advances the cursor. Returns cells that the caller must store.
    pub(crate) fn accept_page(
        &mut self,
        mut page: StatePage,
        vector: HashedVector,
        announced: Timestamp,
        rules: Rules,
    ) -> Vec<EntityCells> {
        self.is_request_in_flight = false;
        self.encoding.reset();
        self.announced = self.announced.max(announced);
        let vector = self.vector.get_or_insert(vector).vector();
        let after = std::mem::replace(&mut self.cursor, page.next.clone());
        if page.next.is_none() {
            self.frontier = Some(page.frontier.clone());
        }
        // A reset also writes lost counts again, so the range decides, and not the entities.
        let has_counters = after
            .as_ref()
            .is_none_or(|id| id.collection() <= Collection::Counters);
        if let Some(op) = self
            .builder
            .reset_page(self.partition, after, &mut page, vector)
        {
            // A reset must work for any amount of data. Beyond the limit, a count is here before
            // its record. If its request is repeated in that time, a correction follows.
            if has_counters && self.counter_bytes < MAX_REJOIN_BYTES {
                self.withhold(op);
            } else {
                self.current = Some(op);
            }
            return Vec::new();
        }
        let must_wait = |entity: &EntityCells| {
            entity.id.collection() == Collection::Counters && rules.withholds_counters
        };
        let entities = self.builder.add(page.entities).into_iter();
        let (counters, others): (Vec<_>, Vec<_>) = entities.partition(must_wait);
        if !counters.is_empty() {
            self.withhold(self.unclaimed(counters));
        }
        others
    }

    fn withhold(&mut self, op: Op) {
        let weights = op.entities.iter().map(EntityCells::weight_with_key);
        self.counter_bytes += weights.sum::<usize>();
        self.counter_pages.push(op);
    }

    pub(super) const fn is_too_large(&self) -> bool {
        self.builder.is_too_large() || self.counter_bytes > MAX_COUNTER_BYTES
    }

    /// Returns the operation that stores cells without claiming them.
    pub(super) const fn unclaimed(&self, entities: Vec<EntityCells>) -> Op {
        Op {
            partition: self.partition,
            entities,
            claim: Claim::Nothing,
        }
    }

    pub(super) fn apply(&mut self, step: &mut Step<'_>, op: Op) {
        self.pending_applies += 1;
        step.apply(Purpose::StatePage(self.id), op, self.announced);
    }

    /// Applies the current operation, unless the store is at it. Returns false if there is none.
    pub(super) fn apply_current(&mut self, step: &mut Step<'_>) -> bool {
        if self.pending_applies == 0
            && let Some(op) = self.current.clone()
        {
            self.apply(step, op);
        }
        self.current.is_some()
    }

    pub(super) fn on_applied(&mut self, outcome: Outcome) {
        self.pending_applies = self.pending_applies.saturating_sub(1);
        if outcome != Outcome::Partial {
            self.current = None;
        }
    }

    /// Returns the operation that finishes the rejoin.
    pub(crate) fn claim(&mut self, ours: &Frontier) -> Op {
        let vector = self.vector.take().unwrap_or_default().into_vector();
        let theirs = self.frontier.take().unwrap_or_default();
        self.builder.finish(self.partition, vector, &theirs, ours)
    }
}
