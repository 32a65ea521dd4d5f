//! The results that a large entity and its chunks remember about themselves as a map.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Content, Count, Deadline, Entry, Generation, Path, Slot,
    keys::{content, field_name, is_map_creation, key_length},
    lifetimes::Lifetimes,
};
use crate::raw::{Field, FieldKey, Origin, Timestamp, Value, tree::Tree};

/// Maximum number of generations in a summary. Beyond it, a view visits the parts of the chunk.
const MAX_GENERATIONS: usize = 16;

/// With more [`MaskCandidates`], a summary visits the whole map.
const MAX_MASK_CANDIDATES: usize = 256;

/// Consecutive fields of an entity: a subtree with at least one of them.
pub(crate) type Chunk = Tree<FieldKey, Field, ChunkSummary>;

/// The results that need a view of the whole map.
#[derive(Clone, Debug)]
pub(crate) struct MapSummary {
    pub(super) latest: Option<Generation>,
    /// The map exists at least until then.
    pub(super) exists_until: Option<Deadline>,
    /// The number of cancelled paths and changed deadlines. Even a view of one field reads them.
    pub(super) metadata_entries: usize,
    pub(crate) outdated_masks: MaskCandidates,
    pub(super) clean_up_times: BTreeMap<u64, usize>,
}

/// The paths at or below which a mask may be outdated: those of such masks in the last summary, and
/// those that have changed since. `None` stands for all paths.
#[derive(Clone, Debug, Default)]
pub(crate) struct MaskCandidates(pub(super) Option<BTreeSet<(String, String)>>);

impl MaskCandidates {
    /// Notes a change under `key`. No mask depends on a creation.
    pub(crate) fn add_key(&mut self, key: &FieldKey) {
        if self.0.is_some() && !key.is_creation() {
            self.add(key.map_path());
        }
    }

    pub(super) fn paths(&self) -> Option<BTreeSet<Path<'_>>> {
        let candidates = self.0.as_ref()?.iter();
        Some(
            candidates
                .map(|(field, members)| Path::new(field, members))
                .collect(),
        )
    }

    pub(super) fn add<'a>(&mut self, paths: impl IntoIterator<Item = Path<'a>>) {
        if let Some(candidates) = &mut self.0 {
            candidates.extend(
                paths
                    .into_iter()
                    .map(|path| (path.field.to_owned(), path.members.into_owned())),
            );
        }
        self.0
            .take_if(|candidates| candidates.len() > MAX_MASK_CANDIDATES);
    }
}

/// The cells of one chunk, added up.
#[derive(Debug)]
pub(crate) struct ChunkSummary {
    /// If the chunk has only values, creations of objects, masks, slots and tombstones: their totals.
    pub(super) data: Option<DataSum>,
    pub(super) min_key_length: usize,
    /// False if the chunk has only tombstones and other cells that no view reads.
    pub(super) has_content: bool,
    /// True if a field has several cells.
    pub(super) has_concurrent_cells: bool,
    /// True if a cell has a causal context that is not empty.
    pub(super) has_contexts: bool,
    /// If the chunk has only slots that replicas have in one number: their sum.
    pub(super) slots: Option<SlotSum>,
}

/// The facts about some values and slots that the summary of their map needs.
#[derive(Debug, Default)]
pub(super) struct DataSum {
    pub(super) generations: Vec<GenerationSum>,
    /// The time of the oldest slot whose increments are all cancelled.
    pub(super) oldest_baseline: Option<Timestamp>,
}

/// The values and increments of one generation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GenerationSum {
    pub(super) generation: Generation,
    pub(super) bytes: usize,
    /// True if a value creates the map.
    pub(super) creates_map: bool,
    /// False if all are members of nested objects.
    pub(super) has_field: bool,
}

/// The sum of some slots. Each incarnation that counts adds a slot, so there can be thousands.
#[derive(Debug)]
pub(super) struct SlotSum {
    /// It has the owner of the first slot, and one run with the greatest generation and time.
    pub(super) slot: Slot,
    least: Generation,
    greatest: Generation,
    has_one_generation: bool,
}

impl Chunk {
    pub(super) fn summary(&self) -> &ChunkSummary {
        self.summary_or_init(|| {
            let of_fields = self.entries().iter().map(|(key, _)| key_length(key));
            let of_children = self
                .children()
                .iter()
                .map(|child| child.summary().min_key_length);
            let fields = || self.entries().iter().map(|(_, field)| field);
            let children = || self.children().iter().map(Self::summary);
            ChunkSummary {
                has_content: fields()
                    .flat_map(Field::cells)
                    .any(|cell| content(cell).is_some())
                    || children().any(|child| child.has_content),
                has_concurrent_cells: fields().any(|field| !field.conflicts().is_empty())
                    || children().any(|child| child.has_concurrent_cells),
                has_contexts: fields()
                    .flat_map(Field::cells)
                    .any(|cell| !cell.seen.is_empty())
                    || children().any(|child| child.has_contexts),
                data: DataSum::new(self),
                min_key_length: of_fields.chain(of_children).min().unwrap_or(0),
                slots: SlotSum::new(self),
            }
        })
    }
}

