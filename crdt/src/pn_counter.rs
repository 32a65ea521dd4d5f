//! The PN-counter with baselines; a G-counter is one that is never decremented.
//!
//! A counter consists of slots, which only grow:
//!
//! - Each replica has one slot for its increments and one for its decrements.
//! - Each external writer has a slot with its absolute count.
//!
//! Each slot has a baseline, which says how much of the slot was reset. Any replica may raise it.
//! So a reset removes the counts that its writer had seen, and keeps the others. Slots and
//! baselines are never deleted.
//!
//! A request with a key counts once, even if it is repeated or reaches several replicas: see
//! [`KeyedCount`].

use crate::{
    CausalContext, Cell, Direction, Dot, Entity, Field, FieldCell, FieldKey, KeyedCount, Rank,
    RequestKey, Timestamp, Value, field::CounterPart,
};

/// The greatest distance from 0 to which a write can move a counter, in either direction.
/// Concurrent counts may add up to more. Then the counter shows the full sum, and can only be moved
/// back.
pub const MAX_COUNT: u64 = u64::MAX;
/// The maximum number of requests with keys that a replica accepts for one counter, while they can
/// be repeated and nobody has removed the counter. Keys that stay for ever have as many slots
/// again, and take no others. A writer can use at most as many slots as are still free, so a single
/// writer gets half of them. Requests that other replicas accept during a network partition are
/// added to these.
pub const MAX_REQUESTS: usize = 2_048;
/// Like [`MAX_REQUESTS`], for all requests that a counter records. Records that can go stay for as
/// long as a member of the cluster is absent.
const MAX_RECORDS: usize = 2 * MAX_REQUESTS;
/// The number of records with which a counter begins to forget requests.
const PRUNE_THRESHOLD: usize = MAX_REQUESTS / 4;
/// The least time between two moments at which a counter forgets requests, in milliseconds. All
/// members of the cluster must receive the first before the second replaces it. Otherwise no record
/// would ever go.
const PRUNE_PERIOD_MS: u64 = 5 * 60 * 1_000;
/// The maximum number of external writers that a replica accepts for one counter, since it was last
/// deleted. Writers that other replicas accept at the same time are added to these.
pub const MAX_TALLIES: usize = 1_024;
/// The number of deleted external counts at which a counter accepts no unknown writers. Their
/// baselines stay, so that a repeated count does not count again.
pub const MAX_DELETED_TALLIES: usize = 8 * MAX_TALLIES;

/// The reason why a counter could not be changed. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CounterError {
    /// The slot of this replica would exceed 2^64 - 1.
    Overflow,
    /// The counter would pass [`MAX_COUNT`] in one direction.
    OutOfRange,
    /// The key was used for another direction or another amount.
    KeyReused,
    /// The writer has used its share of the [`MAX_REQUESTS`] keyed requests.
    TooManyRequests,
    /// The request is so old that the counter may have forgotten it.
    ForgottenRequest,
    /// The counter already has [`MAX_TALLIES`] external writers.
    TooManyTallies,
    /// The counter has the baselines of [`MAX_DELETED_TALLIES`] deleted external counts.
    TooManyDeletedTallies,
}

impl core::fmt::Display for CounterError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Overflow => write!(
                f,
                "overflow: what this node counted in this direction since its start would exceed {}",
                u64::MAX
            ),
            Self::OutOfRange => write!(
                f,
                "overflow: the counter would leave the range from -{MAX_COUNT} to {MAX_COUNT}"
            ),
            Self::KeyReused => f.write_str("this key was used for another count"),
            Self::TooManyRequests => write!(
                f,
                "this counter takes no more idempotency keys from you now: it remembers {MAX_REQUESTS} at most, and you \
                 have used your share; keys that are UUIDs of version 7 are forgotten after some minutes; or count \
                 without a key, or send a tally"
            ),
            Self::ForgottenRequest => f.write_str(
                "this request is too old: the counter no longer knows whether it was counted",
            ),
            Self::TooManyTallies => write!(
                f,
                "the counter has tallies of {MAX_TALLIES} writers, and takes no further ones"
            ),
            Self::TooManyDeletedTallies => write!(
                f,
                "the counter remembers {MAX_DELETED_TALLIES} deleted tallies, and takes no new \
                 writers; use another counter"
            ),
        }
    }
}

