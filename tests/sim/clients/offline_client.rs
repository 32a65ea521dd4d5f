//! Offline clients: they fetch changes from any node, edit with timestamps of their own, and send
//! their edits to any node, again and again until they get a response. Some stay away for longer
//! than deletions are remembered.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{Dot, Entity, FieldCell, OrMapView, Timestamp, VersionVector};
use grapevine_model::{
    Collection, Direction, EditOutcome, EntityId, EntityVersion, Frontier, KeyRanges, MergeContext,
    Moment, OfflineEdit, Origin, Position, Since,
};
use grapevine_positions::{CheckpointReader, PositionError, Positions, read_since};
use grapevine_store::DeltaBudget;
use grapevine_test_support::edits;
use rand::RngExt;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    clients::{client, values},
    reference::counts::{Count, Request},
    world::{
        SimEvent, World,
        fault::Fault,
        node::{Job, Node},
        positions::{RETENTION, is_sent_to_clients},
    },
};

/// The longest time between two actions of a client.
const PERIOD_MS: u64 = 300;
/// The largest clock offset of a client.
const MAX_SKEW_MS: i64 = 3_600_000;
/// How long a client waits for a response.
const PATIENCE_MS: u64 = 400;
/// Some edits are older by one of these numbers of days, which no run could wait for.
const AGES_DAYS: [i64; 3] = [45, 100, 400];
const DAY_MS: i64 = 86_400_000;
/// The largest number of pages in one fetch.
const MAX_PAGES: usize = 10_000;
/// The longest time for which a node may refuse a fetch, once all faults are over.
const MAX_REFUSAL_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct OfflineClient {
    /// The offset of its clock.
    skew_ms: i64,
    /// The time until which it reaches no node, unless all faults end before.
    away_until_ms: u64,
    /// The position from which the client fetches the next changes.
    since: Option<Since>,
    /// The time at which each position was given.
    given_ms: BTreeMap<(Origin, u64), u64>,
    /// The latest state of each entity that the client received.
    known: BTreeMap<EntityId, Entity>,
    /// The edits without a response.
    pending: Vec<PendingEdit>,
}

#[derive(Clone, Debug)]
struct PendingEdit {
    edit: Arc<OfflineEdit>,
    count: Option<Count>,
    /// The version that the client had read when it made the edit.
    read: Arc<Read>,
    /// The time until which it waits for a response.
    waits_until_ms: u64,
}

/// The state of an entity that a client had read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Read {
    /// The version that the client sends to nodes.
    pub(crate) version: EntityVersion,
    /// The same state for the checks of the simulation.
    pub(crate) seen: VersionVector,
    /// The time of the latest value or increment of a key-value or a map, or of the map's creation.
    pub(crate) time: Timestamp,
}

impl Read {
    pub(crate) fn from_entity(entity: &Entity) -> Self {
        let cells = entity.digested().map(|(_, cell)| cell);
        let dots = cells.flat_map(|cell| cell.seen.iter().chain([cell.dot]));
        let map = OrMapView::new(entity);
        // A creation can still be stored after a cancellation has deleted its map.
        let creations = entity.attributes("/{").filter(|_| map.is_created(0));
        let creation_times = creations.map(|(_, field)| field.winner().rank.time());
        Self {
            version: EntityVersion::from_entity(entity),
            time: creation_times.fold(map.updated(0), Ord::max),
            seen: dots.map(|dot| (dot.replica, dot.seq)).collect(),
        }
    }
}

/// An offline edit on its way into a node.
#[derive(Clone, Debug)]
pub(crate) struct IncomingEdit {
    pub(crate) client: usize,
    pub(crate) edit: Arc<OfflineEdit>,
    pub(crate) count: Option<Count>,
    pub(crate) read: Arc<Read>,
    /// The time of the edit, by the clock of the node.
    pub(crate) edit_time: Timestamp,
}

/// The outcome of an offline edit, and the state that it met.
#[derive(Debug)]
pub(crate) struct DecidedEdit {
    pub(crate) incoming: IncomingEdit,
    pub(crate) entity: Entity,
    pub(crate) vector: VersionVector,
    /// The time of the node's horizon.
    pub(crate) horizon: Timestamp,
    pub(crate) dot: Dot,
    pub(crate) time: Timestamp,
    pub(crate) cells: Vec<FieldCell>,
    pub(crate) fate: EditOutcome,
}

