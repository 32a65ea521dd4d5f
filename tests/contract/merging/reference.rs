//! The reference model of `docs/reference/merging.md`: the visible state that follows from a
//! history.
//!
//! It knows only operations, their timestamps, and which operations each one had observed. It
//! forgets nothing, and it imports nothing from the product.
//!
//! Source of the method: Burckhardt et al., "Replicated Data Types: Specification, Verification,
//! Optimality" (POPL 2014).

mod records;
mod recovery;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use self::records::Kind;

/// The deadline of data that does not expire.
pub(super) const NEVER: u64 = u64::MAX;

/// A field or a member. It is empty for a key-value and a counter.
pub(super) type Name = &'static str;
/// The fields of maps and contacts, and the members of sets.
pub(super) const NAMES: [Name; 2] = ["title", "note"];
/// The event and the path of a conflict.
pub(super) type HiddenValue = (usize, Vec<String>);
/// Indexes into a history.
pub(super) type EventSet = BTreeSet<usize>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DataType {
    KeyValue,
    Map,
    Set,
    Counter,
    Contact,
}

/// An operation on one key. Deadlines are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Replaces the whole key, and sets its deadline.
    Put(Vec<(Name, String)>, u64),
    Set(Name, String),
    Add(Name, i64),
    /// Adds to a counter. The amount is also the idempotency key.
    AddOnce(i64),
    /// Removes a field or a member, or resets a counter.
    Remove(Name),
    Delete,
    Expire(u64),
    /// Replaces a map by a record with nested values.
    PutRecord(Value),
    /// A merge patch, which creates the objects that its writer does not see.
    Patch(Value),
    /// An offline patch that does not say which objects it creates.
    PatchCreatingAll(Value),
    /// An increment with `If-Match: *`.
    AddToExisting(Name, i64),
    /// A part of a recovery: see [`History::recover`].
    Recover,
}

impl Operation {
    /// Returns true if it writes data without replacing the whole key.
    fn adds_data(&self) -> bool {
        match self {
            Self::Set(..) | Self::Add(..) | Self::AddOnce(_) | Self::AddToExisting(..) => true,
            Self::Patch(patch) | Self::PatchCreatingAll(patch) => {
                records::members(patch).any(|(_, change)| !change.is_null())
            }
            Self::Put(..)
            | Self::PutRecord(_)
            | Self::Remove(_)
            | Self::Delete
            | Self::Recover
            | Self::Expire(_) => false,
        }
    }
}

/// An operation that a node has accepted.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) operation: Operation,
    pub(super) replica: u8,
    pub(super) timestamp: u64,
    /// The timestamp at which the node got it. For an offline edit, it is later than `timestamp`.
    pub(super) arrival: u64,
    /// The clock of the node at that time.
    pub(super) arrival_ms: u64,
    /// The writer's clock.
    pub(super) now_ms: u64,
    pub(super) observed: EventSet,
    /// The part of `observed` that an offline client has read. The rest is its own edits.
    pub(super) read: EventSet,
    /// The conflicts that an offline client had when it read, or that an online put keeps.
    pub(super) hidden: Vec<HiddenValue>,
    /// For an offline edit: the events of the node that merged it, and whether it had a version.
    pub(super) offline: Option<(EventSet, bool)>,
}

/// The visible state of a key that exists, or of an absent map with conflicts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Visible {
    pub(super) values: BTreeMap<String, String>,
    pub(super) conflicts: BTreeSet<(String, String)>,
    pub(super) deadline: Option<u64>,
}

/// A value, an increment, or the creation of a map or an object.
#[derive(Clone, Debug)]
struct Write {
    event: usize,
    name: Name,
    /// The path inside the field.
    members: Vec<String>,
    /// The length of the path at which its event has stored a value as a whole.
    root_depth: usize,
    kind: Kind,
    value: Option<String>,
    increment: i64,
    /// The event that began its generation.
    generation: usize,
    cancelled_by: EventSet,
}

/// The history of one key.
#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) data_type: DataType,
    pub(super) events: Vec<Event>,
    writes: Vec<Write>,
    /// The changes of lifetimes: the event, the generation, and its new deadline.
    renewals: Vec<(usize, usize, u64)>,
}

impl History {
    pub(super) const fn new(data_type: DataType) -> Self {
        Self {
            data_type,
            events: Vec::new(),
            writes: Vec::new(),
            renewals: Vec::new(),
        }
    }

