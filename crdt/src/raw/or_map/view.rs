//! Reads an observed-remove map.

use std::{borrow::Cow, cmp::Reverse, collections::BTreeSet, sync::LazyLock};

use super::{
    Count, Deadline, Generation,
    keys::{content, field_name, is_value_key, lifetimes_key, slot_key},
    lifetimes::Lifetimes,
    part::{Cancellation, Content},
    slot::{Run, Slot},
};
use crate::raw::{Cell, Chunk, Entity, Field, FieldKey, Observation, Origin, Timestamp};

static NO_LIFETIMES: LazyLock<Lifetimes> = LazyLock::new(Lifetimes::default);

/// A view of an entity as an observed-remove map.
///
/// ```
/// use grapevine_crdt::raw::{Dot, Entity, OrMap, ReplicaId, Seq, Timestamp};
///
/// let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq));
/// let (at, mut here) = (Timestamp::from_unix_ms, Entity::default());
/// here.merge_under(None, OrMap::new(&here).write(dot(1, 1), at(1), 1).add("hits", 100).finish());
/// // One replica deletes the map while the other counts.
/// let mut there = here.clone();
/// here.merge_under(None, OrMap::new(&here).write(dot(1, 2), at(2), 2).clear().finish());
/// there.merge_under(None, OrMap::new(&there).write(dot(2, 1), at(3), 3).add("hits", 7).finish());
/// here.merge(&there);
/// assert_eq!(OrMap::new(&here).get("hits", 4).map(|field| field.sum), Some(7));
/// ```
#[derive(Clone, Debug)]
pub struct OrMap<'a> {
    pub(crate) entity: &'a Entity,
    /// The values that are not cancelled: by name, then the latest first.
    pub(crate) entries: Vec<Entry<'a>>,
    /// The values that are stored although a [`Cancellation`] covers them.
    pub(crate) cancelled: Vec<Entry<'a>>,
    /// Sorted by name, then by owner. One of them may be the sum of a chunk of slots:
    /// [`Self::single_slots`] and [`Self::slot`] return the slots as they are stored.
    pub(crate) slots: Vec<StoredSlot<'a>>,
    pub(crate) lifetimes: Cow<'a, Lifetimes>,
    /// The cells of the lifetimes and of the cancellations.
    pub(crate) metadata: Vec<(&'a FieldKey, &'a Cell)>,
    pub(crate) cancellations: Vec<&'a Cancellation>,
    /// In a view of some fields: generations of the other fields, each with the bytes of its values.
    pub(crate) omitted: Vec<(Generation, usize)>,
}

/// A value that is not cancelled.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The name of its field.
    pub name: &'a str,
    /// The value, as its collection has encoded it.
    pub bytes: &'a [u8],
    /// The cell, with the dot and the time of the write.
    pub cell: &'a Cell,
    pub(crate) key: &'a FieldKey,
    pub(crate) generation: Generation,
}

/// The merged cells of one slot.
#[derive(Clone, Debug)]
pub(crate) struct StoredSlot<'a> {
    pub(crate) name: &'a str,
    pub(crate) key: Cow<'a, FieldKey>,
    /// The latest cell.
    pub(crate) cell: &'a Cell,
    pub(crate) slot: Cow<'a, Slot>,
    /// True if a [`Cancellation`] has raised the baseline above that of the cells.
    pub(crate) is_dirty: bool,
    /// The chunk, if this is the sum of its slots. The key and the cell are those of the first.
    pub(crate) summed: Option<&'a Chunk>,
}

impl<'a> StoredSlot<'a> {
    fn new(key: &'a FieldKey, cell: &'a Cell, slot: &'a Slot) -> Self {
        Self {
            name: field_name(key),
            key: Cow::Borrowed(key),
            cell,
            slot: Cow::Borrowed(slot),
            is_dirty: false,
            summed: None,
        }
    }