impl IncomingEdit {
    pub(crate) fn apply(
        self,
        edit: &grapevine_store::Edit<'_>,
        vector: VersionVector,
        forgotten: &Frontier,
        fault: Option<Fault>,
    ) -> DecidedEdit {
        let edit_time = if fault == Some(Fault::RanksByArrival) {
            edit.time
        } else {
            self.edit_time
        };
        let (cells, fate) = self.edit.apply(MergeContext {
            region: None,
            protected: None,
            entity: edit.entity,
            frontier: edit.frontier,
            vector: edit.vector,
            dot: edit.dot,
            time: edit.time,
            own: &BTreeSet::new(),
            forgotten,
            edit_time,
        });
        DecidedEdit {
            incoming: self,
            entity: edit.entity.clone(),
            vector,
            horizon: forgotten.rank.time(),
            dot: edit.dot,
            time: edit.time,
            cells: cells.into_cells(),
            fate,
        }
    }
}

impl World {
    pub(crate) fn start_offline_clients(&mut self) {
        for client in 0..self.settings.offline_clients {
            let skew_ms = self.rng.random_range(-MAX_SKEW_MS..=MAX_SKEW_MS);
            self.offline_clients.push(OfflineClient {
                skew_ms,
                ..OfflineClient::default()
            });
            self.after(1, SimEvent::OfflineClient(client));
        }
    }

    /// Runs one action of an offline client.
    pub(crate) fn offline_client(&mut self, client: usize) {
        let number = self.rng.random_range(0..self.nodes.len());
        if self.chaos {
            let is_away = self.now_ms < self.offline_clients[client].away_until_ms;
            match self.rng.random_range(0..37) {
                0..=18 if is_away => {}
                0..6 => self.fetch(client, number),
                6..18 => self.upload(client, number),
                18 => {
                    let ttl_ms = RETENTION.position_ttl_ms;
                    let away_ms = self.rng.random_range(ttl_ms..3 * ttl_ms);
                    self.offline_clients[client].away_until_ms = self.now_ms + away_ms;
                }
                _ => self.edit_offline(client),
            }
        } else {
            self.upload(client, number);
        }
        let next = self.rng.random_range(1..=PERIOD_MS);
        self.after(next, SimEvent::OfflineClient(client));
    }

    fn offline_client_ms(&self, client: usize) -> i64 {
        let ms = i64::try_from(self.true_ms()).expect("the time fits");
        ms + self.offline_clients[client].skew_ms
    }

    fn edit_offline(&mut self, client: usize) {
        let id = Uuid::from_u128(self.rng.random());
        let (target, change) = client::draw(&mut self.rng);
        if matches!(change, client::Change::Under(..)) {
            // A key that belongs to a lease refuses offline edits.
            return;
        }
        let collection = target.collection();
        // ASCII, and each value only once.
        let text = format!("{:08x}", self.rng.random::<u32>());
        let age_days = AGES_DAYS.get(self.rng.random_range(0..4 * AGES_DAYS.len()));
        let mut edit = json!({
            "id": id.to_string(),
            "at": self.offline_client_ms(client) - age_days.unwrap_or(&0) * DAY_MS,
            "collection": collection.name(),
            "key": target.display_key(),
        });
        let known = self.offline_clients[client].known.get(&target);
        let read = known.map_or_default(Read::from_entity);
        if read.version != EntityVersion::default() {
            edit["version"] = read.version.to_text().into();
        }
        let mut count = None;
        let (op, member, content): (&str, &str, Value) = match collection {
            Collection::Contacts => match self.rng.random_range(0..8) {
                0 | 1 => ("create", "contact", json!({ "name": text, "note": text })),
                2 => ("delete", "", Value::Null),
                3 => ("patch", "patch", json!({ "note": null })),
                4 => ("patch", "patch", json!({ "name": text, "note": text })),
                5 => ("patch", "patch", json!({ "name": text })),
                _ => ("patch", "patch", json!({ "note": text })),
            },
            Collection::Kv => match self.rng.random_range(0..3) {
                0 => ("delete", "", Value::Null),
                _ => ("put", "text", json!(text)),
            },
            Collection::Counters => {
                let by = self.rng.random_range(1..=9_u64);
                let direction = if self.rng.random_bool(0.5) {
                    Direction::Decrement
                } else {
                    Direction::Increment
                };
                count = Some(Count::Once(Request::Offline(id), direction, by));
                ("increment", "by", json!(direction.signed(by)))
            }
            Collection::Maps => {
                let field = format!("field {}", self.rng.random_range(0..values::FIELDS));
                match self.rng.random_range(0..6) {
                    0 => ("delete", "", Value::Null),
                    1 => ("patch", "patch", json!({ field: null })),
                    _ => ("patch", "patch", json!({ field: text })),
                }
            }
            Collection::Sets => {
                let adds = self.rng.random_bool(0.6);
                let list = if adds { "add" } else { "remove" };
                ("patch", "patch", json!({ list: [values::MEMBER] }))
            }
            Collection::Topics
            | Collection::Members
            | Collection::Tokens
            | Collection::Checkpoints
            | Collection::Fences
            | Collection::IdempotencyKeys => return,
        };
        edit["op"] = op.into();
        if !member.is_empty() {
            edit[member] = content;
        }
        let edit = edits::offline_edit(&edit);
        let offline_client = &mut self.offline_clients[client];
        offline_client.pending.push(PendingEdit {
            edit: Arc::new(edit),
            count,
            read: Arc::new(read),
            waits_until_ms: 0,
        });
    }