    /// Appends an event. Its effect depends only on what it had observed.
    pub(super) fn push(&mut self, event: &Event) {
        let id = self.events.len();
        let (joined, generations) = self.generations(event);
        self.events.push(event.clone());
        if self.data_type == DataType::Map && event.offline.is_none() {
            self.keep_unchanged(id, &generations);
        }
        let write = |name, value: Option<&String>, increment, generation| Write {
            event: id,
            name,
            members: Vec::new(),
            root_depth: 1,
            kind: Kind::Leaf,
            value: value.cloned(),
            increment,
            generation,
            cancelled_by: EventSet::new(),
        };
        if joined.is_none()
            && !(event.offline.is_some() && self.data_type == DataType::Set)
            && event.operation.adds_data()
        {
            let observed = self
                .writes
                .iter_mut()
                .filter(|write| event.cancels(write, 0));
            observed.for_each(|write| write.cancelled_by.extend([id]));
        }
        let generation = joined.unwrap_or(id);
        match &event.operation {
            Operation::Put(values, _) => {
                self.cancel(id, None);
                self.writes.extend(
                    values
                        .iter()
                        .map(|(name, value)| write(*name, Some(value), 0, id)),
                );
            }
            Operation::Set(name, value) => {
                self.cancel(id, Some(name));
                self.writes.push(write(name, Some(value), 0, generation));
            }
            Operation::Add(name, by) | Operation::AddToExisting(name, by) => {
                self.writes.push(write(name, None, *by, generation));
            }
            Operation::AddOnce(by) => self.writes.push(write("", None, *by, generation)),
            Operation::Remove(name) => {
                self.cancel(id, Some(name));
                if self.data_type == DataType::Counter && joined.is_some() {
                    self.writes
                        .push(write(name, Some(&"0".to_owned()), 0, generation));
                }
            }
            Operation::Delete
                if self.data_type == DataType::Map
                    && joined.is_none()
                    && event.offline.is_none() =>
            {
                self.delete_absent_map(id);
            }
            Operation::Delete => self.cancel(id, None),
            Operation::PutRecord(record) => self.put_record(id, record),
            Operation::Patch(patch) | Operation::PatchCreatingAll(patch) => {
                self.patch(id, patch, joined);
            }
            Operation::Recover => panic!("a recovery needs its backup"),
            Operation::Expire(deadline) => {
                self.renewals.extend(
                    generations
                        .iter()
                        .map(|generation| (id, *generation, *deadline)),
                );
            }
        }
        if self.data_type == DataType::Map {
            self.create_map(id, joined);
        }
    }

    /// Returns the generation that an event joins, and all that are live for it.
    fn generations(&self, event: &Event) -> (Option<usize>, EventSet) {
        // An offline addition joins the set that its node has when the edit arrives.
        let arrived = event
            .offline
            .as_ref()
            .filter(|_| self.data_type == DataType::Set);
        let (view, now_ms) = match arrived {
            Some((known, _)) => (known, event.arrival_ms),
            None => (&event.observed, event.now_ms),
        };
        let exists = self.exists(view, now_ms);
        let live = self.live(view, now_ms).into_iter().filter(|_| exists);
        // A patch expires with the map that was read, whichever fields its client has removed.
        let has_map = self.data_type == DataType::Map && self.exists(view, 0);
        let read = |now_ms| {
            let applies = has_map && self.exists(&event.read, now_ms);
            self.live(&event.read, now_ms)
                .into_iter()
                .filter(move |_| applies)
        };
        let generations: EventSet = live
            .chain(read(now_ms))
            .map(|write| write.generation)
            .collect();
        // Rule 6.
        let stored = self
            .live(view, 0)
            .into_iter()
            .chain(read(0))
            .filter(|write| write.kind != Kind::Map)
            .map(|write| write.generation);
        let latest = stored.max_by_key(|generation| {
            let first = &self.events[*generation];
            (
                self.deadline(*generation, view),
                first.arrival,
                first.replica,
            )
        });
        let joined = latest.filter(|generation| {
            let is_renewed = |(known, _): &(EventSet, bool)| {
                self.deadline(*generation, &(known | &event.observed)) > event.now_ms
            };
            generations.contains(generation)
                || (arrived.is_none() && event.offline.as_ref().is_some_and(is_renewed))
        });
        (joined, generations)
    }

    /// Rule 2, and the rule for offline edits without a version.
    fn cancel(&mut self, id: usize, name: Option<Name>) {
        let event = &self.events[id];
        for write in &mut self.writes {
            let is_earlier_count = event.offline.as_ref().is_some_and(|(known, has_version)| {
                let is_later = |other: &Event| {
                    matches!(other.operation, Operation::Add(name, _) | Operation::AddToExisting(name, _) if name == write.name)
                        && other.replica == self.events[write.event].replica
                        && other.timestamp > event.timestamp
                };
                !has_version
                    && write.is_increment()
                    && known.contains(&write.event)
                    && !known.iter().any(|other| is_later(&self.events[*other]))
            });
            if name.is_none_or(|name| name == write.name && write.kind != Kind::Map)
                && (event.cancels(write, 0) || is_earlier_count)
            {
                write.cancelled_by.insert(id);
            }
        }
    }

    /// Rule 7: the longest of the lifetimes that no other change had observed.
    fn deadline(&self, generation: usize, known: &EventSet) -> u64 {
        let changes = self.renewals.iter();
        let changes = changes.filter(|(event, of, _)| *of == generation && known.contains(event));
        let current = changes.clone().filter(|(event, ..)| {
            !changes
                .clone()
                .any(|(other, ..)| self.events[*other].observed.contains(event))
        });
        let initial = match self.events[generation].operation {
            Operation::Put(_, deadline) => deadline,
            _ => NEVER,
        };
        current
            .map(|(.., deadline)| *deadline)
            .max()
            .unwrap_or(initial)
    }

