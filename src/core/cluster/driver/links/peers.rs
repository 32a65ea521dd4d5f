//! The open links by peer, and the condition and the fitness that this node has sent over them.

use std::{collections::BTreeMap, mem::replace, sync::Arc};

use arc_swap::ArcSwap;
use bytes::Bytes;
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Condition;
use grapevine_sync::{HubFitness, Message, PeerInfo};
use tokio::sync::{mpsc, watch};
use uuid::Uuid;

use crate::{
    calls::CallConnection,
    driver::shared::Shared,
    transport::{Frame, LinkSender},
};

/// Maximum number of links to one peer. Both sides may have dialled at the same moment.
const MAX_LINKS_PER_PEER: usize = 2;

/// Maximum length of a request on the sync link of a leaf, in bytes.
const MAX_LEAF_REQUEST_BYTES: usize = 1_024;

/// Identifies a link while the driver runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkId {
    pub(crate) peer: ReplicaId,
    pub(crate) number: u64,
}

/// A link that has passed the handshake.
#[derive(Debug)]
pub(crate) struct OpenLink {
    pub(crate) id: LinkId,
    /// The incarnation with which this node introduced itself.
    pub(crate) ours: ReplicaId,
    /// How far our wall clock was ahead of the monotonic one during the handshake.
    pub(crate) base_ms: i64,
    /// True if this node has opened it.
    pub(crate) is_dialled: bool,
    pub(crate) sender: LinkSender,
    /// Takes the messages of calls, on a link between a leaf and its hub.
    pub(crate) call_inbox: Option<mpsc::Sender<Bytes>>,
    /// Sends calls over this link, if this node is the leaf.
    pub(crate) hub: Option<Arc<CallConnection>>,
}

impl OpenLink {
    /// Passes on the message of a call that has arrived on a sync link. The event loop does this,
    /// so that the engine knows the leaf and its earlier messages before the call runs.
    pub(crate) fn deliver_call(&self, message: Bytes) {
        if let Some(inbox) = &self.call_inbox
            && (self.hub.is_some() || message.len() <= MAX_LEAF_REQUEST_BYTES)
        {
            let _busy = inbox.try_send(message);
        }
    }
}

/// The peers that are up, with the addresses at which they listen. A leaf has none.
pub(crate) type UpPeers = BTreeMap<ReplicaId, Option<String>>;

/// The state of the peers for other tasks than the event loop.
#[derive(Default)]
pub(crate) struct PublishedPeers {
    pub(crate) up: watch::Sender<Arc<UpPeers>>,
    /// The conditions of this node and of the peers that are up, by the ids of their stores.
    pub(crate) conditions: ArcSwap<BTreeMap<Uuid, Condition>>,
    /// Increases with every change in the state of peers.
    pub(crate) changes: watch::Sender<u64>,
}

#[derive(Debug)]
struct Peer {
    info: PeerInfo,
    condition: Condition,
    /// The oldest first. It is used for sending.
    links: Vec<OpenLink>,
}

/// The effect of a closed link on its peer.
#[derive(Debug)]
pub(crate) enum Closed {
    /// The peer with this name is down.
    LastLink(String),
    /// The peer has another link, but frames to it were lost.
    SendingLink,
}

/// The open links. A peer is up while it has one.
pub(crate) struct Peers {
    shared: Arc<Shared>,
    up: BTreeMap<ReplicaId, Peer>,
    /// The condition of this node, as its peers know it.
    condition: Condition,
    /// The fitness of this hub, as its leaves know it.
    fitness: HubFitness,
    pub(crate) published: Arc<PublishedPeers>,
}

