//! Builds the cells of one write to an observed-remove map.

use std::collections::BTreeSet;

use super::{
    Count, Deadline, Entry, Generation, OrMap,
    keys::{
        cancellation_key, cleared_key, lifetimes_key, register_key, single_value_key, slot_key,
        value_key,
    },
    lifetimes::GenerationId,
    part::{Cancellation, Content},
    slot::Slot,
};
use crate::raw::{
    CausalContext, Cell, Dot, Field, FieldCell, FieldKey, FieldOutcome, Observation, OfflineWrite,
    Origin, Rank, Timestamp, Value,
};

/// Maximum number of offline edits of one key that wait for writes which their clients had read.
/// A further edit cancels only what the replica has.
const MAX_PENDING_EDITS: usize = 64;
/// Maximum number of unobserved values that stay beside the value of an offline edit.
const MAX_CONFLICTS: usize = 16;

/// One write to an [`OrMap`]. It has observed all that the replica has, unless it is
/// [offline](Self::offline).
#[derive(Debug)]
pub struct OrMapWrite<'a> {
    map: &'a OrMap<'a>,
    dot: Dot,
    time: Timestamp,
    now_ms: u64,
    client: Option<(&'a Observation, OfflineWrite<'a>)>,
    /// The generation that new data joins; `None` if the key is absent for the writer.
    generation: Option<Generation>,
    /// A later cell replaces an earlier one of the same field.
    cells: Vec<FieldCell>,
    cancellation: Option<Cancellation>,
}

impl OrMap<'_> {
    /// Begins the write `dot` at `time`. Data that has expired at `now_ms` counts as absent.
    #[must_use]
    pub fn write(&self, dot: Dot, time: Timestamp, now_ms: u64) -> OrMapWrite<'_> {
        OrMapWrite {
            map: self,
            dot,
            time,
            now_ms,
            client: None,
            generation: self
                .generations()
                .max()
                .filter(|generation| generation.is_live(now_ms)),
            cells: Vec::new(),
            cancellation: None,
        }
    }
}

