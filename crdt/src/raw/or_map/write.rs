//! Builds the cells of one write to an observed-remove map.

use std::collections::BTreeSet;

use super::{
    Count, Deadline, EarlierEdits, Generation, OrMapView,
    keys::{cancellation_key, cleared_key, content, lifetimes_key, register_key, slot_key},
    lifetimes::GenerationId,
    part::{Cancellation, Content},
    slot::Slot,
};
use crate::raw::{
    CausalContext, Cell, Dot, Field, FieldCell, FieldKey, FieldOutcome, HiddenValues, Observation,
    OfflineWrite, Origin, Rank, Timestamp, Value,
};

/// Maximum number of offline edits of one key that wait for writes which their clients had read.
/// A further edit cancels only what the replica has.
pub(super) const MAX_PENDING_EDITS: usize = 64;

/// One write to an [`OrMapView`]. It has observed all that the replica has, unless it is
/// [offline](Self::offline).
#[derive(Debug)]
pub struct OrMapWrite<'a> {
    pub(super) map: &'a OrMapView<'a>,
    pub(super) dot: Dot,
    pub(super) time: Timestamp,
    pub(super) now_ms: u64,
    pub(super) client: Option<(&'a Observation, OfflineWrite<'a>)>,
    /// The generation that new data joins; `None` if the key is absent for the writer.
    pub(super) generation: Option<Generation>,
    /// True if the new data does not create the map.
    pub(super) is_edit: bool,
    /// The id of the offline edit, for the values that masks can name.
    pub(super) edit_id: Option<[u8; 16]>,
    /// See [`Self::protect`].
    pub(super) protected: Option<&'a [String]>,
    /// See [`Self::keep`].
    pub(super) hidden: Option<&'a HiddenValues>,
    /// A later cell replaces an earlier one of the same field.
    cells: Vec<FieldCell>,
    /// For an offline edit whose client has read more than this replica has.
    pub(super) cancellation: Option<Cancellation>,
    /// The edits of the same client that it cancels too.
    pub(super) earlier_edits: Option<EarlierEdits>,
    /// The paths below the fields for that cancellation.
    pub(super) cancelled_paths: BTreeSet<Option<String>>,
}

impl OrMapView<'_> {
    /// Begins the write `dot` at `time`. Data that has expired at `now_ms` counts as absent.
    #[must_use]
    pub fn write(&self, dot: Dot, time: Timestamp, now_ms: u64) -> OrMapWrite<'_> {
        OrMapWrite {
            map: self,
            dot,
            time,
            now_ms,
            client: None,
            generation: self.generations().max().filter(|_| self.exists(now_ms)),
            is_edit: false,
            edit_id: None,
            protected: None,
            hidden: None,
            cancelled_paths: BTreeSet::new(),
            cells: Vec::new(),
            cancellation: None,
            earlier_edits: None,
        }
    }
}

impl<'a> OrMapWrite<'a> {
    /// Makes this the `edit` of a client that had observed only `observation`. `is_behind` says
    /// that this replica lacks some of that. The edit then cancels those writes when they arrive,
    /// so pass true only if they are known to exist.
    #[must_use]
    pub fn offline(
        mut self,
        observation: &'a Observation,
        edit: OfflineWrite<'a>,
        is_behind: bool,
    ) -> Self {
        // The client's earlier edits may have ended the generation that it read, or begun another.
        let read = self.generation_read(observation);
        // A renewal counts although the client missed it. A new generation would cancel the data.
        let generations = read
            .into_iter()
            .chain(observation.own_generations(self.map))
            .filter_map(|generation| {
                let current = self.map.lifetimes.resolve(generation);
                generation
                    .max(current)
                    .is_live(edit.edit_time.unix_ms())
                    .then_some(current)
            });
        self.generation = generations.max();
        self.client = Some((observation, edit));
        let pending = self.map.cancellations.iter();
        let pending = pending.filter(|(_, cancellation)| !cancellation.observation.is_empty());
        if is_behind && pending.count() < MAX_PENDING_EDITS {
            let mut observation = observation.clone();
            if !observation.dots.is_empty() {
                observation.time = observation.time.max(edit.edit_time);
            }
            self.cancellation = Some(Cancellation {
                observation,
                fields: BTreeSet::new(),
            });
        }
        self
    }