impl DataSum {
    fn new(chunk: &Chunk) -> Option<Self> {
        let mut sum = Self::default();
        for child in chunk.children() {
            let part = child.summary().data.as_ref()?;
            sum.add_baseline(part.oldest_baseline);
            for values in &part.generations {
                sum.add(*values);
            }
        }
        for (key, field) in chunk.entries() {
            for cell in field.cells().filter(|cell| cell.value != Value::Tombstone) {
                if let Content::Slot(slot) | Content::EditSlot(slot) = content(cell)?
                    && field.conflicts().is_empty()
                {
                    sum.add_baseline(slot.is_unused().then(|| cell.rank.time()));
                    for run in &slot.runs {
                        sum.add(GenerationSum {
                            generation: run.generation,
                            bytes: 0,
                            creates_map: false,
                            has_field: true,
                        });
                    }
                } else if !matches!(
                    content(cell),
                    Some(Content::Mask(_) | Content::HidingMask(_))
                ) {
                    let entry = Entry::new(key, cell)
                        .filter(|_| key.attribute().is_some() && !is_map_creation(key))?;
                    sum.add(GenerationSum {
                        generation: entry.generation,
                        bytes: entry.bytes.len(),
                        creates_map: entry.creates_map,
                        has_field: entry.members.is_empty(),
                    });
                }
            }
        }
        sum.generations.shrink_to_fit();
        (sum.generations.len() <= MAX_GENERATIONS).then_some(sum)
    }

    fn add(&mut self, more: GenerationSum) {
        let Some(sum) = self
            .generations
            .iter_mut()
            .find(|sum| sum.generation == more.generation)
        else {
            self.generations.push(more);
            return;
        };
        sum.bytes += more.bytes;
        sum.creates_map |= more.creates_map;
        sum.has_field |= more.has_field;
    }

    fn add_baseline(&mut self, time: Option<Timestamp>) {
        self.oldest_baseline = self.oldest_baseline.into_iter().chain(time).min();
    }
}

impl SlotSum {
    fn new(chunk: &Chunk) -> Option<Self> {
        let name = field_name(&chunk.first().0);
        let mut owner = None;
        let mut total = 0_i128;
        let mut time = Timestamp::ZERO;
        let mut generations = Vec::new();
        let mut has_one_generation = true;
        let mut add = |key, slot: &Slot, latest: Timestamp| {
            owner.get_or_insert(slot.owner);
            total = total.checked_add(slot.total()?)?;
            time = slot
                .runs
                .iter()
                .map(|run| run.time.min(latest))
                .fold(time, Ord::max);
            (field_name(key) == name && slot.owner != Origin::EXTERNAL).then_some(())
        };
        for child in chunk.children() {
            let sum = child.summary().slots.as_ref()?;
            add(&child.first().0, &sum.slot, Timestamp::MAX)?;
            generations.extend([sum.least, sum.greatest]);
            has_one_generation &= sum.has_one_generation;
        }
        for (key, field) in chunk.entries() {
            let (Content::Slot(slot), []) = (content(field.winner())?, field.conflicts()) else {
                return None;
            };
            add(key, slot, field.winner().rank.time())?;
            generations.extend(slot.runs.iter().map(|run| run.generation));
        }
        let least = *generations.iter().min()?;
        let greatest = *generations.iter().max()?;
        has_one_generation &= generations
            .iter()
            .all(|generation| generation.id == least.id);
        let mut slot = Slot::new(owner?);
        slot.push(Count::absolute(total), greatest, time);
        slot.runs.shrink_to_fit();
        Some(Self {
            slot,
            least,
            greatest,
            has_one_generation,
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
        Deadline, Dot, Entity, FieldCell, OrMapView, ReplicaId, Seq, Timestamp, VersionVector,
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
            let map = OrMapView::new(if is_isolated { &empty } else { &entity });
            let mut write = map.write(dot(2 * start, 1), Timestamp::from_unix_ms(start), start);
            if is_isolated && start % expiring == 0 {
                write.reset(Deadline::At(STARTS + 5));
            }
            let cells = write.add("", start).finish();
            entity.merge_under(None, cells);
        }
        entity
    }

    fn write(map: &OrMapView<'_>, kind: u8, dot: Dot, now_ms: u64) -> Vec<FieldCell> {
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
                return map.clean_up(&stable, &[].into(), now_ms, dot, time);
            }
            _ => write.add("", -3),
        };
        write.finish()
    }

    #[test]
    fn a_view_has_one_sum_for_the_slots_of_many_starts() {
        for entity in [aged(STARTS, 1), aged(1, STARTS)] {
            assert_eq!(OrMapView::new(&entity).slots.len(), 1);
        }
    }

    proptest! {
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
                let views =
                    [OrMapView::new(&entity), OrMapView::from_fields(&entity, entity.fields())];
                let [summed, plain] = views.map(|map| (
                    write(&map, kind, dot, now_ms),
                    map.get("", now_ms).map(|value| (value.cell, value.sum)),
                    (map.deadline(now_ms), map.updated(now_ms), map.names(now_ms)),
                    (map.clean_up_times(), map.all_generations()),
                    map.counts().collect::<Vec<_>>(),
                ));
                prop_assert!(summed == plain);
                entities[side].merge_under(None, summed.0);
                if kind > 11 {
                    entities[1 - side].merge(&entity);
                }
            }
        }
    }
}