    /// Returns true if an event has set a deadline.
    pub(super) fn has_lifetimes(&self) -> bool {
        self.events.iter().any(|event| {
            matches!(event.operation, Operation::Put(_, deadline) | Operation::Expire(deadline) if deadline != NEVER)
        })
    }

    fn order(&self, event: usize) -> (u64, u8) {
        (self.events[event].timestamp, self.events[event].replica)
    }

    /// Returns the known events whose operation matches, the latest first.
    fn matching(&self, known: &EventSet, matches: impl Fn(&Operation) -> bool) -> Vec<usize> {
        let events = known
            .iter()
            .copied()
            .filter(|event| matches(&self.events[*event].operation));
        let mut events: Vec<usize> = events.collect();
        events.sort_by_key(|event| std::cmp::Reverse(self.order(*event)));
        events
    }

    /// Rules 3 and 6: the writes that are not cancelled, have not lost, and have not expired.
    fn live(&self, known: &EventSet, now_ms: u64) -> Vec<&Write> {
        let register = self.matching(known, |operation| {
            matches!(operation, Operation::Put(..) | Operation::Delete)
        });
        let live = self.writes.iter().filter(|write| {
            let has_lost = self.data_type == DataType::KeyValue
                && write.value.is_some()
                && register.first() != Some(&write.event);
            known.contains(&write.event)
                && write.cancelled_by.is_disjoint(known)
                && !has_lost
                && self.deadline(write.generation, known) > now_ms
        });
        live.collect()
    }

    /// Returns what a node with the `known` events returns at `now_ms`; `None` if the key is
    /// absent.
    pub(super) fn visible(&self, known: &EventSet, now_ms: u64) -> Option<Visible> {
        match self.data_type {
            DataType::KeyValue | DataType::Set | DataType::Counter => self.live_data(known, now_ms),
            DataType::Map => self.record(known, now_ms),
            DataType::Contact => self
                .outlives_deletes(known, |operation| *operation != Operation::Delete)
                .then(|| self.contact(known)),
        }
    }

    /// Rules 4 and 5.
    fn live_data(&self, known: &EventSet, now_ms: u64) -> Option<Visible> {
        let mut live = self.live(known, now_ms);
        live.sort_by_key(|write| (write.name, std::cmp::Reverse(self.order(write.event))));
        let deadline = live
            .iter()
            .map(|write| self.deadline(write.generation, known))
            .max()?;
        let mut visible = Visible {
            deadline: (deadline != NEVER).then_some(deadline),
            ..Visible::default()
        };
        for writes in live.chunk_by(|one, other| one.name == other.name) {
            let name = writes[0].name;
            let mut values = writes.iter().filter_map(|write| write.value.clone());
            let latest = values.next().unwrap_or_else(|| "0".to_owned());
            let conflicts = values.filter(|value| *value != latest);
            visible
                .conflicts
                .extend(conflicts.map(|value| (name.to_owned(), value)));
            let counted = writes
                .iter()
                .filter(|write| !self.is_duplicate(write, known));
            let sum: i64 = counted.map(|write| write.increment).sum();
            let value = latest
                .parse()
                .map_or(latest, |number: i64| (number + sum).to_string());
            visible.values.insert(name.to_owned(), value);
        }
        Some(visible)
    }

    /// A request with a key counts once, or not at all if any of its counts is cancelled.
    fn is_duplicate(&self, write: &Write, known: &EventSet) -> bool {
        let request = &self.events[write.event].operation;
        let mut counts = self.writes.iter().filter(|other| {
            known.contains(&other.event) && self.events[other.event].operation == *request
        });
        matches!(request, Operation::AddOnce(_))
            && counts
                .any(|other| other.event < write.event || !other.cancelled_by.is_disjoint(known))
    }

    /// A contact exists while it has an edit that no delete had observed.
    fn outlives_deletes(&self, known: &EventSet, is_edit: impl Fn(&Operation) -> bool) -> bool {
        let deletes = self.matching(known, |operation| *operation == Operation::Delete);
        self.matching(known, is_edit)
            .iter()
            .any(|edit| !self.is_observed(*edit, &deletes))
    }

    fn is_observed(&self, event: usize, by: &[usize]) -> bool {
        by.iter()
            .any(|other| self.events[*other].observed.contains(&event))
    }

    /// A contact exists as a whole. In each field, the latest edit wins, even if it is a removal.
    fn contact(&self, known: &EventSet) -> Visible {
        let mut visible = Visible::default();
        for write in self
            .writes
            .iter()
            .filter(|write| known.contains(&write.event))
        {
            let edits = self.matching(known, |operation| match operation {
                Operation::Set(name, _) | Operation::Remove(name) => *name == write.name,
                other => matches!(other, Operation::Put(..)),
            });
            let field = write
                .value
                .clone()
                .map(|value| (write.name.to_owned(), value));
            if edits[0] == write.event {
                visible.values.extend(field);
            } else if !self.is_observed(write.event, &edits) {
                visible.conflicts.extend(field);
            }
        }
        visible
    }
}
