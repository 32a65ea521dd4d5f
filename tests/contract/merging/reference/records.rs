//! Rules 9 to 14: the nested values of maps. Each leaf and each object is a write of its own.

use std::cmp::Reverse;

use serde_json::{Map, Value};

use super::{
    DataType, Event, EventSet, HiddenValue, History, NAMES, NEVER, Operation, Visible, Write,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A value or an increment.
    Leaf,
    /// The creation of the map.
    Map,
    /// An object that a patch has created.
    CreatedObject,
    /// An object of a replacement.
    ReplacedObject,
}

impl Write {
    pub(super) fn is_increment(&self) -> bool {
        self.kind == Kind::Leaf && self.value.is_none()
    }

    pub(super) fn path(&self) -> Vec<String> {
        match self.kind {
            Kind::Map => Vec::new(),
            Kind::Leaf | Kind::CreatedObject | Kind::ReplacedObject => {
                [&[self.name.to_owned()], &self.members[..]].concat()
            }
        }
    }
}

impl Event {
    /// Rule 13: returns true if a change at a path with `depth` names cancels `write`, which is at
    /// that path or below it. A value that was stored as a whole stays whole.
    pub(super) fn cancels(&self, write: &Write, depth: usize) -> bool {
        let path = write.path();
        let is_hidden = (write.value.is_some() || write.kind == Kind::ReplacedObject)
            && self.hidden.iter().any(|(event, hidden)| {
                let value = &path[..depth.max(write.root_depth)];
                *event == write.event && (hidden.starts_with(value) || value.starts_with(hidden))
            });
        self.observed.contains(&write.event) && (!is_hidden || self.removes(&path))
    }

    fn removes(&self, path: &[String]) -> bool {
        match &self.operation {
            Operation::Delete | Operation::Remove(_) => true,
            Operation::PutRecord(record) => {
                self.offline.is_some() && record.get(&path[0]).is_none()
            }
            Operation::Patch(changes) | Operation::PatchCreatingAll(changes) => (1..=path.len())
                .any(|depth| {
                    path[..depth].iter().try_fold(changes, Value::get) == Some(&Value::Null)
                }),
            _ => false,
        }
    }
}

pub(super) fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn join(path: &[String], name: &str) -> Vec<String> {
    [path, &[name.to_owned()]].concat()
}

/// Returns the paths at which `changes` has an object, and `seen` has none.
fn missing_objects(path: &[String], changes: &Value, seen: &Value) -> Vec<Vec<String>> {
    if !changes.is_object() || changes.get("$replace").is_some() {
        return Vec::new();
    }
    let inner = members(changes)
        .flat_map(|(name, change)| missing_objects(&join(path, name), change, &seen[name]));
    inner
        .chain((!seen.is_object()).then(|| path.to_vec()))
        .collect()
}

/// Rule 14: returns true if two values are the same at `path`, or where a parent of it is missing.
fn is_same_at(old: &Value, new: &Value, path: &[String]) -> bool {
    match path {
        [name, rest @ ..] if old.is_object() && new.is_object() => {
            is_same_at(&old[name], &new[name], rest)
        }
        _ => old == new,
    }
}

/// Adds to `record` the members of `stored` that it does not name.
fn complete(record: &mut Value, stored: &Value) {
    if let Value::Object(object) = record {
        for (name, value) in members(stored) {
            complete(object.entry(name).or_insert_with(|| value.clone()), value);
        }
    }
}

impl History {
    /// Makes `changes` the record that a program stores after it has read the `known` events.
    pub(in super::super) fn complete_record(
        &self,
        changes: &mut Value,
        known: &EventSet,
        now_ms: u64,
    ) {
        let fields = self.fields(&self.live(known, now_ms));
        complete(changes, &fields.map_or(Value::Null, Value::Object));
    }

    /// Rule 14: if the event `id` is a put, it keeps the conflicts of unchanged values, and gives
    /// its deadline to the live `generations`.
    pub(super) fn keep_unchanged(&mut self, id: usize, generations: &EventSet) {
        let Event {
            operation,
            observed,
            now_ms,
            ..
        } = &self.events[id];
        let (new, deadline) = match operation {
            Operation::PutRecord(record) => (record.clone(), NEVER),
            Operation::Put(values, deadline) => (values.iter().cloned().collect(), *deadline),
            _ => return,
        };
        let old = self.fields(&self.live(observed, *now_ms));
        let old = old.map_or(Value::Null, Value::Object);
        let hidden = self.hidden_values(observed, *now_ms);
        // A hidden object is one conflict, with all that is in it.
        let is_inside_other = |(event, path): &HiddenValue| {
            let mut others = hidden.iter();
            others.any(|(other, above)| other == event && above != path && path.starts_with(above))
        };
        let mut kept = hidden.clone();
        kept.retain(|value| !is_inside_other(value) && is_same_at(&old, &new, &value.1));
        let before = self.record(observed, *now_ms).and_then(|map| map.deadline);
        if !kept.is_empty() && before.unwrap_or(NEVER) != deadline {
            let renewals = generations
                .iter()
                .map(|generation| (id, *generation, deadline));
            self.renewals.extend(renewals);
        }
        self.events[id].hidden = kept;
    }