    /// Returns the generation that a client had read, unless the client has deleted the map since.
    fn generation_read(&self, observation: &Observation) -> Option<Generation> {
        let mut markers = self.map.entity.cells_of(&cleared_key());
        // Two nodes can apply one deletion. If the client has read one copy, it has observed the
        // other too. But that deletion is from before the reading, and has not ended what was read.
        let has_cleared = markers.any(|marker| {
            observation.is_own(marker.dot) && !self.has_read_duplicate(observation, marker.dot)
        });
        observation.generation.filter(|_| !has_cleared)
    }

    /// Returns true if the client has read another write of the offline edit that `dot` applied.
    fn has_read_duplicate(&self, observation: &Observation, dot: Dot) -> bool {
        self.map.entity.duplicated_edit_markers().any(|field| {
            field.cells().any(|cell| cell.dot == dot)
                && field
                    .cells()
                    .any(|cell| observation.has_read_write(cell.dot))
        })
    }

    /// Returns true if the map that an offline client had read had expired before its edit.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        self.generation.is_none()
            && self
                .client
                .is_some_and(|(observation, _)| self.generation_read(observation).is_some())
    }

    /// Returns the map before the write.
    #[must_use]
    pub const fn map(&self) -> &'a OrMapView<'a> {
        self.map
    }

    /// Makes this an edit: its data is visible only while another write has created the map.
    pub const fn edit(&mut self) -> &mut Self {
        self.is_edit = true;
        self
    }

    /// Makes this write keep these values, although the writer has observed them.
    pub fn keep(&mut self, hidden: &'a HiddenValues) -> &mut Self {
        self.hidden = Some(hidden).filter(|hidden| !hidden.is_empty());
        self
    }

    /// Runs a `removal`, which also cancels the values of [`Self::keep`].
    pub fn removing(&mut self, removal: impl FnOnce(&mut Self)) {
        let hidden = self.hidden.take();
        removal(self);
        self.hidden = hidden;
    }

    /// Returns true if the write may cancel the data at `path` that has not arrived yet. A
    /// cancellation cannot leave out a hidden value.
    pub(super) fn may_cancel_later<'n>(&self, path: impl IntoIterator<Item = &'n str>) -> bool {
        self.cancellation.is_some() && self.hidden.is_none_or(|hidden| !hidden.may_overlap(path))
    }

    /// Lets this write join the hidden edits of an absent map. Otherwise it would cancel them.
    pub fn keep_hidden_edits(&mut self) -> &mut Self {
        self.generation = self.map.generations().max();
        self
    }

    /// Names the next values after an offline edit, which another node may write too. Then a mask
    /// applies to both copies. Only objects need that.
    pub const fn name_values(&mut self, edit_id: Option<[u8; 16]>) -> &mut Self {
        self.edit_id = edit_id;
        self
    }

    /// Stores the value of a key-value, or deletes it. Returns the later cell to which an offline
    /// edit loses, if there is one. The edit cancels the increments that it observed in any case.
    pub fn set_register(&mut self, value: Option<(Vec<u8>, Deadline)>) -> Option<&'a Cell> {
        self.cancel_increments(None);
        let value = value.map_or(Value::Tombstone, |(bytes, deadline)| {
            Content::Value(self.new_generation(deadline), bytes.into()).into()
        });
        let key = register_key();
        let nothing = CausalContext::default();
        let stored = self.map.entity.field(&key).map(Field::winner);
        let Some(edit) = self.client_edit(stored, &nothing) else {
            self.replace(key, value);
            return None;
        };
        match edit.decide(key.clone(), value, self.dot) {
            FieldOutcome::Written(cell) | FieldOutcome::Beaten(cell, _) => {
                self.cells.push(cell);
                None
            }
            FieldOutcome::Unchanged | FieldOutcome::Lost(_) => {
                // Only increments are left to cancel.
                self.cancellation
                    .take_if(|cancellation| cancellation.observation.counts.is_empty());
                stored
            }
        }
    }

    /// Cancels all that the writer has observed.
    pub fn clear(&mut self) -> &mut Self {
        self.assume_absent().cancel_all()
    }

    /// Says that the map is absent for the writer, so that new data begins a generation.
    pub fn assume_absent(&mut self) -> &mut Self {
        if self.protected.is_some() && self.map.exists(self.now_ms) {
            return self;
        }
        self.generation = None;
        if self
            .client
            .is_some_and(|(observation, _)| observation.generation.is_some())
            && self.map.has_data()
        {
            self.replace(cleared_key(), Value::Tombstone);
        }
        self
    }

    /// Cancels all that the writer has observed, and begins a generation.
    pub fn reset(&mut self, deadline: Deadline) -> &mut Self {
        self.generation = Some(self.new_generation(deadline));
        self.cancel_all()
    }

    /// Adds `by` to the number in the field `name`. No other call of this write may change it.
    pub fn add(&mut self, name: &str, by: impl Into<i128>) -> &mut Self {
        let (key, mut slot) = self.slot(name, self.dot.replica.into());
        slot.add(by.into(), self.join(), self.dot.seq, self.time);
        if self.is_edit {
            self.replace(key, Content::EditSlot(Box::new(slot)).into());
        } else {
            self.replace(key, Content::Slot(Box::new(slot)).into());
        }
        self
    }

    /// Raises the absolute count of the external writer `name`.
    pub(crate) fn raise_external(&mut self, name: &str, count: u64) -> &mut Self {
        let (key, mut slot) = self.slot(name, Origin::EXTERNAL);
        slot.push(Count::absolute(count.into()), self.join(), self.time);
        self.replace_slot(&key, slot);
        self
    }

    /// Like [`Self::raise_external`], and cancels the count, so that only later ones add to it.
    pub(crate) fn raise_cancelled(&mut self, name: &str, count: u64) {
        let (key, mut slot) = self.slot(name, Origin::EXTERNAL);
        slot.cancel(Count::absolute(count.into()));
        self.replace_slot(&key, slot);
    }

    /// Returns the slot to which this write can add. If the key is absent, all of it is cancelled.
    fn slot(&self, name: &str, owner: Origin) -> (FieldKey, Slot) {
        let Some(stored) = self.map.slot(name, owner) else {
            return (slot_key(name, owner), Slot::new(owner));
        };
        let mut slot = Slot::clone(&stored.slot);
        if self.generation.is_none() || !self.map.exists(self.now_ms) {
            slot.cancel(slot.end());
        }
        (stored.key.clone(), slot)
    }

    /// Sets the deadline of the live generations.
    pub fn expire(&mut self, deadline: Deadline) -> &mut Self {
        if self.generation.is_none() {
            return self;
        }
        let generations = self.map.all_generations();
        let mut lifetimes = self.map.lifetimes.clone().into_owned();
        for generation in generations
            .iter()
            .filter(|generation| generation.is_live(self.now_ms))
        {
            lifetimes.set(generation.id, deadline, self.dot);
        }
        lifetimes.compact(&generations.iter().map(|generation| generation.id).collect());
        self.replace(
            lifetimes_key(),
            Content::Lifetimes(Box::new(lifetimes)).into(),
        );
        self
    }

    /// Adds a tombstone that cancels nothing, so that the write happens even if it changes no data.
    pub fn touch(&mut self) -> &mut Self {
        self.replace(FieldKey::Attribute("".into()), Value::Tombstone);
        self
    }

    /// Returns the cells; none if the write changes nothing.
    #[must_use]
    pub fn finish(&mut self) -> Vec<FieldCell> {
        if let Some(Cancellation {
            observation,
            fields,
        }) = self.cancellation.take()
        {
            let paths = core::mem::take(&mut self.cancelled_paths);
            let earlier = self.earlier_edits.take();
            // Even without a field, it tells the client's later removals that edits may be missing.
            let is_note = earlier.is_some() && paths.is_empty();
            for (is_nested, fields) in [(false, fields), (true, paths)] {
                if !fields.is_empty() || (is_note && !is_nested) {
                    let key = cancellation_key(self.dot, earlier.as_ref(), is_nested);
                    let observation = observation.clone();
                    let cancellation = Box::new(Cancellation {
                        observation,
                        fields,
                    });
                    self.replace(key, Content::Cancellation(cancellation).into());
                }
            }
        }
        let mut cells = core::mem::take(&mut self.cells);
        cells.sort_by(|one, other| one.field.cmp(&other.field));
        cells.dedup_by(|later, retained| {
            let replaces = later.field == retained.field;
            if replaces {
                core::mem::swap(later, retained);
            }
            replaces
        });
        cells
    }

    /// Returns true if this write has begun a generation.
    pub(super) fn is_new_generation(&self) -> bool {
        self.generation
            .is_some_and(|generation| generation.id == GenerationId::new(self.dot, self.time))
    }

    pub(super) fn new_generation(&self, deadline: Deadline) -> Generation {
        let id = GenerationId::new(self.dot, self.time);
        Generation { deadline, id }
    }

    /// Returns the generation for new data. The first write to an absent key begins one.
    pub(super) fn join(&mut self) -> Generation {
        if self.generation.is_none()
            && self
                .client
                .is_none_or(|(observation, _)| observation.has_read())
        {
            // A client that has cleared the map has cancelled its reading with that edit. But that
            // may be a repeat from before the reading, so data that is on its way must stay.
            let has_cleared = self.client.is_some_and(|(observation, _)| {
                observation.generation.is_some() && self.generation_read(observation).is_none()
            });
            let paused = self.cancellation.take_if(|_| has_cleared);
            self.cancel_all();
            self.cancellation = self.cancellation.take().or(paused);
        }
        let new = self.new_generation(Deadline::Never);
        *self.generation.get_or_insert(new)
    }

    /// Returns the client's edit of a field, with a time above all that the client had observed.
    pub(super) fn client_edit<'e>(
        &self,
        cells: impl IntoIterator<Item = &'a Cell>,
        nothing: &'e CausalContext,
    ) -> Option<OfflineWrite<'e>>
    where
        'a: 'e,
    {
        let (observation, edit) = self.client?;
        let ranks = cells
            .into_iter()
            .filter(|cell| observation.covers(cell.dot))
            .map(|cell| cell.rank);
        let observed = ranks.fold(edit.observed.max(Rank::at(observation.time)), Rank::max);
        Some(OfflineWrite {
            observed,
            seen: nothing,
            ..edit
        })
    }

    /// Cancels the observed increments of one field, or of all.
    pub fn cancel_increments(&mut self, name: Option<&str>) {
        self.cancel_increments_in(self.map, name);
    }

    pub(super) fn cancel_increments_in(&mut self, map: &OrMapView<'_>, name: Option<&str>) {
        if self.may_cancel_later(name)
            && let Some(cancellation) = &mut self.cancellation
        {
            cancellation.fields.insert(name.map(str::to_owned));
        }
        for stored in map.single_slots(name) {
            let mut slot = Slot::clone(&stored.slot);
            let prefix = match self.client {
                Some((observation, _)) if observation.has_read() => slot.observed_by(observation),
                Some((_, edit)) if slot.runs.iter().any(|run| run.time >= edit.edit_time) => {
                    continue;
                }
                Some(_) | None => slot.end(),
            };
            if slot.cancel(prefix) {
                self.replace_slot(stored.key, slot);
            }
        }
    }

    pub(crate) fn replace_slot(&mut self, key: &FieldKey, slot: Slot) {
        let mut cells = self.map.entity.cells_of(key);
        let content = if cells.any(|cell| content(cell).is_some_and(Content::is_edit)) {
            Content::EditSlot(Box::new(slot))
        } else {
            Content::Slot(Box::new(slot))
        };
        self.replace(key.clone(), content.into());
    }

    /// Replaces all cells of a field.
    pub(crate) fn replace(&mut self, key: FieldKey, value: Value) {
        let is_attribute = key.attribute().is_some();
        let seen = is_attribute.then(|| self.map.entity.field(&key).map(Field::seen));
        // A marker has no time, so it hides no concurrent cell.
        let is_marker = is_attribute && value == Value::Tombstone;
        let rank = if is_marker {
            Rank::default()
        } else {
            Rank::at(self.time)
        };
        self.push(key, rank, seen.flatten().unwrap_or_default(), value);
    }

    pub(super) fn push(&mut self, field: FieldKey, rank: Rank, seen: CausalContext, value: Value) {
        let cell = FieldCell::new(field, rank, self.dot, seen, value);
        self.cells.push(cell);
    }
}
