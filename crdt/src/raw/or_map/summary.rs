//! The results that a large entity and its chunks remember about themselves as a map.

use std::collections::BTreeMap;

use super::{
    Content, Count, Deadline, Entry, Generation, Slot,
    keys::{content, field_name, is_value_key},
    lifetimes::Lifetimes,
};
use crate::raw::{Field, FieldKey, Origin, Timestamp, Value};

/// The results that need a view of the whole map.
#[derive(Clone, Debug)]
pub(crate) struct MapSummary {
    pub(super) latest: Option<Generation>,
    /// The map exists at least until then.
    pub(super) exists_until: Option<Deadline>,
    pub(super) clean_up_times: BTreeMap<u64, usize>,
    /// The number of fields that the whole view visits.
    pub(super) cost: usize,
}

/// The cells of one chunk, added up.
#[derive(Debug)]
pub(crate) struct ChunkSummary {
    /// If the chunk has only ordinary values: those of each generation.
    pub(super) values: Option<BTreeMap<Generation, ValueSum>>,
    /// If the chunk has only slots that replicas have in one number: their sum.
    pub(super) slots: Option<SlotSum>,
}

/// Some values of a chunk, added up.
#[derive(Debug, Default)]
pub(super) struct ValueSum {
    pub(super) bytes: usize,
    /// The index of the last field in which one of them creates the map.
    pub(super) last_creator: Option<usize>,
}

/// The sum of some slots. Each start of a node that counts adds a slot, so there can be thousands.
#[derive(Debug)]
pub(super) struct SlotSum {
    /// It has the owner of the first slot, and one run with the greatest generation and time.
    pub(super) slot: Slot,
    least: Generation,
    greatest: Generation,
    has_one_generation: bool,
}

impl ChunkSummary {
    pub(crate) fn new(fields: &[(FieldKey, Field)]) -> Self {
        Self {
            values: sum_values(fields),
            slots: SlotSum::new(fields),
        }
    }
}

fn sum_values(fields: &[(FieldKey, Field)]) -> Option<BTreeMap<Generation, ValueSum>> {
    let mut sums = BTreeMap::<_, ValueSum>::new();
    for (index, (key, field)) in fields.iter().enumerate() {
        for cell in field.cells().filter(|cell| cell.value != Value::Tombstone) {
            let entry = Entry::new(key, cell).filter(|_| is_value_key(key))?;
            let sum = sums.entry(entry.generation).or_default();
            sum.bytes += entry.bytes.len();
            if entry.creates_map {
                sum.last_creator = Some(index);
            }
        }
    }
    Some(sums)
}

impl SlotSum {
    fn new(fields: &[(FieldKey, Field)]) -> Option<Self> {
        let name = field_name(&fields.first()?.0);
        let mut owner = None;
        let mut total = 0_i128;
        let mut time = Timestamp::ZERO;
        let mut generations = Vec::with_capacity(fields.len());
        for (key, field) in fields {
            let cell = field.winner();
            let Content::Slot(slot) = content(cell)? else {
                return None;
            };
            if field_name(key) != name
                || slot.owner == Origin::EXTERNAL
                || !field.conflicts().is_empty()
            {
                return None;
            }
            owner.get_or_insert(slot.owner);
            total = total.checked_add(slot.total()?)?;
            for run in &slot.runs {
                generations.push(run.generation);
                time = time.max(run.time.min(cell.rank.time()));
            }
        }
        let least = *generations.iter().min()?;
        let greatest = *generations.iter().max()?;
        let mut slot = Slot::new(owner?);
        slot.push(Count::absolute(total), greatest, time);
        Some(Self {
            slot,
            least,
            greatest,
            has_one_generation: generations
                .iter()
                .all(|generation| generation.id == least.id),
        })
    }

