//! Steps for directed schedules of members, absence and garbage collection. No node collects
//! garbage, reads the member list or connects unless a schedule says so.

use grapevine_crdt::raw::FieldKey;
use grapevine_model::{EntityId, PartitionId};
use grapevine_store::read_entity;
use grapevine_sync::engine::Event;

use crate::{
    invariants::Observation,
    world::{SimEvent, World, node::Machine},
};

/// Longer than a pull may stall, and longer than the pause between two collections.
const LONG_MS: u64 = 21_000;

/// The number of rounds of probes after which all nodes agree.
const ROUNDS: usize = 8;

impl World {
    /// Connects all nodes, adds them to the member list, and lets them learn of each other.
    pub(crate) fn gather(&mut self) {
        self.connect_all();
        for _ in 0..2 {
            self.read_member_lists();
            self.agree();
        }
    }

    pub(crate) fn connect_all(&mut self) {
        for one in 0..self.nodes.len() {
            for other in 0..one {
                self.connect(one, other);
            }
        }
    }

    pub(crate) fn read_member_lists(&mut self) {
        for number in 0..self.nodes.len() {
            if self.nodes[number].up {
                self.keep_member_list(number);
            }
        }
        self.settle();
    }

    /// Lets all connected nodes agree and learn what the others hold.
    pub(crate) fn agree(&mut self) {
        self.settle();
        for _ in 0..ROUNDS {
            for number in 0..self.nodes.len() {
                self.feed(number, Event::ProbeAll);
            }
            self.settle();
        }
        self.poll();
        self.settle();
    }

    /// Lets all nodes probe each other, and runs every event that follows, except those that
    /// `keeps` selects.
    pub(crate) fn agree_but(&mut self, keeps: impl Fn(&SimEvent) -> bool) {
        for number in 0..self.nodes.len() {
            self.feed(number, Event::ProbeAll);
        }
        self.settle_but(&keeps);
        self.poll();
        self.settle_but(keeps);
    }

    /// From now on these nodes reach only each other, and so do the others.
    pub(crate) fn cut_off(&mut self, away: &[usize]) {
        let sides = (0..self.nodes.len()).map(|number| u8::from(away.contains(&number)));
        self.network.split(sides.collect());
        for one in 0..self.nodes.len() {
            for other in 0..one {
                if !self.network.reach(one, other) {
                    self.disconnect_both(one, other);
                }
            }
        }
    }

    /// A node evicts others.
    pub(crate) fn evict_for_long(&mut self, by: usize, away: &[usize]) {
        for victim in away {
            self.remove(by, *victim);
            self.sync(by);
        }
    }

    /// A node collects what it may.
    pub(crate) fn collect_at(&mut self, number: usize) {
        self.read_member_lists();
        self.agree();
        // Reports from before every node knew the evictions do not count.
        self.read_member_lists();
        self.agree();
        self.keep_member_list(number);
        self.collect_now(number);
        self.settle();
    }

    /// Like [`Self::collect_at`], but with the current knowledge, before any other event.
    pub(crate) fn collect_now(&mut self, number: usize) {
        self.now_ms += LONG_MS;
        self.feed(number, Event::Tick);
        self.sync(number);
    }

    /// Returns a snapshot of a node's machine.
    pub(crate) fn snapshot(&self, number: usize) -> Machine {
        let node = &self.nodes[number];
        Machine {
            disk: node.disk.clone(),
            incarnation: node.incarnation,
            clock: node.clock.clone(),
            monotonic_ms: self.now_ms - node.behind_ms,
            taken_ms: self.now_ms,
            store: node.store,
            skew_ms: node.skew_ms,
        }
    }

    /// A node goes on from this snapshot, under the incarnation of that moment. Its clock shows the
    /// right time.
    pub(crate) fn roll_back(&mut self, number: usize, machine: Machine) {
        self.disturbed = true;
        let Machine {
            disk,
            incarnation: then,
            clock,
            monotonic_ms,
            taken_ms: _,
            store,
            skew_ms,
        } = machine;
        let (_, had) = self.nodes[number].disk.replay();
        let (_, has) = disk.replay();
        self.history.lose(&had, &has);
        self.history.times.remove(&number);
        let incarnation = self.nodes[number].incarnation;
        for other in 0..self.nodes.len() {
            let peer = self.nodes[other].incarnation;
            self.disconnect(other, incarnation);
            self.disconnect(number, peer);
        }
        let now_ms = self.now_ms;
        let engine = self.engine(number, store);
        let node = &mut self.nodes[number];
        node.staged = None;
        node.jobs.clear();
        node.disk = disk;
        node.read_disk(None);
        node.run += 1;
        node.incarnation = then;
        node.store = store;
        node.skew_ms = skew_ms;
        node.clock = clock;
        node.behind_ms = now_ms - monotonic_ms;
        node.engine = engine;
        node.returned.clear();
        node.is_evicted = false;
        node.rolled_back = true;
    }

    /// Connects all nodes and lets them sync, without checking the result.
    pub(crate) fn reunite(&mut self) {
        self.network.join();
        for _ in 0..8 {
            self.connect_all();
            self.agree();
            self.read_member_lists();
            self.tick(2_000);
        }
        self.settle();
        self.check(&Observation::Everything);
    }

    /// The names and values of an entity that users see on a node.
    pub(crate) fn shows(&self, number: usize, id: &EntityId) -> Vec<(String, u32)> {
        let entity = read_entity(&self.nodes[number].rows, id).expect("rows can be read");
        let entity = entity.filter(grapevine_crdt::raw::Entity::is_visible);
        let fields = entity.iter().flat_map(grapevine_crdt::raw::Entity::fields);
        fields
            .filter_map(|(key, field)| {
                let (FieldKey::Attribute(name) | FieldKey::Register(name)) = key else {
                    return None;
                };
                let bytes = field.winner().bytes()?;
                let value = bytes.try_into().map(u32::from_be_bytes);
                Some((name.to_string(), value.expect("the value has four bytes")))
            })
            .collect()
    }

    /// Returns true if all nodes show exactly this of an entity.
    pub(crate) fn all_show(&self, id: &EntityId, expected: &[(&str, u32)]) -> bool {
        let expected: Vec<_> = expected
            .iter()
            .map(|(name, value)| ((*name).to_owned(), *value))
            .collect();
        (0..self.nodes.len()).all(|number| self.shows(number, id) == expected)
    }

    /// Returns true if a node holds any cell of an entity, shown or not.
    pub(crate) fn holds(&self, number: usize, id: &EntityId) -> bool {
        let entity = read_entity(&self.nodes[number].rows, id).expect("rows can be read");
        entity.is_some_and(|entity| !entity.is_empty())
    }

    pub(crate) fn has_frontier(&self, number: usize, partition: PartitionId) -> bool {
        !self.nodes[number]
            .state
            .partition(partition)
            .frontier
            .is_empty()
    }
}
