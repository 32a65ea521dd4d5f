//! Runs steps on nodes in memory, and compares every node with the reference model after each.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{Entity, Timestamp, VersionVector};
use grapevine_model::{EditOutcome, EntityVersion, Frontier, RejoinCause, map::MapConflicts};
use grapevine_service::{Command, EditSource, OfflineCommand, Reply, Write};
use grapevine_test_support::edits;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    node::{KEY, Node, Protocol},
    reference::{DataType, Event, EventSet, HiddenValue, History, NAMES, NEVER, Name, Operation},
};

/// A lifetime that ends in a [`Step::Wait`].
pub(super) const SHORT_MS: u64 = 1_000;
/// A lifetime that ends in three of them.
pub(super) const LONG_MS: u64 = 3_000;
/// How far the clock of each node is ahead. A step takes 10 ms, so timestamps can be equal.
const CLOCK_OFFSETS_MS: [u64; 3] = [10, 0, 40];

/// An operation whose values the cluster chooses. The numbers are lifetimes in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Put(Name, u64),
    /// Stores a value that is not a number.
    PutText(Name, u64),
    Set(Name),
    Add(Name),
    AddOnce(i64),
    Remove(Name),
    Delete,
    Expire(u64),
    /// The text is JSON, with a `?` for each leaf.
    PutRecord(&'static str),
    /// Reads a map, changes these leaves, and stores the whole map.
    PutAgain(&'static str),
    Patch(&'static str),
    PatchCreatingAll(&'static str),
    AddToExisting(Name),
}

/// The numbers are indexes of nodes.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Run(usize, Request, Protocol),
    /// The first node pulls from the second.
    Pull(usize, usize),
    /// All nodes exchange everything.
    Sync,
    Wait,
    Restart(usize),
    /// The first node evicts another. The model knows nothing of that, because it changes no
    /// result.
    Evict(usize),
    /// An evicted node returns through the first node.
    Rejoin(usize, RejoinCause),
    CleanUp(usize),
    CollectGarbage(usize),
    /// The idempotency keys that all members have expire on one node.
    ForgetKeys(usize),
    /// The offline client reads the key, with its version or without, and makes edits.
    EditOffline(usize, bool, Vec<Request>),
    /// The offline client sends its edits.
    Merge(usize),
    BackUp(usize),
    /// Recovers from the last backup, with `overwrite` or without.
    Recover(usize, bool),
}

struct OfflineClient {
    /// The version of each of [`NAMES`].
    versions: [EntityVersion; 2],
    observed: EventSet,
    hidden: Vec<HiddenValue>,
    edits: Vec<(u64, Operation)>,
    missed_clean_up: bool,
    /// True if the key may have expired before such a clean-up.
    missed_absence: bool,
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    pub(super) now_ms: u64,
    history: History,
    client: Option<OfflineClient>,
    /// The key in the last backup, and the events that it has.
    backup: (Entity, EventSet),
    steps: Vec<Step>,
    /// True if a node has collected garbage without an evicted one since the last [`Step::Sync`].
    has_forgotten: bool,

    /// The vectors after the rejoins that have written fields of a contact again.
    rewrites: VersionVector,
    /// True in the case that "Limits" in `docs/reference/merging.md` names for such a rejoin. Then
    /// the nodes are only compared with each other.
    pub(super) is_beyond_limits: bool,
}

impl Cluster {
    pub(super) fn new(data_type: DataType, size: u8) -> Self {
        Self {
            nodes: (1..=size)
                .map(|replica| Node::new(data_type, replica))
                .collect(),
            now_ms: 1_000_000,
            history: History::new(data_type),
            client: None,
            backup: Default::default(),
            steps: Vec::new(),
            has_forgotten: false,
            rewrites: VersionVector::default(),
            is_beyond_limits: false,
        }
    }

    pub(super) fn run(&mut self, steps: &[Step]) {
        for step in steps {
            self.now_ms += 10;
            self.steps.push(step.clone());
            self.step(step);
            if self.history.data_type == DataType::Counter {
                for node in &mut self.nodes {
                    node.correct(VersionVector::default());
                }
            }
            if !self.is_beyond_limits {
                self.check();
            }
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Run(node, request, protocol) => self.request(node, request, protocol),
            Step::Pull(node, peer) => {
                if let Ok([node, peer]) = self.nodes.get_disjoint_mut([node, peer])
                    && node.is_evicted == peer.is_evicted
                {
                    node.pull(peer);
                }
            }
            Step::Sync => {
                for node in 1..self.nodes.len() {
                    self.rejoin(node, RejoinCause::Evicted);
                }
                self.has_forgotten = false;
                let (first, others) = self.nodes.split_first_mut().expect("there are nodes");
                for other in &*others {
                    first.pull(other);
                }
                for other in others {
                    other.pull(first);
                    let roots = [&*first, other].map(|node| node.batch.state().root());
                    assert_eq!(roots[0], roots[1], "after {:?}", self.steps);
                }
            }
            Step::Wait => self.now_ms += SHORT_MS + 100,
            Step::Restart(node) => self.nodes[node].replica += 3,
            Step::Evict(node) => self.nodes[node].is_evicted |= !self.has_forgotten,
            Step::Rejoin(node, cause) => self.rejoin(node, cause),
            // The clean-up of a key waits for the evicted members that knew it.
            Step::CleanUp(node) => {
                if let Some(stable) = self.stable(node).filter(|_| !self.has_evicted())
                    && self.nodes[node].clean_up(&stable, self.now_ms)
                    && let Some(client) = &mut self.client
                {
                    client.missed_clean_up = true;
                    client.missed_absence |= self.history.has_lifetimes()
                        && !self.history.exists(&self.nodes[node].known, self.now_ms);
                }
            }
            // Deletions are remembered for as long as offline edits are accepted. The first node
            // also remembers them until the evicted ones are back, but the others need not.
            Step::CollectGarbage(node) => {
                let remembers = self.client.is_some() || (node == 0 && self.has_evicted());
                if let Some(stable) = self.stable(node).filter(|_| !remembers) {
                    self.has_forgotten |= self.has_evicted();
                    self.nodes[node].collect_garbage(stable);
                }
            }
            Step::ForgetKeys(node) => {
                if let Some(stable) = self.stable(node).filter(|_| !self.has_evicted()) {
                    self.nodes[node].correct(stable);
                }
            }
            Step::EditOffline(node, has_version, ref requests) => {
                self.edit_offline(node, has_version, requests);
            }
            Step::Merge(node) => self.merge(node),
            Step::BackUp(node) | Step::Recover(node, _) if self.is_behind(node) => {}
            Step::BackUp(node) => {
                self.backup = (self.nodes[node].entity(""), self.nodes[node].known.clone());
            }
            Step::Recover(node, overwrite) => self.recover(node, overwrite),
        }
    }

    fn recover(&mut self, index: usize, overwrite: bool) {
        let now_ms = self.now_ms + CLOCK_OFFSETS_MS[index];
        let node = &mut self.nodes[index];
        node.recover(&self.backup.0, overwrite, now_ms);
        let first = self.history.events.len();
        let event = online_event(node, Operation::Recover, now_ms);
        self.history.recover(&event, &self.backup.1, overwrite);
        node.known.extend(first..self.history.events.len());
    }

    fn has_evicted(&self) -> bool {
        self.nodes.iter().any(|node| node.is_evicted)
    }

    fn rejoin(&mut self, node: usize, cause: RejoinCause) {
        if let Ok([node, first]) = self.nodes.get_disjoint_mut([node, 0])
            && node.is_evicted
        {
            let mut merged = node.vector().clone();
            merged.join(first.vector());
            node.rejoin(first, cause);
            if self.history.data_type == DataType::Contact && *node.vector() != merged {
                self.rewrites.join(node.vector());
                // The node lacks an event, or the new dots decide between equal timestamps.
                let events = &self.history.events;
                let times: BTreeSet<_> = node
                    .known
                    .iter()
                    .map(|event| events[*event].timestamp)
                    .collect();
                self.is_beyond_limits |= times.len() < events.len();
            }
        }
    }

    /// Returns the writes that all members have, if `node` is one and has the writes of all others.
    fn stable(&self, node: usize) -> Option<VersionVector> {
        let ours = Some(&self.nodes[node])
            .filter(|node| !node.is_evicted)?
            .vector();
        let members = self.nodes.iter().filter(|node| !node.is_evicted);
        let mut vectors = members.map(Node::vector);
        vectors.try_fold(ours.clone(), |stable, vector| {
            ours.includes(vector).then(|| stable.meet(vector))
        })
    }

    /// Returns true if a node has an offline edit, but not all that its client had read. The
    /// rules define its state only once it has caught up.
    fn is_behind(&self, node: usize) -> bool {
        let known = &self.nodes[node].known;
        known
            .iter()
            .any(|event| !self.history.events[*event].observed.is_subset(known))
    }

    fn check(&self) {
        for (index, node) in self
            .nodes
            .iter()
            .enumerate()
            .filter(|(index, _)| !self.is_behind(*index))
        {
            let now_ms = self.now_ms + CLOCK_OFFSETS_MS[index];
            let mut states = [
                node.visible(now_ms),
                self.history.visible(&node.known, now_ms),
            ];
            // An edit of a contact that has come back writes all fields again. The rules do not
            // say which conflicts are left then.
            if self.history.data_type == DataType::Contact
                && self
                    .history
                    .events
                    .iter()
                    .any(|event| event.operation == Operation::Delete)
            {
                states
                    .iter_mut()
                    .flatten()
                    .for_each(|state| state.conflicts.clear());
            }
            assert_eq!(
                states[0], states[1],
                "node {index} and the model, after {:?}",
                self.steps
            );
        }
    }

    /// Gives a request values that no other request has.
    fn operation(&self, request: Request, now_ms: u64) -> Operation {
        let deadline = |ttl_ms| now_ms.saturating_add(ttl_ms);
        let number = self.now_ms.to_string();
        let serial = i64::try_from(self.steps.len()).expect("few steps");
        let json = |shape: &str| {
            serde_json::from_str(&shape.replace('?', &format!("\"{number}\"")))
                .expect("the shape is JSON")
        };
        match (request, self.history.data_type) {
            (Request::PutRecord(shape) | Request::PutAgain(shape), _) => {
                Operation::PutRecord(json(shape))
            }
            (Request::Patch(shape), _) => Operation::Patch(json(shape)),
            (Request::PatchCreatingAll(shape), _) => Operation::PatchCreatingAll(json(shape)),
            (Request::AddToExisting(name), _) => Operation::AddToExisting(name, serial.pow(2)),
            (Request::Put(..), DataType::Contact) => {
                Operation::Put(NAMES.map(|name| (name, number.clone())).into(), NEVER)
            }
            (Request::Set(name), DataType::Set) => Operation::Set(name, String::new()),
            (Request::Put(name, ttl_ms), _) => {
                Operation::Put(vec![(name, number)], deadline(ttl_ms))
            }
            (Request::PutText(name, ttl_ms), _) => {
                Operation::Put(vec![(name, number + "th")], deadline(ttl_ms))
            }
            (Request::Set(name), _) => Operation::Set(name, number),
            (Request::Add(name), _) => Operation::Add(name, serial.pow(2) * (serial % 3 * 2 - 1)),
            (Request::AddOnce(by), _) => Operation::AddOnce(by),
            (Request::Remove(name), _) => Operation::Remove(name),
            (Request::Delete, _) => Operation::Delete,
            (Request::Expire(ttl_ms), _) => Operation::Expire(deadline(ttl_ms)),
        }
    }

    fn request(&mut self, index: usize, request: Request, protocol: Protocol) {
        let now_ms = self.now_ms + CLOCK_OFFSETS_MS[index];
        let mut operation = self.operation(request, now_ms);
        if let (Request::PutAgain(_), Operation::PutRecord(changes)) = (request, &mut operation) {
            self.history
                .complete_record(changes, &self.nodes[index].known, now_ms);
        }
        let before = self.history.visible(&self.nodes[index].known, now_ms);
        let value = |name: Name| before.as_ref().and_then(|visible| visible.values.get(name));
        let has_no_target = match request {
            Request::Put(..) => false,
            Request::Remove(name) | Request::AddToExisting(name) => value(name).is_none(),
            _ => before.is_none(),
        };
        let needs_target = self.history.data_type == DataType::Contact
            || matches!(request, Request::AddToExisting(_));
        if self.is_behind(index) || (needs_target && has_no_target) {
            return;
        }
        let is_same = |event: &usize| self.history.events[*event].operation == operation;
        let is_retry =
            matches!(request, Request::AddOnce(_)) && self.nodes[index].known.iter().any(is_same);
        if is_retry
            && self
                .steps
                .iter()
                .any(|step| matches!(step, Step::ForgetKeys(_)))
        {
            return;
        }
        let adds_to_text = match request {
            Request::Add(name) | Request::AddToExisting(name) => {
                value(name).is_some_and(|text| text.parse::<i64>().is_err())
            }
            _ => false,
        };
        let node = &mut self.nodes[index];
        self.is_beyond_limits |= !node.vector().includes(&self.rewrites);
        assert_eq!(
            node.apply(&operation, protocol, now_ms),
            !adds_to_text,
            "{:?}",
            self.steps
        );
        if !adds_to_text && !is_retry {
            let event = online_event(node, operation, now_ms);
            node.known.insert(self.history.events.len());
            self.history.push(&event);
        }
    }

    fn edit_offline(&mut self, node: usize, has_version: bool, requests: &[Request]) {
        if self.is_behind(node) {
            return;
        }
        let node = &self.nodes[node];
        let has_version = has_version && self.history.exists(&node.known, self.now_ms);
        let version = |name| {
            let entity = node.entity(name);
            let hidden = MapConflicts::new(&entity, self.now_ms).hidden_values();
            has_version.then(|| EntityVersion::from_entity(&entity).with_hidden(hidden))
        };
        let mut client = OfflineClient {
            versions: NAMES.map(|name| version(name).unwrap_or_default()),
            observed: if has_version {
                node.known.clone()
            } else {
                EventSet::new()
            },
            hidden: self.history.hidden_values(&node.known, self.now_ms),
            edits: Vec::new(),
            missed_absence: false,
            // The node may have yet to receive a clean-up.
            missed_clean_up: self
                .steps
                .iter()
                .any(|step| matches!(step, Step::CleanUp(_)))
                && self
                    .nodes
                    .iter()
                    .any(|other| !node.vector().includes(other.vector())),
        };
        // Each edit has a millisecond for itself, later than all clocks were at the reading.
        for request in requests {
            self.now_ms += 50;
            client
                .edits
                .push((self.now_ms - 5, self.operation(*request, self.now_ms)));
        }
        self.client = Some(client);
    }

    fn merge(&mut self, index: usize) {
        let Some(mut client) = self
            .client
            .take()
            .filter(|client| self.is_exact(client, index))
        else {
            return;
        };
        let own = NAMES.map(|_| Arc::default());
        let read = client.observed.clone();
        let has_version = !read.is_empty();
        let mut has_removed_last_field = false;
        for (at_ms, operation) in client.edits {
            // "Limits" in `docs/reference/merging.md`: such a patch does not say that its map was
            // absent.
            if has_removed_last_field && matches!(operation, Operation::PatchCreatingAll(_)) {
                continue;
            }
            let data_type = self.history.data_type;
            let member = usize::from(
                data_type == DataType::Set
                    && matches!(operation, Operation::Set(name, _) | Operation::Remove(name) if name == NAMES[1]),
            );
            let node = &mut self.nodes[index];
            let mut json = offline_json(data_type, &operation);
            let needs_version = matches!(
                (data_type, &operation),
                (DataType::Map | DataType::Contact, Operation::Delete)
                    | (DataType::Set, Operation::Remove(_))
            );
            if needs_version && !has_version {
                continue;
            }
            if let Operation::Patch(patch) = &operation {
                json["creates"] = json!(self.history.created_objects(patch, &client.observed, 0));
            }
            let has_null = json["patch"].to_string().contains(":null");
            json["id"] = json!(Uuid::from_u128(at_ms.into()));
            json["collection"] = json!(node.id("").collection().name());
            (json["at"], json["key"]) = (json!(at_ms), json!(KEY));
            json["version"] = json!(client.versions[member].to_text());
            let edit = edits::offline_edit(&json);
            let id = edit.target.clone();
            let time = Timestamp::from_unix_ms(at_ms);
            let command = OfflineCommand {
                edit,
                source: EditSource::Client(json),
                requested_time: time,
                first_sent: time,
                forgotten: Frontier::default(),
                until: Timestamp::MAX,
                own: Arc::clone(&own[member]),
                prepared: None,
            };
            let reply = node.run(
                Write::new(id, Command::Offline(Box::new(command))),
                self.now_ms + CLOCK_OFFSETS_MS[index],
            );
            if let Reply::Merged {
                outcome: outcome @ EditOutcome::Rejected(_),
                ..
            } = reply.expect("the edit has a result")
            {
                // The client may have read other members of a set, but not this one.
                let is_unread = client.versions[member] == EntityVersion::default();
                assert!((!has_version && has_null) || (data_type == DataType::Set && is_unread));
                assert_eq!(outcome, EditOutcome::without_version());
                continue;
            }
            let event = Event {
                operation,
                replica: node.replica,
                timestamp: time.as_u64(),
                arrival: node.batch.state().clock().as_u64(),
                arrival_ms: self.now_ms + CLOCK_OFFSETS_MS[index],
                now_ms: at_ms,
                observed: client.observed.clone(),
                read: read.clone(),
                hidden: client.hidden.clone(),
                offline: Some((node.known.clone(), has_version)),
            };
            // An offline count is a count at the time of its arrival.
            let event = match data_type {
                DataType::Counter => Event {
                    // Its idempotency record has taken the last tick of the clock.
                    arrival: event.arrival - 1,
                    now_ms: event.arrival_ms,
                    observed: node.known.clone(),
                    offline: None,
                    ..event
                },
                _ => event,
            };
            node.known.insert(self.history.events.len());
            client.observed.insert(self.history.events.len());
            self.history.push(&event);
            has_removed_last_field =
                event.operation != Operation::Delete && !self.history.exists(&client.observed, 0);
        }
    }

    /// Returns false in the cases that "Limits" in `docs/reference/merging.md` names for offline
    /// edits.
    fn is_exact(&self, client: &OfflineClient, node: usize) -> bool {
        let mut events = self.history.events.iter().enumerate();
        let missed_renewal = events.any(|(id, event)| {
            matches!(event.operation, Operation::Expire(_)) && !client.observed.contains(&id)
        });
        let has_arrived = client.observed.is_subset(&self.nodes[node].known);
        let creates_objects = client.edits.iter().any(|(_, operation)| match operation {
            Operation::Patch(patch) => !self
                .history
                .created_objects(patch, &client.observed, 0)
                .is_empty(),
            other => matches!(other, Operation::PatchCreatingAll(_)),
        });
        !self.is_behind(node)
            && match self.history.data_type {
                DataType::KeyValue | DataType::Counter => true,
                DataType::Map => {
                    (has_arrived || (!creates_objects && client.hidden.is_empty()))
                        && !(client.missed_clean_up && (missed_renewal || client.missed_absence))
                }
                DataType::Set | DataType::Contact => has_arrived,
            }
    }
}

/// Returns the event of the `operation` that `node` has just run.
fn online_event(node: &Node, operation: Operation, now_ms: u64) -> Event {
    let timestamp = node.batch.state().clock().as_u64();
    Event {
        operation,
        replica: node.replica,
        timestamp,
        arrival: timestamp,
        arrival_ms: now_ms,
        now_ms,
        observed: node.known.clone(),
        read: EventSet::new(),
        hidden: Vec::new(),
        offline: None,
    }
}

fn offline_json(data_type: DataType, operation: &Operation) -> Value {
    match (data_type, operation.clone()) {
        (DataType::Set, Operation::Set(name, _)) => {
            json!({"op": "patch", "patch": {"add": [name]}})
        }
        (DataType::Set, Operation::Remove(name)) => {
            json!({"op": "patch", "patch": {"remove": [name]}})
        }
        (_, Operation::Put(values, _)) => json!({"op": "put", "text": values[0].1}),
        (_, Operation::Set(name, value)) => json!({"op": "patch", "patch": {name: value}}),
        (_, Operation::Remove(name)) => json!({"op": "patch", "patch": {name: null}}),
        (_, Operation::Add(_, by)) => json!({"op": "increment", "by": by}),
        (_, Operation::Delete) => json!({"op": "delete"}),
        (_, Operation::PutRecord(fields)) => json!({"op": "put", "fields": fields}),
        (_, Operation::Patch(patch) | Operation::PatchCreatingAll(patch)) => {
            json!({"op": "patch", "patch": patch})
        }
        (
            _,
            Operation::Expire(_)
            | Operation::AddOnce(_)
            | Operation::AddToExisting(..)
            | Operation::Recover,
        ) => {
            panic!("this is no offline edit")
        }
    }
}