    /// Returns the paths of the objects that a patch creates after the `observed` events.
    pub(in super::super) fn created_objects(
        &self,
        patch: &Value,
        observed: &EventSet,
        now_ms: u64,
    ) -> Vec<Vec<String>> {
        let seen = self.fields(&self.live(observed, now_ms));
        missing_objects(&[], patch, &seen.map_or(Value::Null, Value::Object))
    }

    pub(in super::super) fn exists(&self, known: &EventSet, now_ms: u64) -> bool {
        let live = self.live(known, now_ms);
        if self.data_type == DataType::Map {
            self.fields(&live).is_some()
        } else {
            !live.is_empty()
        }
    }

    /// Returns the values that are conflicts after the `known` events.
    pub(in super::super) fn hidden_values(
        &self,
        known: &EventSet,
        now_ms: u64,
    ) -> Vec<HiddenValue> {
        let live = self.live(known, now_ms);
        let fields = self.fields(&live).map_or(Value::Null, Value::Object);
        let is_hidden = |write: &Write| {
            let visible = write.path().iter().fold(&fields, |json, name| &json[name]);
            let replaces = |other: &&Write| {
                other.kind == Kind::ReplacedObject
                    && other.path() == write.path()
                    && self.order(other.event) > self.order(write.event)
            };
            match &write.value {
                Some(value) => visible != value,
                None => {
                    write.kind == Kind::ReplacedObject
                        && (!visible.is_object() || live.iter().any(replaces))
                }
            }
        };
        live.iter()
            .filter(|write| self.data_type == DataType::Map && is_hidden(write))
            .map(|write| (write.event, write.path()))
            .collect()
    }

    /// Rule 10.
    pub(super) fn create_map(&mut self, id: usize, joined: Option<usize>) {
        let is_edit = matches!(
            self.events[id].operation,
            Operation::Patch(_) | Operation::AddToExisting(..)
        );
        if is_edit && joined.is_some() {
            return;
        }
        let writes = self.writes.iter().filter(|write| write.event == id);
        let creations: Vec<_> = writes
            .map(|write| Write {
                kind: Kind::Map,
                value: None,
                increment: 0,
                ..write.clone()
            })
            .collect();
        self.writes.extend(creations);
    }

    /// Rule 12: the hidden edits stay.
    pub(super) fn delete_absent_map(&mut self, id: usize) {
        let event = self.events[id].clone();
        let live = self.live(&event.observed, event.now_ms);
        let live: EventSet = live.iter().map(|write| write.generation).collect();
        self.cancel_where(id, 0, |write| {
            write.kind == Kind::Map || !live.contains(&write.generation)
        });
    }

    pub(super) fn put_record(&mut self, id: usize, record: &Value) {
        self.cancel(id, None);
        for (name, value) in members(record) {
            self.replace((id, id), &join(&[], name), value);
        }
    }

    pub(super) fn patch(&mut self, id: usize, patch: &Value, joined: Option<usize>) {
        let event = &self.events[id];
        // An offline client does not know that its copy has expired.
        let read_ms = if event.offline.is_some() && joined.is_some() {
            0
        } else {
            event.now_ms
        };
        let created = matches!(event.operation, Operation::Patch(_))
            .then(|| self.created_objects(patch, &event.observed, read_ms));
        for (name, change) in members(patch) {
            self.change(
                (id, joined.unwrap_or(id)),
                &join(&[], name),
                change,
                created.as_deref(),
            );
        }
    }

    /// Rules 9 and 10. `origin` has the event and its generation.
    fn change(
        &mut self,
        origin: (usize, usize),
        path: &[String],
        change: &Value,
        created: Option<&[Vec<String>]>,
    ) {
        let id = origin.0;
        if let Some(value) = change
            .get("$replace")
            .or((!change.is_object()).then_some(change))
        {
            self.cancel_path(id, path);
            if !change.is_null() {
                self.replace(origin, path, value);
            }
            return;
        }
        match created {
            Some(created) if created.iter().any(|object| object == path) => {
                // An offline client saw no member here, so it cancels none (rule 13).
                if self.events[id].offline.is_some() {
                    self.cancel_where(id, path.len(), |write| {
                        write.kind == Kind::Leaf && write.path() == path
                    });
                } else {
                    self.cancel_path(id, path);
                }
                self.write(origin, path, Kind::CreatedObject, None);
            }
            Some(_) => {}
            None => {
                self.cancel_where(id, path.len(), |write| {
                    write.value.is_some() && write.path() == path
                });
                self.write(origin, path, Kind::CreatedObject, None);
            }
        }
        for (name, change) in members(change) {
            self.change(origin, &join(path, name), change, created);
        }
    }