impl core::error::Error for CounterError {}

/// An external count, as a counter holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TallyCount<'a> {
    /// The writer's name.
    pub writer: &'a str,
    /// The greatest absolute count that the writer has sent.
    pub count: u64,
    /// The part of the count that was reset.
    pub baseline: u64,
}

impl TallyCount<'_> {
    /// Returns the part of the count that was not reset.
    #[must_use]
    pub const fn counted(&self) -> u64 {
        self.count.saturating_sub(self.baseline)
    }
}

/// A view of an entity as a counter.
///
/// ```
/// use grapevine_crdt::{
///     Direction, Dot, Entity, KeyedCount, PnCounter, ReplicaId, RequestKey, Seq, Timestamp,
/// };
///
/// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
/// let (mut here, mut there) = (Entity::default(), Entity::default());
/// here.merge_cell(PnCounter::new(&here).increment(5, Dot::new(a, Seq::new(1)))?);
/// there.merge_cell(PnCounter::new(&there).decrement(2, Dot::new(b, Seq::new(1)))?);
/// // One request reaches both replicas.
/// let (request, now) = (RequestKey::new([7; 14], [0; 2]), Timestamp::ZERO);
/// let ten = KeyedCount { direction: Direction::Increment, by: 10, until: Timestamp::MAX };
/// for (entity, replica) in [(&mut here, a), (&mut there, b)] {
///     let dot = Dot::new(replica, Seq::new(2));
///     for cell in PnCounter::new(entity).count_once(request, ten, dot, now)? {
///         entity.merge_cell(cell);
///     }
/// }
/// here.merge(&there);
/// assert_eq!(PnCounter::new(&here).value(), 13);
/// # Ok::<(), grapevine_crdt::CounterError>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct PnCounter<'a> {
    entity: &'a Entity,
}

impl<'a> PnCounter<'a> {
    /// A view of `entity`.
    #[must_use]
    pub const fn new(entity: &'a Entity) -> Self {
        Self { entity }
    }

    /// Returns the sum of `max(slot - baseline, 0)` over the slots that count up, minus the same
    /// sum over those that count down, without what several replicas counted for the same request.
    /// It cannot overflow, because a sum of 2^63 slots of 64 bits fits.
    #[must_use]
    pub fn value(self) -> i128 {
        let slots: i128 = self
            .entity
            .fields()
            .map(|(key, field)| {
                let slot = field.winner().rank.get();
                match key.counter_part() {
                    Some(CounterPart::Up(baseline)) => {
                        i128::from(slot.saturating_sub(self.stored_count(&baseline)))
                    }
                    Some(CounterPart::Down(baseline)) => {
                        -i128::from(slot.saturating_sub(self.stored_count(&baseline)))
                    }
                    Some(CounterPart::Baseline) | None => 0,
                }
            })
            .sum();
        slots - self.entity.counted_again()
    }