impl Peers {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            up: BTreeMap::new(),
            condition: Condition::CatchingUp,
            fitness: HubFitness::Fit,
            published: Arc::default(),
        }
    }

    /// Adds a link that passed the handshake. Returns true if it is the first one to its peer. If
    /// the peer has too many links, the new one is broken off.
    pub(crate) fn open(&mut self, link: OpenLink, info: PeerInfo) -> bool {
        let peer = self.up.entry(info.replica).or_insert_with(|| Peer {
            info,
            condition: Condition::CatchingUp,
            links: Vec::new(),
        });
        if peer.links.len() >= MAX_LINKS_PER_PEER {
            link.sender.abort();
            return false;
        }
        peer.links.push(link);
        peer.links.len() == 1
    }

    /// Removes a link. Returns `None` if no frames were sent over it.
    pub(crate) fn close(&mut self, link: LinkId) -> Option<Closed> {
        let links = &mut self.up.get_mut(&link.peer)?.links;
        let index = links.iter().position(|open| open.id == link)?;
        links.remove(index);
        if !links.is_empty() {
            return (index == 0).then_some(Closed::SendingLink);
        }
        Some(Closed::LastLink(self.up.remove(&link.peer)?.info.name))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.up.is_empty()
    }

    /// Returns the peers whose links are dead because `new` has connected. A leaf has only
    /// one connection, and the silence of its old one would be noticed late.
    pub(crate) fn replaced_by(&self, new: &PeerInfo) -> Vec<ReplicaId> {
        let infos = self.up.values().map(|peer| &peer.info);
        let same =
            infos.filter(|old| new.is_leaf && (old.store, &old.name) == (new.store, &new.name));
        // Two copies of a directory must not replace each other in turn.
        same.map(|old| old.replica)
            .filter(|old| *old <= new.replica)
            .collect()
    }

    /// Returns the links of all peers.
    pub(crate) fn links(&self) -> impl Iterator<Item = &OpenLink> {
        self.up.values().flat_map(|peer| &peer.links)
    }

    fn links_of(&self, replica: ReplicaId) -> &[OpenLink] {
        self.up.get(&replica).map_or(&[], |peer| &peer.links)
    }

    /// Breaks off every link to a peer.
    pub(crate) fn disconnect(&mut self, replica: ReplicaId) {
        self.break_off(|link| link.id.peer == replica);
        self.up.remove(&replica);
    }

    /// Breaks off the links that `selects` accepts. Returns true if there was one.
    pub(crate) fn break_off(&self, selects: impl Fn(&OpenLink) -> bool) -> bool {
        let mut any = false;
        for link in self.links().filter(|link| selects(link)) {
            link.sender.abort();
            any = true;
        }
        any
    }

    /// Returns true if the peer has another link, which stays instead of this dialled one. If both
    /// sides have dialled, the link of the smaller replica id stays.
    pub(crate) fn is_duplicate(&self, link: &OpenLink) -> bool {
        self.links_of(link.id.peer).iter().any(|other| {
            if other.is_dialled {
                other.id.number < link.id.number
            } else {
                link.id.peer < link.ours
            }
        })
    }

    /// Ends a link after its queued frames. Later frames take the other link, if there is one.
    pub(crate) fn finish(&mut self, link: LinkId) {
        if let Some(peer) = self.up.get_mut(&link.peer)
            && let Some(index) = peer.links.iter().position(|open| open.id == link)
        {
            peer.links[index].sender.finish();
            peer.links[index..].rotate_left(1);
        }
    }

    pub(crate) fn get(&self, link: LinkId) -> Option<&OpenLink> {
        self.links_of(link.peer).iter().find(|open| open.id == link)
    }

    /// Returns the sender of a peer's oldest link.
    pub(crate) fn sender(&self, replica: ReplicaId) -> Option<&LinkSender> {
        self.links_of(replica).first().map(|link| &link.sender)
    }

    /// Returns the sender for the peer that listens at `address`.
    pub(crate) fn sender_at(&self, address: &str) -> Option<&LinkSender> {
        let mut peers = self.up.iter();
        let (replica, _) = peers.find(|(_, peer)| peer.info.listens_at() == Some(address))?;
        self.sender(*replica)
    }

    /// Returns the number of bytes that wait to be sent to a peer, on all its links.
    pub(crate) fn waiting_bytes(&self, replica: ReplicaId) -> usize {
        let links = self.links_of(replica).iter();
        links.map(|link| link.sender.waiting_bytes()).sum()
    }

    /// Returns the introduction of a peer while it is up.
    pub(crate) fn info(&self, replica: ReplicaId) -> Option<&PeerInfo> {
        self.up.get(&replica).map(|peer| &peer.info)
    }

    /// Returns the introductions of the peers that are up.
    pub(crate) fn infos(&self) -> impl Iterator<Item = (&PeerInfo, Condition)> {
        self.up.values().map(|peer| (&peer.info, peer.condition))
    }

    pub(crate) fn set_condition(&mut self, replica: ReplicaId, condition: Condition) {
        if let Some(peer) = self.up.get_mut(&replica) {
            if !condition.is_writable() && condition != peer.condition {
                let peer = &peer.info.name;
                let condition = condition.name();
                tracing::warn!(peer, condition, "a peer cannot store writes");
            }
            peer.condition = condition;
        }
    }

    pub(crate) fn send(&self, replica: ReplicaId, message: &Message) {
        let Some(sender) = self.sender(replica) else {
            return;
        };
        match Frame::encode(message) {
            Ok(frame) => _ = sender.send_control(frame),
            Err(error) => self.shared.warn(&format!("cannot send a message: {error}")),
        }
        if let Message::Pull { .. } = message {
            self.shared.counters().pulls += 1;
        } else if let Message::Probe { .. } = message {
            self.shared.counters().probes += 1;
        } else if let Message::Summaries { .. } = message {
            self.shared.counters().summaries += 1;
        }
    }

    /// Tells the peers the condition of this node if it has changed. Returns true then.
    pub(crate) fn announce_condition(&mut self, condition: Condition) -> bool {
        if replace(&mut self.condition, condition) == condition {
            return false;
        }
        if condition == Condition::DiskStalled {
            self.shared
                .warn("the disk takes seconds for a write, or does not respond");
        }
        for (info, _) in self.infos() {
            self.send_condition(info.replica);
        }
        true
    }

    pub(crate) fn send_condition(&self, replica: ReplicaId) {
        self.send(replica, &Message::Condition(self.condition));
    }

    /// Tells the leaves the fitness of this hub if it has changed.
    pub(crate) fn announce_fitness(&mut self, fitness: HubFitness) {
        if replace(&mut self.fitness, fitness) != fitness {
            for (leaf, _) in self.infos().filter(|(info, _)| info.is_leaf) {
                self.send(leaf.replica, &Message::Fitness(fitness));
            }
        }
    }

    /// Tells a new leaf if this hub is unfit. Otherwise the leaf assumes that it is fit.
    pub(crate) fn send_bad_fitness(&self, leaf: ReplicaId) {
        if self.fitness != HubFitness::Fit {
            self.send(leaf, &Message::Fitness(self.fitness));
        }
    }

    pub(crate) fn publish_conditions(&self) {
        let peers = self
            .infos()
            .map(|(info, condition)| (info.store, condition));
        let ours = (self.shared.store.identity().store_id, self.condition);
        let conditions = peers.chain([ours]).collect();
        self.published.conditions.store(Arc::new(conditions));
    }

    pub(crate) fn publish_up(&self) {
        let address = |info: &PeerInfo| (info.replica, info.listens_at().map(str::to_owned));
        let up = self.up.values().map(|peer| address(&peer.info)).collect();
        self.published.up.send_replace(Arc::new(up));
        self.publish_change();
    }

    pub(crate) fn publish_change(&self) {
        self.published.changes.send_modify(|number| *number += 1);
    }
}
