//! Rule 15: the recovery of a map that has no counts and no lifetime.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{Event, EventSet, History, Kind, NAMES, Write};

impl Write {
    /// Returns the path at which its event has stored a value as a whole.
    fn root(&self) -> Vec<String> {
        self.path()[..self.root_depth].to_vec()
    }
}

/// Returns the leaves and objects that the event of `write` has stored at `path` and below it.
fn content(
    write: &Write,
    path: &[String],
    live: &[&Write],
) -> BTreeSet<(Vec<String>, Option<String>)> {
    let parts = live.iter().filter(|part| {
        part.event == write.event && part.path().starts_with(path) && part.root() == write.root()
    });
    parts
        .map(|part| (part.path(), part.value.clone()))
        .collect()
}

impl History {
    /// Appends the events of a recovery from a backup that has the events `backup`: one that creates
    /// the map, and for each event with a visible value a copy with the same timestamp.
    pub(in super::super) fn recover(&mut self, event: &Event, backup: &EventSet, overwrite: bool) {
        let [old, current] = [backup, &event.observed].map(|known| self.live(known, 0));
        let Some(old_fields) = self.fields(&old) else {
            return;
        };
        let fields = self.fields(&current).unwrap_or_default();
        let is_written = |name: &str| overwrite || !fields.contains_key(name);
        if old_fields == fields || !old_fields.keys().any(|name| is_written(name)) {
            return;
        }
        let id = self.events.len();
        let mut copies = self.visible_values(&old, false);
        copies.retain(|write| is_written(write.name));
        let mut replaced = self.visible_values(&current, true);
        replaced.retain(|write| is_written(write.name));
        for write in &mut self.writes {
            let is_same = |other: &Write| {
                (other.event, other.kind, other.path()) == (write.event, write.kind, write.path())
            };
            if replaced.iter().any(is_same) {
                write.cancelled_by.insert(id);
            }
        }
        self.events.push(event.clone());
        let creation = Write {
            event: id,
            kind: Kind::Map,
            value: None,
            generation: id,
            cancelled_by: EventSet::new(),
            ..copies[0].clone()
        };
        self.writes.push(creation);
        let mut events = BTreeMap::new();
        for write in copies {
            let copy = *events.entry(write.event).or_insert_with(|| {
                let timestamp = self.events[write.event].timestamp.min(event.timestamp);
                self.events.push(Event {
                    timestamp,
                    ..event.clone()
                });
                self.events.len() - 1
            });
            self.writes.push(Write {
                event: copy,
                generation: id,
                cancelled_by: EventSet::new(),
                ..write
            });
        }
    }

    /// Returns all parts of the visible values, and `with_equals` those of their hidden copies.
    fn visible_values(&self, live: &[&Write], with_equals: bool) -> Vec<Write> {
        if self.fields(live).is_none() {
            return Vec::new();
        }
        let visible = NAMES.map(|name| self.visible_at(&[name.to_owned()], live));
        let visible = visible.concat();
        let is_visible = |write: &&&Write| {
            let root = write.root();
            let mut winners = visible.iter().filter(|winner| winner.path() == root);
            winners.any(|winner| {
                let is_value = ![winner.kind, write.kind].contains(&Kind::CreatedObject);
                winner.event == write.event
                    || (with_equals
                        && is_value
                        && content(winner, &root, live) == content(write, &root, live))
            })
        };
        let writes = live.iter().filter(|write| write.kind != Kind::Map);
        writes.filter(is_visible).copied().cloned().collect()
    }

    /// Returns the writes that make up the value at `path`, by rules 9 and 11.
    fn visible_at<'w>(&self, path: &[String], live: &[&'w Write]) -> Vec<&'w Write> {
        let mut writes = live.to_vec();
        writes.retain(|write| write.path() == path);
        writes.sort_by_key(|write| Reverse(self.order(write.event)));
        if writes
            .first()
            .is_none_or(|latest| latest.kind == Kind::Leaf)
        {
            writes.truncate(1);
            return writes;
        }
        let replacements = writes
            .iter()
            .filter(|write| write.kind == Kind::ReplacedObject);
        let losers: EventSet = replacements.skip(1).map(|write| write.event).collect();
        writes.retain(|write| write.kind != Kind::Leaf && !losers.contains(&write.event));
        let mut live = live.to_vec();
        live.retain(|write| !losers.contains(&write.event));
        let members: BTreeSet<_> = (live.iter().map(|write| write.path()))
            .filter(|member| member.len() == path.len() + 1 && member.starts_with(path))
            .collect();
        for member in members {
            writes.extend(self.visible_at(&member, &live));
        }
        writes
    }
}