    /// Gives each run its current deadline, and a time of at most `latest`.
    fn resolve(&mut self, lifetimes: &Lifetimes, latest: Timestamp) {
        if !lifetimes.is_empty() || self.slot.runs.iter().any(|run| run.time > latest) {
            for run in &mut self.slot.to_mut().runs {
                run.generation = lifetimes.resolve(run.generation);
                run.time = run.time.min(latest);
            }
        }
    }
}

/// A field that has a live value or a live increment.
#[derive(Clone, Copy, Debug)]
pub struct LiveField<'a> {
    /// The latest live value.
    pub bytes: Option<&'a [u8]>,
    /// The sum of the live increments.
    pub sum: i128,
    /// The cell of the value, or else of a slot. It is the same on every replica.
    pub cell: &'a Cell,
}

impl<'a> OrMap<'a> {
    /// Creates a view of `entity`. It visits each cell at most once, and copies no value.
    #[must_use]
    pub fn new(entity: &'a Entity) -> Self {
        if entity.is_large() && !entity.is_legacy_counter() {
            Self::from_chunks(entity, entity.chunks().iter().collect())
        } else {
            Self::from_fields(entity, entity.fields())
        }
    }

    /// Creates a view of some chunks of `entity`. It takes the sum of a chunk instead of its slots,
    /// where that gives the same results.
    pub(super) fn from_chunks(entity: &'a Entity, chunks: Vec<&'a Chunk>) -> Self {
        let metadata = Self::with_metadata(entity, []);
        let mut sums = Vec::with_capacity(chunks.len());
        let mut fields = Vec::new();
        for chunk in chunks {
            match &chunk.index().summary.slots {
                Some(sum)
                    if metadata.cancellations.is_empty()
                        && sum.expires_together(&metadata.lifetimes) =>
                {
                    let (key, field) = &chunk.fields()[0];
                    let mut stored = StoredSlot::new(key, field.winner(), &sum.slot);
                    stored.summed = Some(chunk);
                    stored.resolve(&metadata.lifetimes, Timestamp::MAX);
                    sums.push(stored);
                }
                Some(_) | None => {
                    fields.extend(chunk.fields().iter().map(|(key, field)| (key, field)));
                }
            }
        }
        let mut map = Self::from_fields(entity, fields.into_iter());
        sums.append(&mut map.slots);
        sums.sort_by_key(|sum| (sum.name, sum.slot.owner));
        Self { slots: sums, ..map }
    }

    /// Creates a view of some values and slots, which are sorted by key. The deadlines and the
    /// cancellations of `entity` apply to them.
    pub(super) fn with_metadata(
        entity: &'a Entity,
        fields: impl IntoIterator<Item = (&'a FieldKey, &'a Field)>,
    ) -> Self {
        let mut fields = Vec::from_iter(fields);
        fields.extend(entity.fields_with_prefix("-".to_owned()));
        fields.extend(entity.fields.get(&lifetimes_key()));
        Self::from_fields(entity, fields.into_iter())
    }

    /// Creates a view of some fields of `entity`, which are sorted by key.
    pub(crate) fn from_fields(
        entity: &'a Entity,
        fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>,
    ) -> Self {
        let mut map = Self {
            entity,
            entries: Vec::new(),
            cancelled: Vec::new(),
            slots: Vec::new(),
            lifetimes: Cow::Borrowed(&NO_LIFETIMES),
            metadata: Vec::new(),
            cancellations: Vec::new(),
            omitted: Vec::new(),
        };
        for (key, cell) in
            fields.flat_map(|(key, field)| field.cells().map(move |cell| (key, cell)))
        {
            match content(cell) {
                Some(Content::Value(generation, bytes)) => {
                    map.entries.push(Entry {
                        name: field_name(key),
                        bytes,
                        cell,
                        key,
                        generation: *generation,
                    });
                }
                Some(Content::Slot(slot)) => match map.slots.last_mut() {
                    Some(stored) if *stored.key == *key => stored.slot.to_mut().merge(slot),
                    Some(_) | None => map.slots.push(StoredSlot::new(key, cell, slot)),
                },
                Some(Content::Lifetimes(lifetimes)) => {
                    map.lifetimes.to_mut().merge(lifetimes);
                    map.metadata.push((key, cell));
                }
                Some(Content::Cancellation(cancellation)) => {
                    map.cancellations.push(cancellation);
                    map.metadata.push((key, cell));
                }
                Some(Content::Corrections(_)) | None => {}
            }
        }
        // The keys of ordinary values have the order of their names.
        let mut ends = map.entries.first().into_iter().chain(map.entries.last());
        if !ends.all(|entry| is_value_key(entry.key)) {
            map.entries
                .sort_by_key(|entry| (entry.name, Reverse((entry.cell.rank, entry.cell.dot))));
        }
        map.slots.sort_by_key(|stored| stored.name);
        if !map.cancellations.is_empty() {
            map.apply_cancellations();
        }
        if !map.lifetimes.is_empty() {
            for entry in &mut map.entries {
                entry.generation = map.lifetimes.resolve(entry.generation);
            }
        }
        for stored in &mut map.slots {
            // A repair of the clock corrects only the time of the cell.
            stored.resolve(&map.lifetimes, stored.cell.rank.time());
        }
        map
    }

