//! Requests with a key, which change a counter once.
//!
//! The replica that accepts a request counts it in its own slot, like any other count. It also
//! records the request in a field of its own, so that every replica recognizes a retry. The record
//! has the sum of the slot after the count.
//!
//! Replicas that do not know of each other can accept the same request. Then each of their slots
//! has the amount, and each replica has a record. The value of the counter includes only one of
//! these counts. If a reset removed one of them, the value includes none.
//!
//! # How a request is forgotten
//!
//! A request says until when it can be repeated. A counter with many records stores a time, and
//! from then on every replica refuses unknown requests that could be repeated only until that time.
//! Once all replicas have received this time, no further record of such a request can appear. Its
//! record is then garbage-collected.
//!
//! If a request has several records, the value depends on them. They stay until the counter is
//! removed.

use std::collections::BTreeSet;

use crate::{
    Cell, Entity, FieldCell, FieldKey, ReplicaId, Value, VersionVector,
    request_key::{Direction, KeyedCount, RequestKey},
};

/// The record of one replica that it has counted a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestRecord<'a> {
    /// The key of the request.
    pub(crate) key: &'a RequestKey,
    /// What the request counted.
    pub(crate) count: &'a KeyedCount,
    /// The record.
    pub(crate) cell: &'a Cell,
    field: &'a FieldKey,
}

impl RequestRecord<'_> {
    /// Returns true if a retry with this content is the same request.
    pub(crate) fn is_same(&self, count: &KeyedCount) -> bool {
        (self.count.direction, self.count.by) == (count.direction, count.by)
    }

    /// Returns the change of the counter.
    fn change(&self) -> i128 {
        match self.count.direction {
            Direction::Increment => i128::from(self.count.by),
            Direction::Decrement => -i128::from(self.count.by),
        }
    }
}

impl Entity {
    /// Returns the records of requests. Those of one request are next to each other.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = RequestRecord<'_>> {
        let least = RequestKey::new([0; 14], [0; 2]);
        let first = FieldKey::Request(least, ReplicaId::from_bytes([0; 16]));
        let stored = self.fields_from(first);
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
        if by_several.is_empty() {
            return BTreeSet::new();
        }
        let removed = self.removed();
        let needed = by_several.into_iter().filter(|records| {
            let mut dots = records.iter().map(|record| record.cell.dot);
            dots.any(|dot| !removed.covers(dot))
        });
        needed.flatten().map(|record| record.field).collect()
    }

    /// Returns the fields of the records that can be garbage-collected once every replica has
    /// received them and the time up to which requests are forgotten.
    fn forgotten_records(&self) -> BTreeSet<FieldKey> {
        let Some(forgotten) = self.field(&FieldKey::ForgottenRequests) else {
            return BTreeSet::new();
        };
        let forgotten = forgotten.winner().rank.time();
        let needed = self.needed_records();
        let records = self.accepted();
        let records = records.filter(|record| record.count.until <= forgotten);
        let fields = records.map(|record| record.field);
        fields
            .filter(|field| !needed.contains(*field))
            .cloned()
            .collect()
    }

    /// Returns true if a counter holds records of requests that can be garbage-collected later.
    #[must_use]
    pub fn has_forgotten_requests(&self) -> bool {
        !self.forgotten_records().is_empty()
    }

    /// Garbage-collects the records of the requests that a counter has forgotten, and returns them.
    /// `stable` covers the writes that every member of the cluster has received.
    ///
    /// Laws: the value of the counter, its visibility and the result of [`Self::digested`] stay the
    /// same.
    pub fn collect_requests(&mut self, stable: &VersionVector) -> Vec<FieldCell> {
        let forgotten = self.field(&FieldKey::ForgottenRequests);
        if !forgotten.is_some_and(|forgotten| stable.covers(forgotten.winner().dot)) {
            return Vec::new();
        }
        let records = self.forgotten_records();
        let mut gone = Vec::new();
        self.retain(|field, cell| {
            let goes = stable.covers(cell.dot) && records.contains(field);
            if goes {
                gone.push(FieldCell {
                    field: field.clone(),
                    cell: cell.clone(),
                });
            }
            !goes
        });
        gone
    }
}