    /// Returns true if all increments have the same deadline. Only then can a view use the sum.
    pub(super) fn expires_together(&self, lifetimes: &Lifetimes) -> bool {
        if lifetimes.is_empty() {
            return self.least.deadline == self.greatest.deadline;
        }
        self.has_one_generation && lifetimes.resolve(self.least) == lifetimes.resolve(self.greatest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::raw::{
        Deadline, Dot, Entity, FieldCell, OrMap, PnCounter, ReplicaId, Seq, Timestamp,
        VersionVector,
    };

    const STARTS: u64 = 300;

    fn dot(start: u64, seq: u64) -> Dot {
        let replica = ReplicaId::from_bytes(u128::from(start).to_be_bytes());
        Dot::new(replica, Seq::new(seq))
    }

    /// Returns a number on which each start has counted. From `isolated_from` on, they have seen
    /// no other counts, and every `expiring`th of them has set a deadline.
    fn aged(isolated_from: u64, expiring: u64) -> Entity {
        let empty = Entity::default();
        let mut entity = Entity::default();
        for start in 0..STARTS {
            let is_isolated = start >= isolated_from;
            let map = OrMap::new(if is_isolated { &empty } else { &entity });
            let mut write = map.write(dot(2 * start, 1), Timestamp::from_unix_ms(start), start);
            if is_isolated && start % expiring == 0 {
                write.reset(Deadline::At(STARTS + 5));
            }
            let cells = write.add("", start).finish();
            entity.merge_under(None, cells);
        }
        entity
    }

    fn write(map: &OrMap<'_>, kind: u8, dot: Dot, now_ms: u64) -> Vec<FieldCell> {
        let time = Timestamp::from_unix_ms(now_ms);
        let mut write = map.write(dot, time, now_ms);
        match kind {
            0 => write.remove(""),
            1 | 2 => write.expire(Deadline::At(now_ms + 6)),
            3 => write.expire(Deadline::Never),
            4 => write.add("0", 1),
            5 => {
                let dots = map.entity.dots().into_iter();
                let stable: VersionVector = dots.map(|dot| (dot.replica, dot.seq)).collect();
                return map.clean_up(&stable, now_ms, dot, time);
            }
            _ => write.add("", -3),
        };
        write.finish()
    }

    #[test]
    fn a_view_has_one_slot_for_each_chunk() {
        for entity in [aged(STARTS, 1), aged(1, STARTS)] {
            assert_eq!(OrMap::new(&entity).slots.len(), entity.chunks().len());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn a_view_with_sums_reads_and_writes_like_one_without(
            isolated_from in 0..STARTS,
            expiring in prop::sample::select(&[1, 70, STARTS][..]),
            steps in prop::collection::vec((0..2_usize, 0..16_u8, 0..STARTS), 1..16),
        ) {
            let first = aged(isolated_from, expiring);
            let mut entities = [first.clone(), first];
            for (now_ms, (side, kind, start)) in (STARTS..).zip(steps) {
                let entity = entities[side].clone();
                let dot = dot(2 * start + side as u64, now_ms);
                let views = [OrMap::new(&entity), OrMap::from_fields(&entity, entity.fields())];
                let [summed, plain] = views.map(|map| (
                    write(&map, kind, dot, now_ms),
                    map.get("", now_ms).map(|value| (value.cell, value.sum)),
                    (map.deadline(now_ms), map.updated(now_ms), map.names(now_ms)),
                    (map.clean_up_times(), map.all_generations()),
                    map.counts().collect::<Vec<_>>(),
                ));
                prop_assert!(summed == plain);
                for at_ms in [now_ms, 0, STARTS + 5, now_ms + 6] {
                    let counter = PnCounter::new(&entity, at_ms);
                    prop_assert_eq!(PnCounter::read(&entity, at_ms), (counter.value(), counter.expires_ms()));
                }
                entities[side].merge_under(None, summed.0);
                if kind > 11 {
                    entities[1 - side].merge(&entity);
                }
            }
        }
    }
}
