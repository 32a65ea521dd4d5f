//! Reads an observed-remove map.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use super::{
    Count, Deadline, Entry, Generation, Path,
    keys::{
        content, field_name, is_map_creation, is_nested, is_value_key, lifetimes_key, slot_key,
        split_key, value_path,
    },
    lifetimes::Lifetimes,
    part::{Cancellation, Content, ValueId},
    selection::{SelectedMembers, Selection},
    slot::{Run, Slot},
    summary::{Chunk, GenerationSum},
};
use crate::raw::{Cell, Entity, Field, FieldKey, Origin, Timestamp, VersionVector};

static NO_LIFETIMES: LazyLock<Lifetimes> = LazyLock::new(Lifetimes::default);

/// A view of an entity as an observed-remove map.
///
/// ```
/// use grapevine_crdt::raw::{Dot, Entity, OrMapView, ReplicaId, Seq, Timestamp};
///
/// let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq));
/// let (at, mut here) = (Timestamp::from_unix_ms, Entity::default());
/// let cells = OrMapView::new(&here).write(dot(1, 1), at(1), 1).add("hits", 100).finish();
/// here.merge_under(None, cells);
/// // One replica deletes the map while the other counts.
/// let mut there = here.clone();
/// let cells = OrMapView::new(&here).write(dot(1, 2), at(2), 2).clear().finish();
/// here.merge_under(None, cells);
/// let cells = OrMapView::new(&there).write(dot(2, 1), at(3), 3).add("hits", 7).finish();
/// there.merge_under(None, cells);
/// here.merge(&there);
/// assert_eq!(OrMapView::new(&here).get("hits", 4).map(|field| field.sum), Some(7));
/// ```
#[derive(Clone, Debug)]
pub struct OrMapView<'a> {
    pub(crate) entity: &'a Entity,
    /// Sorted by path, then the latest first.
    pub(crate) entries: Vec<Entry<'a>>,
    /// The creations of the map itself, the latest first.
    pub(super) creations: Vec<Entry<'a>>,
    pub(super) masks: BTreeMap<Path<'a>, Mask>,
    /// The values that are stored although a [`Cancellation`] covers them.
    pub(crate) cancelled: Vec<Entry<'a>>,
    /// Sorted by name, then by owner. One of them may be the sum of a chunk of slots:
    /// [`Self::single_slots`] and [`Self::slot`] return the slots as they are stored.
    pub(crate) slots: Vec<StoredSlot<'a>>,
    pub(crate) lifetimes: Cow<'a, Lifetimes>,
    /// The cells of the lifetimes and of the cancellations.
    pub(crate) metadata: Vec<(&'a FieldKey, &'a Cell)>,
    pub(crate) cancellations: Vec<(&'a FieldKey, &'a Cancellation)>,
    /// In a view of some fields: the values of the other fields.
    pub(crate) omitted: Vec<GenerationSum>,
    pub(super) selected_members: SelectedMembers,
}

/// The merged masks of one path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mask {
    pub(super) values: BTreeSet<ValueId>,
    /// True if a value may not be erased: only a cancellation or a hiding mask names it.
    pub(super) is_dirty: bool,
}

/// The merged cells of one slot.
#[derive(Clone, Debug)]
pub(crate) struct StoredSlot<'a> {
    pub(crate) name: &'a str,
    pub(crate) key: &'a FieldKey,
    /// The latest cell.
    pub(crate) cell: &'a Cell,
    pub(crate) slot: Cow<'a, Slot>,
    /// True if a [`Cancellation`] has raised the baseline above that of the cells.
    pub(crate) is_dirty: bool,
    pub(crate) creates_map: bool,
    /// The chunk, if this is the sum of its slots. The key and the cell are those of the first.
    pub(crate) summed: Option<&'a Chunk>,
}

