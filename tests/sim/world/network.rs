//! The network: which nodes reach each other, the messages in transit, and the handshakes.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Activity, Event, check_hello},
};
use grapevine_util::codec;
use rand::RngExt;

use crate::world::{SimEvent, World, fault::Fault, member_list::store_id};

const DIAL_PERIOD_MS: u64 = 100;
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// A message in transit between two incarnations.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: usize,
    pub(crate) from_incarnation: ReplicaId,
    pub(crate) to: usize,
    pub(crate) to_incarnation: ReplicaId,
    /// The clean stops of both nodes so far. A connection ends with its process.
    suspensions: u64,
    pub(crate) message: Message,
}

#[derive(Debug)]
pub(crate) struct Network {
    /// Nodes on different sides do not reach each other.
    sides: Vec<u8>,
    /// These nodes reach no other, whatever the sides are.
    pub(crate) away: Vec<usize>,
    /// The time at which the last message of each lane arrives.
    last_ms: BTreeMap<(usize, usize, Lane), u64>,
    /// The time until which each lane of a slow link is busy.
    busy_ms: BTreeMap<(usize, usize, Lane), u64>,
    /// The number of bytes that were sent over slow links.
    pub(crate) bytes: u64,
}

/// As in the transport, a message waits only for those of its lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Control,
    Push,
    Page,
}

impl Lane {
    const fn new(message: &Message) -> Self {
        match message {
            Message::Push { .. } => Self::Push,
            Message::Delta { .. }
            | Message::State { .. }
            | Message::Listing { .. }
            | Message::Cells { .. } => Self::Page,
            _ => Self::Control,
        }
    }
}

impl Network {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            sides: vec![0; nodes],
            away: Vec::new(),
            last_ms: BTreeMap::new(),
            busy_ms: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(crate) fn split(&mut self, sides: Vec<u8>) {
        self.sides = sides;
    }

    pub(crate) fn join(&mut self) {
        self.sides.fill(0);
    }

    pub(crate) fn reach(&self, one: usize, other: usize) -> bool {
        let is_cut_off = one != other && (self.away.contains(&one) || self.away.contains(&other));
        self.sides[one] == self.sides[other] && !is_cut_off
    }
}

impl World {
    pub(crate) fn send(&mut self, from: usize, to_incarnation: ReplicaId, message: Message) {
        let Some(&to) = self.owners.get(&to_incarnation) else {
            return;
        };
        let packet = Packet {
            from,
            from_incarnation: self.nodes[from].incarnation,
            to,
            to_incarnation,
            suspensions: self.nodes[from].suspensions + self.nodes[to].suspensions,
            message,
        };
        if self.chaos && self.rng.random_range(0..100) < self.settings.loss {
            return;
        }
        if self.chaos && self.rng.random_range(0..100) < self.settings.duplication {
            let at_ms = self.arrival_ms(&packet);
            self.at(at_ms, SimEvent::Arrives(packet.clone()));
        }
        let at_ms = self.arrival_ms(&packet);
        self.at(at_ms, SimEvent::Arrives(packet));
    }

    fn arrival_ms(&mut self, packet: &Packet) -> u64 {
        let lane = (packet.from, packet.to, Lane::new(&packet.message));
        let mut at_ms = self.now_ms;
        if let Some(bandwidth) = self.settings.bandwidth {
            let bytes = codec::encode(&packet.message).expect("a message").len() as u64;
            self.network.bytes += bytes;
            let busy_ms = self.network.busy_ms.entry(lane).or_default();
            at_ms = at_ms.max(*busy_ms) + bytes * 1_000 / bandwidth;
            *busy_ms = at_ms;
        }
        at_ms += self
            .rng
            .random_range(self.settings.min_delay_ms..=self.settings.max_delay_ms);
        if !self.settings.reorders {
            let last_ms = self.network.last_ms.entry(lane).or_default();
            at_ms = at_ms.max(*last_ms);
            *last_ms = at_ms;
        }
        at_ms
    }

    /// Tells a node which of its links are in the middle of a message.
    pub(crate) fn report_activity(&mut self, to: usize) {
        if self.settings.bandwidth.is_none() || self.fault == Some(Fault::CountsDuration) {
            return;
        }
        for (peer, from) in self.nodes[to].sees.clone() {
            let is_busy = |lane| self.network.busy_ms.get(&(from, to, lane)) > Some(&self.now_ms);
            let activity = Activity {
                page: is_busy(Lane::Page),
                push: is_busy(Lane::Push),
                ..Activity::default()
            };
            self.feed(to, Event::Activity(peer, activity));
        }
    }