    fn apply_cancellations(&mut self) {
        let observations = |name| {
            self.cancellations
                .iter()
                .filter_map(move |cancellation| cancellation.for_field(name))
        };
        (self.cancelled, self.entries) = self.entries.iter().partition(|entry| {
            // The time protects later writes from a version that names dots of the future.
            let covers = |observation: &Observation| {
                observation.covers(entry.cell.dot) && entry.cell.rank.time() <= observation.time
            };
            observations(entry.name).any(covers)
        });
        for stored in &mut self.slots {
            for observation in observations(stored.name) {
                let observed = stored.slot.observed_by(observation);
                stored.is_dirty |= stored.slot.to_mut().cancel(observed);
            }
        }
    }

    /// Returns the field `name`, if it is live at `now_ms`.
    #[must_use]
    pub fn get(&self, name: &str, now_ms: u64) -> Option<LiveField<'a>> {
        let value = self.values(name, now_ms).next();
        let mut cell = value.map(|entry| entry.cell);
        let mut sum = 0_i128;
        for stored in self.slots_of(Some(name)) {
            if let Some(more) = stored.slot.sum(now_ms) {
                sum = sum.saturating_add(more);
                cell.get_or_insert(stored.cell);
            }
        }
        Some(LiveField {
            bytes: value.map(|entry| entry.bytes),
            sum,
            cell: cell?,
        })
    }

    /// Returns the live values of a field. The first is visible, and the others are conflicts.
    pub fn values(&self, name: &str, now_ms: u64) -> impl Iterator<Item = &Entry<'a>> {
        self.entries_of(Some(name))
            .iter()
            .filter(move |entry| entry.generation.is_live(now_ms))
    }

    /// Returns the names of the live fields, sorted.
    #[must_use]
    pub fn names(&self, now_ms: u64) -> Vec<&'a str> {
        let values = self
            .entries
            .iter()
            .filter(|entry| entry.generation.is_live(now_ms));
        let slots = self
            .slots
            .iter()
            .filter(|stored| stored.slot.sum(now_ms).is_some());
        let mut names: Vec<_> = values
            .map(|entry| entry.name)
            .chain(slots.map(|slot| slot.name))
            .collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the latest deadline of the live generations; `None` if the key is absent.
    #[must_use]
    pub fn deadline(&self, now_ms: u64) -> Option<Deadline> {
        let latest = self.generations().max()?;
        latest.is_live(now_ms).then_some(latest.deadline)
    }

    /// Returns the time of the latest live value or increment.
    #[must_use]
    pub fn updated(&self, now_ms: u64) -> Timestamp {
        let values = self
            .entries
            .iter()
            .map(|entry| (entry.generation, entry.cell.rank.time()));
        let writes = values.chain(self.runs().map(|run| (run.generation, run.time)));
        let live = writes.filter(|(generation, _)| generation.is_live(now_ms));
        live.map(|(_, time)| time).max().unwrap_or_default()
    }

    /// Returns true if there is a value or an increment to cancel, even one that has expired.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.generations().next().is_some()
    }

    /// Returns true if the field `key` has values, and its first cell expires last. The other cells
    /// are then only conflicts.
    #[must_use]
    pub fn can_trim(&self, key: &FieldKey) -> bool {
        let entries = self.entries_of(Some(field_name(key)));
        entries.first().is_some_and(|first| {
            self.entity
                .field(key)
                .is_some_and(|field| core::ptr::eq(field.winner(), first.cell))
                && entries
                    .iter()
                    .all(|entry| entry.generation.deadline <= first.generation.deadline)
        })
    }

    /// Returns the generation of each value and each run of increments. Of the generations in a
    /// sum, which have the same deadline, it returns only the greatest.
    pub(crate) fn generations(&self) -> impl Iterator<Item = Generation> {
        let of_values = self.entries.iter().map(|entry| entry.generation);
        let of_runs = self.runs().map(|run| run.generation);
        let omitted = self.omitted.iter().map(|(generation, _)| *generation);
        of_values.chain(of_runs).chain(omitted)
    }

    /// Returns the end of each slot that has increments.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (Origin, Count)> {
        self.single_slots(None)
            .filter_map(|stored| Some((stored.slot.owner, stored.slot.runs.last()?.end)))
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.slots.iter().flat_map(|stored| &stored.slot.runs)
    }

    /// Returns the values of one field, or of all.
    pub(crate) fn entries_of(&self, name: Option<&str>) -> &[Entry<'a>] {
        with_name(&self.entries, name, |entry| entry.name)
    }

    /// Returns the slot of `owner` in the field `name`.
    pub(crate) fn slot(&self, name: &str, owner: Origin) -> Option<StoredSlot<'a>> {
        let slots = self.slots_of(Some(name));
        let stored = slots[..slots.partition_point(|stored| stored.slot.owner <= owner)].last()?;
        if stored.summed.is_none() {
            return (stored.slot.owner == owner).then(|| stored.clone());
        }
        self.unsummed(self.entity.fields.get(&slot_key(name, owner))?)
    }

    /// Returns the slots of one field, or of all. None of them is a sum.
    pub(crate) fn single_slots(&self, name: Option<&str>) -> impl Iterator<Item = StoredSlot<'a>> {
        self.slots_of(name).iter().flat_map(|stored| {
            let fields = stored.summed.map(Chunk::fields).unwrap_or_default().iter();
            let parts = fields.filter_map(|(key, field)| self.unsummed((key, field)));
            parts.chain(stored.summed.is_none().then(|| stored.clone()))
        })
    }

    /// Returns the slot in a field of a summed chunk.
    fn unsummed(&self, (key, field): (&'a FieldKey, &'a Field)) -> Option<StoredSlot<'a>> {
        let Content::Slot(slot) = content(field.winner())? else {
            return None;
        };
        let mut stored = StoredSlot::new(key, field.winner(), slot);
        stored.resolve(&self.lifetimes, stored.cell.rank.time());
        Some(stored)
    }

    /// Like [`Self::generations`], with all those that a sum stands for.
    pub(crate) fn all_generations(&self) -> BTreeSet<Generation> {
        let mut generations: BTreeSet<_> = self.generations().collect();
        // With changed lifetimes, a sum has only one generation.
        if self.lifetimes.is_empty() {
            for stored in self.single_slots(None) {
                generations.extend(stored.slot.runs.iter().map(|run| run.generation));
            }
        }
        generations
    }

    /// Returns the slots and sums of one field, or of all.
    fn slots_of(&self, name: Option<&str>) -> &[StoredSlot<'a>] {
        with_name(&self.slots, name, |stored| stored.name)
    }
}

fn with_name<'s, T>(sorted: &'s [T], name: Option<&str>, name_of: impl Fn(&T) -> &str) -> &'s [T] {
    let Some(name) = name else {
        return sorted;
    };
    let rest = &sorted[sorted.partition_point(|item| name_of(item) < name)..];
    &rest[..rest.partition_point(|item| name_of(item) == name)]
}