impl<'a> StoredSlot<'a> {
    fn new(key: &'a FieldKey, cell: &'a Cell, slot: &'a Slot) -> Self {
        Self {
            name: field_name(key),
            key,
            cell,
            slot: Cow::Borrowed(slot),
            is_dirty: false,
            creates_map: !content(cell).is_some_and(Content::is_edit),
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

impl<'a> OrMapView<'a> {
    /// Creates a view of `entity`. It visits each cell at most once, and copies no value.
    #[must_use]
    pub fn new(entity: &'a Entity) -> Self {
        if let Some(root) = entity.fields.root()
            && entity.is_large()
        {
            let mut selection = Self::selection(entity);
            selection.add(root, &mut |_| false);
            Self::from_selection(entity, selection)
        } else {
            Self::from_fields(entity, entity.fields())
        }
    }

    /// Returns the entity of which this is a view.
    #[must_use]
    pub const fn entity(&self) -> &'a Entity {
        self.entity
    }

    /// Returns the view of all fields, also if this one leaves out some.
    pub(super) fn completed(&self) -> Cow<'_, Self> {
        if self.omitted.is_empty() {
            Cow::Borrowed(self)
        } else {
            Cow::Owned(Self::new(self.entity))
        }
    }

    /// Returns the members that this view has of the object at `path`; `None` if it has all.
    #[must_use]
    pub fn selected_members(&self, path: &Path<'_>) -> Option<&BTreeSet<String>> {
        if self.selected_members.is_empty() {
            return None;
        }
        self.selected_members.get(&path.to_string())
    }

    /// Returns an empty selection of the fields of `entity`.
    pub(super) fn selection(entity: &'a Entity) -> Selection<'a> {
        let metadata = Self::from_fields(entity, Self::metadata_fields(entity));
        Selection::new(
            metadata
                .cancellations
                .is_empty()
                .then(|| metadata.lifetimes.into_owned()),
        )
    }

    /// Creates a view of some fields and sums. They must include [`Self::metadata_fields`].
    pub(super) fn from_selection(entity: &'a Entity, selection: Selection<'a>) -> Self {
        let mut map = Self::from_fields(entity, selection.fields.into_iter());
        if selection.sums.is_empty() {
            return map;
        }
        let mut sums = Vec::with_capacity(selection.sums.len() + map.slots.len());
        for (chunk, sum) in selection.sums {
            let (key, field) = chunk.first();
            let mut stored = StoredSlot::new(key, field.winner(), &sum.slot);
            stored.summed = Some(chunk);
            stored.resolve(&map.lifetimes, Timestamp::MAX);
            sums.push(stored);
        }
        sums.append(&mut map.slots);
        sums.sort_by_key(|sum| (sum.name, sum.slot.owner));
        Self { slots: sums, ..map }
    }

    /// Returns the cancellations and the deadlines, which apply to all fields.
    pub(super) fn metadata_fields(
        entity: &'a Entity,
    ) -> impl Iterator<Item = (&'a FieldKey, &'a Field)> {
        let lifetimes = entity.fields.get(&lifetimes_key());
        entity.fields_with_prefix("-").chain(lifetimes)
    }

    /// Creates a view of some fields of `entity`, which are sorted by key.
    pub(crate) fn from_fields(
        entity: &'a Entity,
        fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>,
    ) -> Self {
        let mut map = Self {
            entity,
            entries: Vec::with_capacity(fields.size_hint().0),
            creations: Vec::new(),
            masks: BTreeMap::new(),
            cancelled: Vec::new(),
            slots: Vec::new(),
            lifetimes: Cow::Borrowed(&NO_LIFETIMES),
            metadata: Vec::new(),
            cancellations: Vec::new(),
            omitted: Vec::new(),
            selected_members: SelectedMembers::new(),
        };
        for (key, cell) in
            fields.flat_map(|(key, field)| field.cells().map(move |cell| (key, cell)))
        {
            map.add_cell(key, cell);
        }
        map.finish();
        map
    }

    /// Sorts the cells that were added, and applies their lifetimes and cancellations.
    fn finish(&mut self) {
        // The keys of ordinary values have the order of their names.
        let mut ends = self.entries.first().into_iter().chain(self.entries.last());
        if !ends.all(|entry| is_value_key(entry.key)) {
            self.entries
                .sort_by_key(|entry| (entry.name, entry.members, entry.latest_first()));
        }
        self.creations.sort_by_key(Entry::latest_first);
        self.slots.sort_by_key(|stored| stored.name);
        if !self.lifetimes.is_empty() {
            for entry in self.entries.iter_mut().chain(&mut self.creations) {
                entry.generation = self.lifetimes.resolve(entry.generation);
            }
        }
        if !self.cancellations.is_empty() {
            self.apply_cancellations();
        }
        for stored in &mut self.slots {
            // A repair of the clock corrects only the time of the cell.
            stored.resolve(&self.lifetimes, stored.cell.rank.time());
        }
    }

    fn add_cell(&mut self, key: &'a FieldKey, cell: &'a Cell) {
        match content(cell) {
            Some(Content::Creation(_)) if is_map_creation(key) => {
                self.creations.extend(Entry::new(key, cell));
            }
            Some(Content::Value(..) | Content::TaggedValue(_) | Content::Creation(_)) => {
                self.entries.extend(Entry::new(key, cell));
            }
            Some(content @ (Content::Slot(slot) | Content::EditSlot(slot))) => {
                match self.slots.last_mut() {
                    Some(stored) if stored.key == key => {
                        stored.slot.to_mut().merge(slot);
                        stored.creates_map &= !content.is_edit();
                    }
                    Some(_) | None => self.slots.push(StoredSlot::new(key, cell, slot)),
                }
            }
            Some(content @ (Content::Mask(values) | Content::HidingMask(values))) => {
                let (field, members) = split_key(key);
                let mask = self.masks.entry(Path::new(field, members)).or_default();
                mask.values.extend(values);
                mask.is_dirty |= matches!(content, Content::HidingMask(_));
            }
            Some(Content::Lifetimes(lifetimes)) => {
                self.lifetimes.to_mut().merge(lifetimes);
                self.metadata.push((key, cell));
            }
            Some(Content::Cancellation(cancellation)) => {
                self.cancellations.push((key, cancellation));
                self.metadata.push((key, cell));
            }
            Some(Content::Corrections(_) | Content::LastDeadline(_)) | None => {}
        }
    }

    /// Returns the field `name`, if it is live at `now_ms`. It is hidden unless the map
    /// [exists](Self::exists).
    #[must_use]
    pub fn get(&self, name: &str, now_ms: u64) -> Option<LiveField<'a>> {
        let value = self.values(name, now_ms).next();
        let increments = self.increments(name, now_ms);
        Some(LiveField {
            bytes: value.map(|entry| entry.bytes),
            sum: increments.map_or(0, |(sum, _)| sum),
            cell: value
                .map(|entry| entry.cell)
                .or(increments.map(|(_, cell)| cell))?,
        })
    }

    /// Returns the live values of a field. The first is visible, and the others are conflicts.
    pub fn values(&self, name: &str, now_ms: u64) -> impl Iterator<Item = &Entry<'a>> {
        self.entries_of(name)
            .iter()
            .take_while(|entry| entry.members.is_empty())
            .filter(move |entry| entry.is_live(now_ms))
    }