    fn replace(&mut self, origin: (usize, usize), path: &[String], value: &Value) {
        let kind = if value.is_object() {
            Kind::ReplacedObject
        } else {
            Kind::Leaf
        };
        let first = self.writes.len();
        self.write(origin, path, kind, value.as_str());
        for (name, member) in members(value) {
            self.replace(origin, &join(path, name), member);
        }
        for write in &mut self.writes[first..] {
            write.root_depth = path.len();
        }
    }

    fn write(
        &mut self,
        (event, generation): (usize, usize),
        path: &[String],
        kind: Kind,
        value: Option<&str>,
    ) {
        self.writes.push(Write {
            event,
            name: NAMES
                .into_iter()
                .find(|name| *name == path[0])
                .expect("a known field"),
            members: path[1..].to_vec(),
            root_depth: path.len(),
            kind,
            value: value.map(str::to_owned),
            increment: 0,
            generation,
            cancelled_by: EventSet::new(),
        });
    }

    fn cancel_path(&mut self, id: usize, path: &[String]) {
        match NAMES.into_iter().find(|name| path == [*name]) {
            Some(name) => self.cancel(id, Some(name)),
            None => self.cancel_where(id, path.len(), |write| write.path().starts_with(path)),
        }
    }

    fn cancel_where(&mut self, id: usize, depth: usize, matches: impl Fn(&Write) -> bool) {
        for write in &mut self.writes {
            if matches(write) && self.events[id].cancels(write, depth) {
                write.cancelled_by.insert(id);
            }
        }
    }

    /// Returns the visible fields without their increments; `None` if the map is absent.
    pub(super) fn fields(&self, live: &[&Write]) -> Option<Map<String, Value>> {
        live.iter().find(|write| write.kind == Kind::Map)?;
        let mut fields = self.object(&[], live);
        for write in live.iter().filter(|write| write.is_increment()) {
            fields.entry(write.name).or_insert_with(|| "0".into());
        }
        (!fields.is_empty()).then_some(fields)
    }

    fn object(&self, path: &[String], live: &[&Write]) -> Map<String, Value> {
        let paths = live.iter().map(|write| write.path());
        paths
            .filter(|member| member.len() == path.len() + 1 && member.starts_with(path))
            .filter_map(|member| Some((member.last()?.clone(), self.value(&member, live)?)))
            .collect()
    }

    /// Rules 9 and 11.
    fn value(&self, path: &[String], live: &[&Write]) -> Option<Value> {
        let mut writes = live.to_vec();
        writes.retain(|write| !write.is_increment() && write.path() == path);
        writes.sort_by_key(|write| Reverse(self.order(write.event)));
        if let Some(text) = &writes.first()?.value {
            return Some(text.as_str().into());
        }
        let replacements = writes
            .iter()
            .filter(|write| write.kind == Kind::ReplacedObject);
        let losers: EventSet = replacements.skip(1).map(|write| write.event).collect();
        let mut live = live.to_vec();
        live.retain(|write| !losers.contains(&write.event));
        Some(self.object(path, &live).into())
    }

    /// Returns the fields of a map, and each hidden leaf as a conflict (rule 12).
    pub(super) fn record(&self, known: &EventSet, now_ms: u64) -> Option<Visible> {
        let live = self.live(known, now_ms);
        let fields = self.fields(&live).map_or(Value::Null, Value::Object);
        let mut visible = Visible::default();
        for write in &live {
            let winner = write.path().iter().fold(&fields, |json, name| &json[name]);
            if let Some(value) = write.value.clone().filter(|value| winner != value) {
                visible.conflicts.insert((write.path().join("/"), value));
            }
        }
        for name in NAMES {
            let increments = live
                .iter()
                .filter(|write| write.name == name && write.is_increment());
            let sum = increments
                .map(|write| write.increment)
                .reduce(|sum, more| sum + more);
            let add = |text: &str| {
                text.parse().map_or_else(
                    |_| text.to_owned(),
                    |number: i64| (number + sum.unwrap_or(0)).to_string(),
                )
            };
            match &fields[name] {
                Value::Null if sum.is_none() => {}
                // The hidden increments belong to the latest hidden value.
                Value::Null => {
                    let latest = self.value(&join(&[], name), &live).unwrap_or("0".into());
                    if let Some(text) = latest.as_str() {
                        visible
                            .conflicts
                            .remove(&(name.to_owned(), text.to_owned()));
                        visible.conflicts.insert((name.to_owned(), add(text)));
                    }
                }
                json => {
                    let text = json.as_str().map_or_else(|| json.to_string(), add);
                    visible.values.insert(name.to_owned(), text);
                }
            }
        }
        let data = live.iter().filter(|write| write.kind != Kind::Map);
        let deadline = data
            .map(|write| self.deadline(write.generation, known))
            .max();
        visible.deadline = deadline.filter(|deadline| *deadline != NEVER && !fields.is_null());
        (visible != Visible::default()).then_some(visible)
    }
}
