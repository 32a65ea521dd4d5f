//! Reads the cells of a counter of version 0.2.0, until `pn_counter::upgrade` has converted them.
//!
//! Such a counter has the records of its requests in its own row. If several replicas counted a
//! request, each has a record, and the value includes only one of the counts. If a reset removed one
//! of them, the value includes none. Stored digests and indexes depend on these functions.

use std::collections::BTreeSet;

use crate::raw::{
    Cell, Entity, FieldKey, ReplicaId, Timestamp, Value,
    request_key::{Direction, KeyedCount, RequestKey},
};

/// The record of one replica that it has counted a request.
#[derive(Clone, Copy, Debug)]
struct RequestRecord<'a> {
    /// The key of the request.
    key: &'a RequestKey,
    /// The amount that the request counted.
    count: &'a KeyedCount,
    /// The record.
    cell: &'a Cell,
    field: &'a FieldKey,
}

impl RequestRecord<'_> {
    /// Returns the change of the counter.
    fn change(&self) -> i128 {
        self.count.direction.signed(self.count.by)
    }
}

impl Entity {
    /// Returns true if this counter still has cells of version 0.2.0.
    #[must_use]
    pub fn is_legacy_counter(&self) -> bool {
        self.legacy_cells().next().is_some()
    }

    pub(crate) fn legacy_cells(&self) -> impl Iterator<Item = (&FieldKey, &Cell)> {
        let least = ReplicaId::from_bytes([0; 16]);
        let fields = self
            .untimed_from(&FieldKey::Removal(least))
            .take_while(|(key, _)| !matches!(key, FieldKey::Clearing(_)));
        fields.map(|(key, field)| (key, field.winner()))
    }

    /// Returns what version 0.2.0 has added for the idempotency key with the digest `name`.
    #[must_use]
    pub fn legacy_request(&self, name: [u8; 14]) -> Option<i128> {
        let key = RequestKey::new(name, [0; 2]);
        let record = self.accepted().find(|record| record.key.is_retry_of(&key));
        record.map(|record| record.change())
    }

    /// Returns true if a request has a time until which it can be repeated, and that has not come.
    pub(crate) fn has_repeatable_requests(&self, now_ms: u64) -> bool {
        let future = Timestamp::from_unix_ms(now_ms)..Timestamp::MAX;
        self.accepted()
            .any(|record| future.contains(&record.count.until))
    }

    /// Returns the records of requests. Those of one request are next to each other.
    fn accepted(&self) -> impl Iterator<Item = RequestRecord<'_>> {
        let least = RequestKey::new([0; 14], [0; 2]);
        let first = FieldKey::Request(least, ReplicaId::from_bytes([0; 16]));
        let stored = self.untimed_from(&first);
        stored.map_while(|(field, stored)| {
            let cell = stored.winner();
            let (FieldKey::Request(key, _), Value::Request(count)) = (field, &cell.value) else {
                return None;
            };
            Some(RequestRecord {
                key,
                count,
                cell,
                field,
            })
        })
    }

    /// Returns the records of each request that several replicas have counted.
    fn counted_by_several(&self) -> Vec<Vec<RequestRecord<'_>>> {
        let records: Vec<RequestRecord<'_>> = self.accepted().collect();
        let of_requests = records.chunk_by(|one, next| one.key.is_retry_of(next.key));
        let by_several = of_requests.filter(|records| records.len() > 1);
        by_several.map(<[_]>::to_vec).collect()
    }

    /// Returns what the slots of a counter have too much, because several replicas counted the same
    /// request.
    pub(crate) fn counted_again(&self) -> i128 {
        let too_much = self.counted_by_several().into_iter().map(|records| {
            let left = records.iter().filter(|record| !self.is_reset(record));
            let left: Vec<i128> = left.map(RequestRecord::change).collect();
            let is_reset = left.len() < records.len();
            // A key that was used for different counts stands for the greatest of them.
            let greatest = left.iter().max_by_key(|by| (by.unsigned_abs(), **by));
            let counts = greatest.filter(|_| !is_reset).copied().unwrap_or(0);
            left.iter().sum::<i128>() - counts
        });
        too_much.sum()
    }

    /// Returns true if a reset has removed the count that this record belongs to.
    fn is_reset(&self, record: &RequestRecord<'_>) -> bool {
        let replica = record.cell.dot.replica;
        let baseline = self.field(&match record.count.direction {
            Direction::Increment => FieldKey::IncrementsBaseline(replica),
            Direction::Decrement => FieldKey::DecrementsBaseline(replica),
        });
        baseline.is_some_and(|baseline| baseline.winner().rank >= record.cell.rank)
    }

    /// Returns the records on which the value of a counter depends: those of requests with several
    /// records, unless the removal of the counter covers them all.
    pub(crate) fn needed_records(&self) -> BTreeSet<&FieldKey> {
        let by_several = self.counted_by_several();

        let removed = self.removed();
        let needed = by_several.into_iter().filter(|records| {
            let mut dots = records.iter().map(|record| record.cell.dot);
            dots.any(|dot| !removed.covers(dot))
        });
        needed.flatten().map(|record| record.field).collect()
    }

    /// Returns true if version 0.2.0 has listed this counter for garbage collection.
    #[must_use]
    pub fn has_forgotten_requests(&self) -> bool {
        self.field(&FieldKey::ForgottenRequests)
            .is_some_and(|forgotten| {
                let until = forgotten.winner().rank.time();
                let needed = self.needed_records();
                self.accepted()
                    .any(|record| record.count.until <= until && !needed.contains(record.field))
            })
    }
}