    /// Sends all edits without a response to a node, in their order.
    fn upload(&mut self, client: usize, number: usize) {
        let now_ms = self.now_ms;
        // The request takes some time.
        let late_ms = self.rng.random_range(0..=self.settings.max_delay_ms);
        let node_ms = self.wall_ms(number);
        let client_ms = self.offline_client_ms(client);
        let ahead_ms = client_ms - i64::try_from(late_ms + node_ms).expect("the time fits");
        if !self.nodes[number].up {
            return;
        }
        let mut decided = Vec::new();
        let sent_before_ms = node_ms.saturating_sub(RETENTION.position_ttl_ms);
        self.offline_clients[client].pending.retain_mut(|pending| {
            if pending.waits_until_ms > now_ms {
                return true;
            }
            let edit = Arc::make_mut(&mut pending.edit);
            edit.first_sent_ms.get_or_insert(client_ms);
            if edit.first_sent_time(ahead_ms, node_ms).unix_ms() < sent_before_ms {
                // Nodes would not recognise the repeat, so it waits on its device.
                return false;
            }
            let edit_time = edit.adjusted_time(ahead_ms, node_ms);
            pending.waits_until_ms = now_ms + PATIENCE_MS;
            decided.push(IncomingEdit {
                client,
                edit: pending.edit.clone(),
                count: pending.count.clone(),
                read: pending.read.clone(),
                edit_time,
            });
            true
        });
        for incoming in decided {
            self.nodes[number]
                .jobs
                .push_back(Job::Bring(Box::new(incoming)));
        }
        self.kick(number);
    }

    /// Gives the response about an edit to its client, unless the response is lost.
    pub(crate) fn tell(&mut self, client: usize, edit: Uuid, fate: &EditOutcome) {
        if self.chaos && self.rng.random_bool(0.4) {
            return;
        }
        if matches!(fate, EditOutcome::Applied(_)) && !self.history.decided.contains_key(&edit) {
            self.errors
                .push(format!("{edit} was reported as applied, and is on no disk"));
        }
        if let Some(offline_client) = self.offline_clients.get_mut(client) {
            offline_client
                .pending
                .retain(|pending| pending.edit.id != edit);
        }
    }

    /// Fetches some pages of changes from a node.
    fn fetch(&mut self, client: usize, number: usize) {
        for _ in 0..self.rng.random_range(1..=8) {
            if !self.nodes[number].up || !self.fetch_page(client, number) {
                return;
            }
        }
    }

    /// Returns true if `node` lacks data for `since` that another node can still send.
    fn must_wait(&self, node: &Node, since: &Since) -> bool {
        let origin = |node: &Node| Some(Origin::from(node.incarnation));
        let knows = |node: &Node, ours| {
            Positions::can_resolve(
                &CheckpointReader::default(),
                since,
                &node.rows,
                &node.state,
                ours,
            )
            .expect("rows can be read")
        };
        let awaited = Positions::awaited_origin(
            &CheckpointReader::default(),
            since,
            &node.rows,
            &node.state,
            origin(node),
        );
        let awaited = awaited.expect("rows can be read");
        let can_send = |other: &Node| origin(other) == awaited || knows(other, None);
        Positions::lacking(since.newest(), &node.state) > 0
            || (!knows(node, origin(node)) && self.nodes.iter().any(can_send))
    }

    /// Returns the position of a node, or `None` if it cannot serve the client yet.
    fn position_for(&self, client: usize, number: usize) -> Option<Position> {
        let position = self.position(number)?;
        let since = self.offline_clients[client].since;
        let lacks = |since: Since| self.must_wait(&self.nodes[number], &since);
        let is_lost = !self.chaos && !self.history.lost.is_empty();
        (is_lost || !since.is_some_and(lacks)).then_some(position)
    }