    /// Returns true if two nodes can have a connection at all.
    pub(crate) fn has_link(&self, one: usize, other: usize) -> bool {
        let pair = (one.min(other), one.max(other));
        one != other && !self.settings.missing_links.contains(&pair)
    }

    pub(crate) fn is_leaf(&self, number: usize) -> bool {
        self.settings.leaves.contains(&number)
    }

    /// Returns false if `one` is a leaf, and has another hub or `other` is no hub.
    fn accepts(&self, one: usize, other: usize) -> bool {
        let mut peers = self.nodes[one].sees.keys();
        // A hub refuses the key of a scoped leaf until it has the scope, with all write prefixes.
        let is_known = || {
            let [own, scope] = [one, other]
                .map(|node| self.nodes[node].state.scope_of(self.nodes[one].incarnation));
            let added = own.map_or(&[][..], |own| own.added());
            scope.is_some_and(|scope| scope.missing(added).next().is_none())
                || !self.settings.scoped_leaves.contains(&one)
        };
        !self.is_leaf(one)
            || (!self.is_leaf(other)
                && is_known()
                && peers.all(|peer| *peer == self.nodes[other].incarnation))
    }

    pub(crate) fn arrives(&mut self, packet: Packet) {
        let Packet {
            from,
            from_incarnation,
            to,
            to_incarnation,
            suspensions,
            message,
        } = packet;
        let node = &self.nodes[to];
        let connected = node.up
            && node.incarnation == to_incarnation
            && node.suspensions + self.nodes[from].suspensions == suspensions
            && node.sees.contains_key(&from_incarnation);
        if connected && self.network.reach(from, to) {
            self.feed(to, Event::Received(from_incarnation, message));
        }
    }

    /// Connects nodes whose handshake succeeds, and notices nodes that are gone.
    pub(crate) fn dial(&mut self) {
        for number in 0..self.nodes.len() {
            let gone: Vec<ReplicaId> = self.nodes[number]
                .sees
                .iter()
                .filter(|(incarnation, peer)| {
                    let there = &self.nodes[**peer];
                    !there.up
                        || there.incarnation != **incarnation
                        || !self.network.reach(number, **peer)
                        || !self.accepts(**peer, number)
                })
                .map(|(incarnation, _)| *incarnation)
                .collect();
            for incarnation in gone {
                if self.rng.random_bool(0.5) {
                    self.disconnect(number, incarnation);
                }
            }
        }
        for one in 0..self.nodes.len() {
            for other in 0..one {
                self.connect(one, other);
            }
        }
        self.after(DIAL_PERIOD_MS, SimEvent::Dial);
    }

    pub(crate) fn disconnect(&mut self, number: usize, incarnation: ReplicaId) {
        if self.nodes[number].sees.remove(&incarnation).is_some() {
            self.feed(number, Event::PeerDown(incarnation));
        }
    }

    /// Connects two nodes, unless they are connected already, do not reach each other, or refuse
    /// each other.
    pub(crate) fn connect(&mut self, one: usize, other: usize) {
        let here = &self.nodes[one];
        let there = &self.nodes[other];
        let connected = here.sees.contains_key(&there.incarnation)
            && there.sees.contains_key(&here.incarnation);
        let reaches = self.has_link(one, other) && self.network.reach(one, other);
        if connected || !here.up || !there.up || !reaches {
            return;
        }
        if !self.accepts(one, other) || !self.accepts(other, one) {
            return;
        }
        let ours = self.hello(one);
        let theirs = self.hello(other);
        let accepted = check_hello(&ours, &theirs, MAX_CLOCK_SKEW_MS)
            .and_then(|()| check_hello(&theirs, &ours, MAX_CLOCK_SKEW_MS));
        if accepted.is_ok() {
            self.nodes[one].sees.insert(theirs.replica, other);
            self.nodes[other].sees.insert(ours.replica, one);
            self.feed(one, Event::PeerUp(theirs));
            self.feed(other, Event::PeerUp(ours));
        }
    }

    pub(crate) fn hello(&self, number: usize) -> PeerInfo {
        let node = &self.nodes[number];
        PeerInfo {
            cluster: "simulated".to_owned(),
            name: format!("node-{number}"),
            replica: node.incarnation,
            store: store_id(node.store),
            http: String::new(),
            peer: String::new(),
            is_leaf: self.is_leaf(number),
            is_time_source: false,
            ephemeral: self.settings.ephemeral.contains(&number),
            unix_ms: self.wall_ms(number),
            clock: node.state.clock(),
        }
    }
}