    /// Returns the live writes at a field and below it: by path, then the latest first.
    pub fn writes(&self, name: &str, now_ms: u64) -> impl Iterator<Item = &Entry<'a>> {
        self.entries_of(name)
            .iter()
            .filter(move |entry| entry.is_live(now_ms))
    }

    /// Returns the fields of a map with writes that `known` lacks. Returns `None` if such a write
    /// can change any field, as a new lifetime can.
    #[must_use]
    pub fn fields_written_after(
        entity: &'a Entity,
        known: &VersionVector,
    ) -> Option<BTreeSet<&'a str>> {
        entity
            .cells()
            .filter(|(key, cell)| {
                !known.covers(cell.dot) && !key.is_edit_marker() && !is_map_creation(key)
            })
            .map(|(key, _)| (is_nested(key) || value_path(key).is_some()).then(|| split_key(key).0))
            .collect()
    }

    /// Returns the sum of the live increments of a field, and the cell of one of them.
    #[must_use]
    pub fn increments(&self, name: &str, now_ms: u64) -> Option<(i128, &'a Cell)> {
        self.slots_of(Some(name))
            .iter()
            .filter_map(|stored| Some((stored.slot.sum(now_ms)?, stored.cell)))
            .reduce(|(sum, cell), (more, _)| (sum.saturating_add(more), cell))
    }

    /// Returns the names of the fields with live writes, sorted. Hidden writes count too.
    #[must_use]
    pub fn names(&self, now_ms: u64) -> Vec<&'a str> {
        let values = self.entries.iter().filter(|entry| entry.is_live(now_ms));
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
        self.exists(now_ms).then_some(latest.deadline)
    }

    /// Returns the time of the latest live value or increment.
    #[must_use]
    pub fn updated(&self, now_ms: u64) -> Timestamp {
        self.updated_among(now_ms, |_| true).unwrap_or_default()
    }

    /// Like [`Self::updated`], without the values for which `counts` is false. Returns `None` if
    /// nothing is left.
    #[must_use]
    pub fn updated_among(
        &self,
        now_ms: u64,
        counts: impl Fn(&Entry<'a>) -> bool,
    ) -> Option<Timestamp> {
        let values = self
            .entries
            .iter()
            .filter(|entry| counts(entry))
            .map(|entry| (entry.generation, entry.cell.rank.time()));
        let writes = values.chain(self.runs().map(|run| (run.generation, run.time)));
        let live = writes.filter(|(generation, _)| generation.is_live(now_ms));
        live.map(|(_, time)| time).max()
    }

    /// Returns the time of the latest live creation of the map.
    #[must_use]
    pub fn created(&self, now_ms: u64) -> Option<Timestamp> {
        let latest = self.creations.iter().find(|entry| entry.is_live(now_ms))?;
        Some(latest.cell.rank.time())
    }

    /// Returns true if there is anything to cancel, even if it has expired.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.stored_generations().next().is_some()
    }

    /// Returns the generation of each value and each run of increments. Of the generations in a
    /// sum, which have the same deadline, it returns only the greatest.
    pub(crate) fn generations(&self) -> impl Iterator<Item = Generation> {
        let of_values = self.entries.iter().map(|entry| entry.generation);
        let of_runs = self.runs().map(|run| run.generation);
        let omitted = self.omitted.iter().map(|omitted| omitted.generation);
        of_values.chain(of_runs).chain(omitted)
    }

    /// Like [`Self::generations`], with those of creations and masked values.
    pub(super) fn stored_generations(&self) -> impl Iterator<Item = Generation> {
        self.generations()
            .chain(self.all_entries().map(|entry| entry.generation))
    }

    /// Returns the end of each slot that has increments.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (Origin, Count)> {
        self.single_slots(None)
            .filter_map(|stored| Some((stored.slot.owner, stored.slot.runs.last()?.end)))
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.slots.iter().flat_map(|stored| &stored.slot.runs)
    }

    /// Returns the entries, and the creations of the map.
    pub(super) fn all_entries(&self) -> impl Iterator<Item = &Entry<'a>> {
        self.entries.iter().chain(&self.creations)
    }

    /// Returns the entries of the field `name`. Those of its members come last.
    fn entries_of(&self, name: &str) -> &[Entry<'a>] {
        let rest = &self.entries[self.entries.partition_point(|entry| entry.name < name)..];
        &rest[..rest.partition_point(|entry| entry.name == name)]
    }

    /// Returns the entries at `path` and below it.
    pub(super) fn entries_below(&self, path: &Path<'_>) -> &[Entry<'a>] {
        let rest = self.entries_from(path);
        &rest[..rest.partition_point(|entry| entry.path().starts_with(path))]
    }

    /// Returns the entries at `path`, the latest first.
    pub(super) fn entries_at(&self, path: &Path<'_>) -> &[Entry<'a>] {
        let rest = self.entries_from(path);
        let is_at_path =
            |entry: &&Entry<'_>| entry.name == path.field && entry.members == path.members;
        &rest[..rest.iter().take_while(is_at_path).count()]
    }

    fn entries_from(&self, path: &Path<'_>) -> &[Entry<'a>] {
        let start = (path.field, &*path.members);
        &self.entries[self
            .entries
            .partition_point(|entry| (entry.name, entry.members) < start)..]
    }

    /// Returns true if each value is a whole field, in which no patch has changed a member.
    #[must_use]
    pub fn is_flat(&self) -> bool {
        self.entity.fields.totals().nested == 0 && self.masks.is_empty()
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
            let fields = stored.summed.map_or_default(Chunk::iter);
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

    /// Like [`Self::stored_generations`], with all those that a sum stands for.
    pub(crate) fn all_generations(&self) -> BTreeSet<Generation> {
        let mut generations: BTreeSet<_> = self.stored_generations().collect();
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
        let Some(name) = name else {
            return &self.slots;
        };
        let rest = &self.slots[self.slots.partition_point(|stored| stored.name < name)..];
        &rest[..rest.partition_point(|stored| stored.name == name)]
    }
}
