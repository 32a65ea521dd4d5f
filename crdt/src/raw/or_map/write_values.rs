//! The part of a write that stores and cancels the values at paths.

use super::{
    Content, Entry, OrMapView, OrMapWrite, Path,
    keys::{creation_keys, value_keys},
    part::{TaggedValue, ValueId},
};
use crate::raw::{CausalContext, FieldKey, MAX_CONFLICTS, Rank, Value};

/// Maximum number of other creations that stay beside a new one.
const MAX_CREATIONS: usize = 16;

impl<'a> OrMapWrite<'a> {
    /// Cancels the entries and increments that the writer has observed at `path` and below it. For
    /// the members of stored objects, call [`Self::cancel`] too.
    pub fn remove<'p>(&mut self, path: impl Into<Path<'p>>) -> &mut Self {
        let path = path.into();
        self.cancel_below(&path);
        self.cancel(&path, self.map.entries_at(&path))
    }

    /// Like [`Self::remove`], and stores a value at `path`.
    pub fn set<'p>(&mut self, path: impl Into<Path<'p>>, bytes: Vec<u8>) -> &mut Self {
        let path = path.into();
        let generation = self.join();
        self.cancel_below(&path);
        let entries = self.map.entries_at(&path);
        let is_observed = self.is_observed();
        let unobserved = entries.iter().filter(|entry| !is_observed(entry));
        let staying: Vec<_> = unobserved.take(MAX_CONFLICTS).copied().collect();
        let creates_map = !self.is_edit && path.is_field();
        let bytes = bytes.into();
        let content = match self.edit_id.map(ValueId::Edit) {
            None if creates_map => Content::Value(generation, bytes),
            id => Content::TaggedValue(Box::new(TaggedValue {
                generation,
                creates_map,
                id,
                bytes,
            })),
        };
        self.store(value_keys(&path, self.dot), content, entries, &staying);
        self
    }

    /// Creates the map. If it is absent for the writer, this cancels what the writer has observed.
    pub fn create_map(&mut self) -> &mut Self {
        self.is_edit = false;
        if self.protected.is_some() {
            // An expired creation could replace a live one.
            self.generation
                .take_if(|generation| !generation.is_live(self.now_ms));
        }
        self.create(None, &self.map.creations)
    }

    /// Creates an object at `path`, whose members merge with those of the other objects there. It
    /// cancels no value.
    pub fn create_object(&mut self, path: &Path<'_>) -> &mut Self {
        let mut creations = self.map.entries_at(path).to_vec();
        creations.retain(Entry::is_creation);
        self.create(Some(path), &creations)
    }

    /// Cancels those of `entries` that the writer has observed. Of a value above `path`, it cancels
    /// only the member at `path`.
    pub fn cancel(&mut self, path: &Path<'_>, entries: &[Entry<'a>]) -> &mut Self {
        let is_observed = self.is_observed();
        let above: Vec<_> = entries
            .iter()
            .filter(|entry| entry.members != path.members && self.is_observed_at()(entry, path))
            .copied()
            .collect();
        if !above.is_empty() {
            self.write_mask(path, &above, false);
        }
        let at_path = self.map.entries_at(path);
        self.cancel_values(at_path, |entry| {
            entries.contains(entry) && is_observed(entry)
        });
        self
    }

    /// Deletes an absent map. Its hidden edits stay, because they are conflicts. Its expired data
    /// is cancelled, because another replica may have renewed it.
    pub fn clear_absent(&mut self) -> &mut Self {
        let now_ms = self.now_ms;
        self.cancel_values(&self.map.creations, |_| true);
        self.cancel_values(&self.map.entries, |entry| !entry.is_live(now_ms));
        for stored in self.map.single_slots(None) {
            let mut slot = stored.slot.into_owned();
            if slot.cancel(slot.prefix(|run| !run.generation.is_live(now_ms))) {
                self.replace_slot(stored.key, slot);
            }
        }
        self
    }

    /// Cancels all that the writer has observed.
    pub(super) fn cancel_all(&mut self) -> &mut Self {
        let map = self.map.completed();
        if let Some(protected) = self.protected {
            self.cancel_except(&map, protected);
            return self;
        }
        self.cancel_increments_in(&map, None);
        self.cancel_values(&map.entries, self.is_observed());
        self.cancel_values(&map.creations, self.is_observed());
        self
    }

    /// Cancels the observed entries below `path`, and the increments of a field.
    fn cancel_below(&mut self, path: &Path<'_>) {
        if path.is_field() {
            self.cancel_increments(Some(path.field));
        } else if self.may_cancel_later(path.names()) {
            self.cancelled_paths.insert(Some(path.to_string()));
        }
        if self.map.is_flat() {
            return;
        }
        let entity = self.map.entity;
        let all_members = self.map.selected_members(path).map(|_| {
            let fields = entity
                .nested_fields(path)
                .chain(OrMapView::metadata_fields(entity));
            OrMapView::from_fields(entity, fields)
        });
        let entries = all_members.as_ref().unwrap_or(self.map).entries_below(path);
        let at_path = entries.partition_point(|entry| entry.members == path.members);
        self.cancel_values(&entries[at_path..], self.is_observed());
    }

    /// Stores a creation. It replaces the one that this replica has made in the same generation.
    fn create(&mut self, path: Option<&Path<'_>>, creations: &[Entry<'a>]) -> &mut Self {
        let generation = self.join();
        let is_observed = self.is_observed();
        let is_replaced = |entry: &Entry<'_>| {
            let is_ours = entry.cell.dot.replica == self.dot.replica;
            is_observed(entry)
                && (self.is_new_generation() || (is_ours && entry.generation.id == generation.id))
        };
        let staying: Vec<_> = creations
            .iter()
            .filter(|entry| !is_replaced(entry))
            .take(MAX_CREATIONS)
            .copied()
            .collect();
        let keys = creation_keys(path, self.dot);
        self.store(keys, Content::Creation(generation), creations, &staying);
        self
    }

    /// Replaces `entries` by `content`, except the `staying` ones.
    ///
    /// A causal context that covers a cell also covers the earlier cells of its replica. So the new
    /// cell takes the first of `keys` in which no cell of this replica stays.
    pub(super) fn store(
        &mut self,
        mut keys: impl Iterator<Item = FieldKey>,
        content: Content,
        entries: &[Entry<'a>],
        staying: &[Entry<'a>],
    ) {
        let is_free = |key: &FieldKey| {
            !staying
                .iter()
                .any(|entry| entry.key == key && entry.cell.dot.replica == self.dot.replica)
        };
        let key = keys.find(is_free).expect("the keys do not end");
        if entries.iter().any(|entry| *entry.key != key) {
            self.cancel_values(entries, |entry| !staying.contains(entry));
        }
        let nothing = CausalContext::default();
        let edit = self.client_edit(entries.iter().map(|entry| entry.cell), &nothing);
        let rank = edit.map_or(Rank::at(self.time), |edit| edit.rank(&key));
        let seen = self.context(&key, staying);
        self.push(key, rank, seen, content.into());
    }

    /// Returns the test for the entries that the writer has observed, and does not keep.
    pub(super) fn is_observed(&self) -> impl Fn(&Entry<'_>) -> bool + use<'a> {
        let is_observed_at = self.is_observed_at();
        move |entry| is_observed_at(entry, &entry.path())
    }

    /// Like [`Self::is_observed`], for the part of an entry at a path.
    fn is_observed_at(&self) -> impl Fn(&Entry<'_>, &Path<'_>) -> bool + use<'a> {
        let Self { client, hidden, .. } = *self;
        move |entry, path| {
            let dot = entry.cell.dot;
            let is_hidden = hidden.is_some_and(|hidden| hidden.contains(dot, path.names()));
            client.is_none_or(|(observation, _)| observation.covers(dot))
                && (entry.is_creation() || !is_hidden)
        }
    }

    pub(crate) fn cancel_values(
        &mut self,
        entries: &[Entry<'_>],
        cancels: impl Fn(&Entry<'_>) -> bool,
    ) {
        let entries = sorted_by_key(entries);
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
            .map_or_default(|field| field.seen_except(staying))
    }
}

fn sorted_by_key<'a>(entries: &[Entry<'a>]) -> Vec<Entry<'a>> {
    let mut entries = entries.to_vec();
    entries.sort_by_key(|entry| entry.key);
    entries
}