impl<'a> OrMapWrite<'a> {
    /// Makes this the `edit` of a client that had observed only `observation`. `is_behind` says
    /// that this replica lacks some of that.
    #[must_use]
    pub fn offline(
        mut self,
        observation: &'a Observation,
        edit: OfflineWrite<'a>,
        is_behind: bool,
    ) -> Self {
        // The client's earlier edits may have ended the generation that it read, or begun another.
        let markers = self.map.entity.field(&cleared_key());
        let has_cleared = markers
            .into_iter()
            .flat_map(Field::cells)
            .any(|marker| observation.is_own(marker.dot));
        let read = observation.generation.filter(|_| !has_cleared);
        let own = self
            .map
            .entries
            .iter()
            .filter(|entry| observation.is_own(entry.cell.dot));
        // A renewal counts although the client missed it. A new generation would cancel the data.
        let generations = read
            .into_iter()
            .chain(own.map(|entry| entry.generation))
            .filter_map(|generation| {
                let current = self.map.lifetimes.resolve(generation);
                generation
                    .max(current)
                    .is_live(edit.edit_time.unix_ms())
                    .then_some(current)
            });
        self.generation = generations.max();
        self.client = Some((observation, edit));
        if is_behind && self.map.cancellations.len() < MAX_PENDING_EDITS {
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

    /// Stores the value of a key-value, or deletes it. Returns the later cell to which an offline
    /// edit loses, if there is one. The edit cancels the increments that it observed in any case.
    pub fn set_register(&mut self, value: Option<(Vec<u8>, Deadline)>) -> Option<&'a Cell> {
        self.cancel_increments(None);
        let value = value.map_or(Value::Tombstone, |(bytes, deadline)| {
            Content::Value(self.new_generation(deadline), bytes).into()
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
        self.generation = None;
        if self
            .client
            .is_some_and(|(observation, _)| observation.generation.is_some())
            && self.map.has_data()
        {
            self.replace(cleared_key(), Value::Tombstone);
        }
        self.cancel(None)
    }

    /// Cancels all that the writer has observed, and begins a generation.
    pub fn reset(&mut self, deadline: Deadline) -> &mut Self {
        self.generation = Some(self.new_generation(deadline));
        self.cancel(None)
    }

    /// Cancels what the writer has observed of the field `name`.
    pub fn remove(&mut self, name: &str) -> &mut Self {
        self.cancel(Some(name))
    }

    /// Replaces what the writer has observed of the field `name` by a value.
    pub fn set(&mut self, name: &str, bytes: Vec<u8>) -> &mut Self {
        let value = Content::Value(self.join(), bytes).into();
        self.cancel_increments(Some(name));
        let mut field = value_key(name);
        let entries = self.map.entries_of(Some(name));
        let nothing = CausalContext::default();
        let Some(edit) = self.client_edit(entries.iter().map(|entry| entry.cell), &nothing) else {
            if entries.iter().any(|entry| *entry.key != field) {
                self.cancel_values(entries, |_| true);
            }
            self.replace(field, value);
            return self;
        };
        let rank = edit.rank(&field);
        let is_observed = self.is_observed();
        let staying: Vec<_> = entries
            .iter()
            .filter(|entry| !is_observed(entry))
            .take(MAX_CONFLICTS)
            .collect();
        self.cancel_values(entries, |entry| {
            staying.iter().all(|other| other.cell.dot != entry.cell.dot)
        });
        if staying
            .iter()
            .any(|entry| *entry.key == field && entry.cell.dot.replica == self.dot.replica)
        {
            field = single_value_key(name, self.dot);
        }
        let seen = self.context(&field, staying);
        self.push(field, rank, seen, value);
        self
    }

    /// Writes the visible value of the field `name` again, which cancels its conflicts. Unlike
    /// [`Self::set`], it keeps the increments. Not for offline edits.
    pub fn dismiss_conflicts(&mut self, name: &str) -> &mut Self {
        let map = self.map;
        if let Some(visible) = map.values(name, self.now_ms).next() {
            let value = Content::Value(self.join(), visible.bytes.to_vec()).into();
            self.cancel_values(map.entries_of(Some(name)), |_| true);
            self.replace(value_key(name), value);
        }
        self
    }

    /// Adds `by` to the number in the field `name`. No other call of this write may change it.
    pub fn add(&mut self, name: &str, by: impl Into<i128>) -> &mut Self {
        let (key, mut slot) = self.slot(name, self.dot.replica.into());
        slot.add(by.into(), self.join(), self.dot.seq, self.time);
        self.replace(key, Content::Slot(Box::new(slot)).into());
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
        if self.generation.is_none() || self.map.deadline(self.now_ms).is_none() {
            slot.cancel(slot.end());
        }
        (FieldKey::clone(&stored.key), slot)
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
        self.replace(FieldKey::Attribute(String::new()), Value::Tombstone);
        self
    }

    /// Returns the cells; none if the write changes nothing.
    #[must_use]
    pub fn finish(&mut self) -> Vec<FieldCell> {
        if let Some(cancellation) = self
            .cancellation
            .take_if(|cancellation| !cancellation.fields.is_empty())
        {
            self.replace(
                cancellation_key(self.dot),
                Content::Cancellation(Box::new(cancellation)).into(),
            );
        }
        let mut cells = core::mem::take(&mut self.cells);
        cells.reverse();
        cells.sort_by(|one, other| one.field.cmp(&other.field));
        cells.dedup_by(|one, other| one.field == other.field);
        cells
    }

    fn new_generation(&self, deadline: Deadline) -> Generation {
        let id = GenerationId {
            time: self.time,
            origin: self.dot.replica.into(),
        };
        Generation { deadline, id }
    }

    /// Returns the generation for new data. The first write to an absent key begins one.
    fn join(&mut self) -> Generation {
        if self.generation.is_none()
            && self
                .client
                .is_none_or(|(observation, _)| observation.has_read())
        {
            self.cancel(None);
        }
        let new = self.new_generation(Deadline::Never);
        *self.generation.get_or_insert(new)
    }

    /// Returns the client's edit of a field, with a time above all that the client had observed.
    fn client_edit<'e>(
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
        let frontier = ranks.fold(edit.frontier.max(Rank::at(observation.time)), Rank::max);
        Some(OfflineWrite {
            frontier,
            seen: nothing,
            ..edit
        })
    }

    fn is_observed(&self) -> impl Fn(&Entry<'_>) -> bool + use<'a> {
        let client = self.client;
        move |entry| client.is_none_or(|(observation, _)| observation.covers(entry.cell.dot))
    }

    /// Cancels what the writer has observed of one field, or of all.
    fn cancel(&mut self, name: Option<&str>) -> &mut Self {
        self.cancel_increments(name);
        self.cancel_values(self.map.entries_of(name), self.is_observed());
        self
    }

    pub(crate) fn cancel_increments(&mut self, name: Option<&str>) {
        if let Some(cancellation) = &mut self.cancellation {
            cancellation.fields.insert(name.map(str::to_owned));
        }
        for stored in self.map.single_slots(name) {
            let mut slot = Slot::clone(&stored.slot);
            let prefix = match self.client {
                Some((observation, _)) if observation.has_read() => slot.observed_by(observation),
                Some((_, edit)) if slot.runs.iter().any(|run| run.time >= edit.edit_time) => {
                    continue;
                }
                Some(_) | None => slot.end(),
            };
            if slot.cancel(prefix) {
                self.replace_slot(&stored.key, slot);
            }
        }
    }

    pub(crate) fn cancel_values(
        &mut self,
        entries: &[Entry<'_>],
        cancels: impl Fn(&Entry<'_>) -> bool,
    ) {
        let mut entries = entries.to_vec();
        entries.sort_by_key(|entry| entry.key);
        for entries in entries.chunk_by(|one, other| one.key == other.key) {
            if let Some(entry) = entries.iter().find(|entry| cancels(entry)) {
                let seen = self.context(entry.key, entries.iter().filter(|other| !cancels(other)));
                if entries.iter().any(|entry| seen.covers(entry.cell.dot)) {
                    // In a register, the tombstone takes the value's place in the order.
                    let is_register = entry.key.attribute().is_none();
                    let rank = if is_register {
                        entry.cell.rank
                    } else {
                        Rank::default()
                    };
                    self.push(entry.key.clone(), rank, seen, Value::Tombstone);
                }
            }
        }
    }

    /// Returns the causal context that replaces the cells of a field, except the `staying` ones.
    fn context<'e>(
        &self,
        key: &FieldKey,
        staying: impl IntoIterator<Item = &'e Entry<'e>>,
    ) -> CausalContext {
        let staying = staying
            .into_iter()
            .filter(|entry| entry.key == key)
            .map(|entry| entry.cell.dot);
        self.map
            .entity
            .field(key)
            .map(|field| field.seen_except(staying))
            .unwrap_or_default()
    }

    pub(crate) fn replace_slot(&mut self, key: &FieldKey, slot: Slot) {
        self.replace(key.clone(), Content::Slot(Box::new(slot)).into());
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

    fn push(&mut self, field: FieldKey, rank: Rank, seen: CausalContext, value: Value) {
        let cell = Cell {
            rank,
            dot: self.dot,
            seen,
            value,
        };
        self.cells.push(FieldCell { field, cell });
    }
}