    /// Fetches a page of changes from a node. Returns true if another page follows.
    fn fetch_page(&mut self, client: usize, number: usize) -> bool {
        let Some(position) = self.position_for(client, number) else {
            return false;
        };
        self.renew_checkpoint(number);
        let node = &self.nodes[number];
        let since = self.offline_clients[client].since;
        let budget = DeltaBudget {
            entities: self.settings.budget.entities,
            bytes: self.settings.budget.bytes,
        };
        let here = (&node.state, position);
        let cut = |moment| self.cut_at(number, moment);
        let page = read_since(
            &CheckpointReader::default(),
            &node.rows,
            here,
            since,
            budget,
            &(&KeyRanges::with_prefix(None, "")).into(),
            &cut,
        );
        let now_ms = self.now_ms;
        let offline_client = &mut self.offline_clients[client];
        match page {
            Ok(page) => {
                let more = page.has_more();
                offline_client.known.extend(page.entities);
                offline_client.since = Some(page.since);
                let moment = page.since.newest().moment;
                let given = offline_client
                    .given_ms
                    .entry((moment.origin, moment.commit));
                given.or_insert(now_ms);
                // A checkpoint that stands in for a moment is valid for as long as that moment.
                if let Some(Since::Page(before)) = since {
                    let given_ms =
                        offline_client.given_ms[&(before.upto.origin, before.upto.commit)];
                    let Moment { origin, commit } = page.since.upto();
                    offline_client
                        .given_ms
                        .entry((origin, commit))
                        .or_insert(given_ms);
                }
                more
            }
            Err(PositionError::Gone) => {
                // The client starts again from nothing.
                offline_client.known.clear();
                let since = offline_client.since.take();
                let moments = since.iter().flat_map(|since| {
                    let newest = since.newest().moment;
                    since.base().into_iter().chain([since.upto(), newest])
                });
                let given =
                    |moment: Moment| offline_client.given_ms[&(moment.origin, moment.commit)];
                let oldest_ms = moments.map(given).min().unwrap_or_default();
                let is_young = now_ms < oldest_ms + RETENTION.position_ttl_ms;
                // If the others went on without this node, it may lack what they have collected.
                let is_whole = !self.settings.disturbs && self.history.lost.is_empty();
                if is_young && is_whole {
                    let horizon = self.nodes[number].checkpointed.known_horizon();
                    let error_message = format!(
                        "at {now_ms} client {client} has to start again at node {number}, with the position {since:?} of {oldest_ms}; {horizon:?}"
                    );
                    self.errors.push(error_message);
                }
                true
            }
            Err(error) => panic!("rows in memory can be read: {error}"),
        }
    }

    /// Fetches all pages from node 0, and waits whenever that node is not ready.
    fn fetch_all(&mut self, client: usize) -> Result<(), String> {
        let deadline_ms = self.now_ms + MAX_REFUSAL_MS;
        for _ in 0..MAX_PAGES {
            while self.position_for(client, 0).is_none() {
                if !self.step(deadline_ms) {
                    self.first_failure()?;
                    return Err(format!("node 0 does not serve client {client}"));
                }
            }
            if !self.fetch_page(client, 0) {
                return Ok(());
            }
        }
        Err(format!("the changes for client {client} never end"))
    }

    /// Returns true if all clients have a response to all their edits.
    pub(crate) fn offline_clients_are_done(&self) -> bool {
        self.offline_clients
            .iter()
            .all(|client| client.pending.is_empty())
    }

    /// Checks that every client that fetches to the end has exactly what the nodes show.
    pub(crate) fn compare_offline_clients(&mut self) -> Result<(), String> {
        for client in 0..self.offline_clients.len() {
            // The first fetch completes the one that was in progress.
            self.fetch_all(client)?;
            self.fetch_all(client)?;
            let known = visible_state(self.offline_clients[client].known.iter());
            let stored = self.history.partitions.values();
            let stored: BTreeMap<EntityId, Entity> = stored
                .flat_map(|writes| writes.entities.keys())
                .filter(|id| is_sent_to_clients(id))
                .map(|id| (id.clone(), self.entity(0, id)))
                .collect();
            let stored = visible_state(stored.iter());
            let differing = stored
                .iter()
                .find(|(id, cells)| known.get(*id) != Some(cells));
            let extra = known.iter().find(|(id, _)| !stored.contains_key(*id));
            if let Some((id, cells)) = differing.or(extra) {
                return Err(format!(
                    "client {client} was sent {:?} of {id}, node 0 shows {:?} and not {cells:?}; since {:?}, vector {:?}, GC frontier {:?}",
                    self.offline_clients[client].known.get(id),
                    stored.get(id),
                    self.offline_clients[client].since,
                    self.nodes[0].state.partition(id.partition()).vector,
                    self.nodes[0].state.partition(id.partition()).frontier,
                ));
            }
        }
        Ok(())
    }
}

fn visible_state<'a>(
    entities: impl Iterator<Item = (&'a EntityId, &'a Entity)>,
) -> BTreeMap<EntityId, Vec<FieldCell>> {
    let visible = entities.filter(|(_, entity)| entity.is_visible());
    let cells = visible.map(|(id, entity)| {
        let cells = entity.digested().map(|(field, cell)| FieldCell {
            field: field.clone(),
            cell: cell.clone(),
        });
        (id.clone(), cells.collect())
    });
    cells.collect()
}