    /// Returns the external counts, sorted by the names of their writers.
    pub fn tallies(self) -> impl Iterator<Item = TallyCount<'a>> {
        self.entity.fields().filter_map(move |(key, field)| {
            let writer = tally_writer(key)?;
            Some(TallyCount {
                writer,
                count: field.winner().rank.get(),
                baseline: self.stored_count(&FieldKey::TallyBaseline(writer.to_owned())),
            })
        })
    }

    /// Returns the external count of `writer`, if it has sent one.
    #[must_use]
    pub fn tally(self, writer: &str) -> Option<TallyCount<'_>> {
        let field = self.entity.field(&FieldKey::Tally(writer.to_owned()))?;
        Some(TallyCount {
            writer,
            count: field.winner().rank.get(),
            baseline: self.stored_count(&FieldKey::TallyBaseline(writer.to_owned())),
        })
    }

    /// Returns the cell of the write `dot` that adds `by`.
    pub fn increment(self, by: u64, dot: Dot) -> Result<FieldCell, CounterError> {
        self.raise(FieldKey::Increments(dot.replica), by, dot)
    }

    /// Returns the cell of the write `dot` that subtracts `by`.
    pub fn decrement(self, by: u64, dot: Dot) -> Result<FieldCell, CounterError> {
        self.raise(FieldKey::Decrements(dot.replica), by, dot)
    }

    /// Returns the cell of the write `dot` that counts `by` in this direction.
    pub fn count(self, direction: Direction, by: u64, dot: Dot) -> Result<FieldCell, CounterError> {
        match direction {
            Direction::Increment => self.increment(by, dot),
            Direction::Decrement => self.decrement(by, dot),
        }
    }

    /// Returns the cells of the write `dot` that counts `request`; none if it was counted already.
    /// `now` is the time of the write.
    pub fn count_once(
        self,
        request: RequestKey,
        count: KeyedCount,
        dot: Dot,
        now: Timestamp,
    ) -> Result<Vec<FieldCell>, CounterError> {
        let removed = self.entity.removed();
        let (mut records, mut stored, mut repeatable) = (0, 0, 0);
        for accepted in self.entity.accepted() {
            if accepted.key.is_retry_of(&request) {
                let is_same = accepted.is_same(&count);
                return is_same.then(Vec::new).ok_or(CounterError::KeyReused);
            }
            records += 1;
            if (accepted.count.until == Timestamp::MAX) == (count.until == Timestamp::MAX) {
                // The writer must leave a slot free for each one that it has.
                let slots = 1 + usize::from(accepted.key.writer() == request.writer());
                stored += slots;
                if accepted.count.until > now && !removed.covers(accepted.cell.dot) {
                    repeatable += slots;
                }
            }
        }
        if self.forgotten().is_some_and(|until| count.until <= until) {
            return Err(CounterError::ForgottenRequest);
        }
        let expiry_cell = (records >= PRUNE_THRESHOLD).then(|| self.forget_requests(dot, now));
        let expiry_cell = expiry_cell.flatten();
        let is_full = stored >= MAX_RECORDS && expiry_cell.is_none();
        if is_full || repeatable >= MAX_REQUESTS {
            return Err(CounterError::TooManyRequests);
        }
        let counted = self.count(count.direction, count.by, dot)?;
        let accepted = FieldCell {
            field: FieldKey::Request(request, dot.replica),
            cell: Cell {
                value: Value::Request(count),
                ..counted.cell.clone()
            },
        };
        Ok([counted, accepted].into_iter().chain(expiry_cell).collect())
    }

    /// Returns the cell of the write `dot` that forgets all requests that could be repeated until
    /// `now`. Returns `None` if there are none, or if the last time was less than five minutes
    /// before.
    #[must_use]
    pub fn forget_requests(self, dot: Dot, now: Timestamp) -> Option<FieldCell> {
        let last = self.forgotten();
        let due_ms = last.map_or(0, |last| last.unix_ms() + PRUNE_PERIOD_MS);
        let mut deadlines = self.entity.accepted().map(|accepted| accepted.count.until);
        let forgets = now.unix_ms() >= due_ms
            && deadlines.any(|until| until <= now && last.is_none_or(|last| until > last));
        forgets.then(|| counted(FieldKey::ForgottenRequests, now.as_u64(), dot))
    }

    /// Returns the time up to which requests are forgotten.
    fn forgotten(self) -> Option<Timestamp> {
        let forgotten = self.entity.field(&FieldKey::ForgottenRequests)?;
        Some(forgotten.winner().rank.time())
    }

    /// Returns the cell of the write `dot` that raises the external count of `writer` to `count`.
    /// Returns `None` if the stored count is already as high, because a late request says nothing
    /// new.
    ///
    /// `writer` must have at most [`crate::MAX_WRITER_BYTES`] bytes. Replicas refuse cells with
    /// longer names.
    pub fn raise_tally(
        self,
        writer: &str,
        count: u64,
        dot: Dot,
    ) -> Result<Option<FieldCell>, CounterError> {
        let key = FieldKey::Tally(writer.to_owned());
        let stored = self.entity.field(&key).map(Field::winner);
        if stored.is_some_and(|stored| count <= stored.rank.get()) {
            return Ok(None);
        }
        let removed = self.entity.removed();
        if stored.is_none_or(|stored| self.entity.is_hidden(&key, stored, &removed)) {
            let (current, deleted) = self.count_tallies(&removed);
            if current >= MAX_TALLIES {
                return Err(CounterError::TooManyTallies);
            }
            if stored.is_none() && deleted >= MAX_DELETED_TALLIES {
                return Err(CounterError::TooManyDeletedTallies);
            }
        }
        self.change(key, count, dot).map(Some)
    }

    /// Returns the numbers of external counts that `removed` does not hide, and that it hides.
    fn count_tallies(self, removed: &CausalContext) -> (usize, usize) {
        let fields = self.entity.fields();
        let tallies = fields.filter(|(key, _)| tally_writer(key).is_some());
        tallies.fold((0, 0), |(current, deleted), (key, field)| {
            if self.entity.is_hidden(key, field.winner(), removed) {
                (current, deleted + 1)
            } else {
                (current + 1, deleted)
            }
        })
    }

    /// Returns the cells of the write `dot` that resets all counts that are stored here.
    #[must_use]
    pub fn reset(self, dot: Dot) -> Vec<FieldCell> {
        self.entity
            .fields()
            .filter_map(|(key, field)| {
                let baseline = match key.counter_part() {
                    Some(CounterPart::Up(baseline) | CounterPart::Down(baseline)) => baseline,
                    Some(CounterPart::Baseline) | None => return None,
                };
                let slot = field.winner().rank.get();
                (slot > self.stored_count(&baseline)).then(|| counted(baseline, slot, dot))
            })
            .collect()
    }

    fn raise(self, slot: FieldKey, by: u64, dot: Dot) -> Result<FieldCell, CounterError> {
        let count = self
            .stored_count(&slot)
            .checked_add(by)
            .ok_or(CounterError::Overflow)?;
        self.change(slot, count, dot)
    }

    /// Returns the cell that sets `slot` to `count`, unless the counter would leave its range.
    fn change(self, slot: FieldKey, count: u64, dot: Dot) -> Result<FieldCell, CounterError> {
        let counts = |baseline: &FieldKey| {
            let baseline = self.stored_count(baseline);
            let before = self.stored_count(&slot).saturating_sub(baseline);
            i128::from(count.saturating_sub(baseline)) - i128::from(before)
        };
        let by = match slot.counter_part() {
            Some(CounterPart::Up(baseline)) => counts(&baseline),
            Some(CounterPart::Down(baseline)) => -counts(&baseline),
            Some(CounterPart::Baseline) | None => 0,
        };
        let after = self.value() + by;
        let outwards = after.signum() == by.signum();
        if outwards && after.unsigned_abs() > u128::from(MAX_COUNT) {
            return Err(CounterError::OutOfRange);
        }
        Ok(counted(slot, count, dot))
    }

    fn stored_count(self, key: &FieldKey) -> u64 {
        self.entity
            .field(key)
            .map_or(0, |field| field.winner().rank.get())
    }
}

fn tally_writer(key: &FieldKey) -> Option<&str> {
    if let FieldKey::Tally(writer) = key {
        Some(writer)
    } else {
        None
    }
}

fn counted(field: FieldKey, count: u64, dot: Dot) -> FieldCell {
    FieldCell {
        field,
        cell: Cell {
            rank: Rank::new(count),
            dot,
            seen: CausalContext::default(),
            value: Value::Counted,
        },
    }
}
