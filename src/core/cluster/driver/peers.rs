//! The open links, by peer.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Condition;
use grapevine_secret::{Fingerprint, Keyring};
use grapevine_sync::{PeerInfo, engine::Activity};

use super::shared::{LinkId, UpPeers};
use crate::transport::LinkSender;

/// Maximum number of links to one peer. Both sides may have dialled at the same moment.
const MAX_LINKS_PER_PEER: usize = 2;

#[derive(Debug)]
struct OpenLink {
    peer: ReplicaId,
    ours: ReplicaId,
    base_ms: i64,
    sealed_with: Option<Fingerprint>,
    sender: LinkSender,
}

#[derive(Debug)]
struct Peer {
    info: PeerInfo,
    condition: Condition,
    links: Vec<LinkId>,
}

/// The effect of a closed link on its peer.
#[derive(Debug)]
pub(super) enum Closed {
    /// The peer with this id and name is down.
    LastLink(ReplicaId, String),
    /// The peer has another link, but frames to it were lost.
    SendingLink(ReplicaId),
}

/// The open links. A peer is up while it has one.
#[derive(Debug, Default)]
pub(super) struct Peers {
    links: BTreeMap<LinkId, OpenLink>,
    peers: BTreeMap<ReplicaId, Peer>,
}

impl Peers {
    /// Adds a link that passed the handshake. Returns true if it is the first one to its peer. If
    /// the peer has too many links, the new one is broken off.
    pub(super) fn open(
        &mut self,
        link: LinkId,
        ours: ReplicaId,
        base_ms: i64,
        sealed_with: Option<Fingerprint>,
        info: PeerInfo,
        sender: LinkSender,
    ) -> bool {
        let replica = info.replica;
        let peer = self.peers.entry(replica).or_insert_with(|| Peer {
            info,
            condition: Condition::CatchingUp,
            links: Vec::new(),
        });
        if peer.links.len() >= MAX_LINKS_PER_PEER {
            sender.abort();
            return false;
        }
        peer.links.push(link);
        let first = peer.links.len() == 1;
        let open = OpenLink {
            peer: replica,
            ours,
            base_ms,
            sealed_with,
            sender,
        };
        self.links.insert(link, open);
        first
    }

    /// Removes a link. Returns `None` if no frames were sent over it.
    pub(super) fn close(&mut self, link: LinkId) -> Option<Closed> {
        let open = self.links.remove(&link)?;
        let peer = self.peers.get_mut(&open.peer)?;
        let was_sending = peer.links.first() == Some(&link);
        peer.links.retain(|other| *other != link);
        if !peer.links.is_empty() {
            return was_sending.then_some(Closed::SendingLink(open.peer));
        }
        let peer = self.peers.remove(&open.peer)?;
        Some(Closed::LastLink(open.peer, peer.info.name))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the peers whose links are dead because `new` has connected. A metered node has only
    /// one connection, and the silence of its old one would be noticed late.
    pub(super) fn replaced_by(&self, new: &PeerInfo) -> Vec<ReplicaId> {
        let infos = self.peers.values().map(|peer| &peer.info);
        let same =
            infos.filter(|old| new.metered && (old.store, &old.name) == (new.store, &new.name));
        same.map(|old| old.replica).collect()
    }

    /// Returns for each link its peer, its activity since the last call, and whether the peer has
    /// missed pushes.
    pub(super) fn take_activity(&self) -> Vec<(ReplicaId, Activity, bool)> {
        let take = |open: &OpenLink| {
            (
                open.peer,
                open.sender.take_activity(),
                open.sender.take_lagged(),
            )
        };
        self.links.values().map(take).collect()
    }

    /// Breaks off every link to a peer.
    pub(super) fn disconnect(&mut self, replica: ReplicaId) {
        let peer = self.peers.remove(&replica);
        for link in peer.into_iter().flat_map(|peer| peer.links) {
            if let Some(open) = self.links.remove(&link) {
                open.sender.abort();
            }
        }
    }

    /// Breaks off every link on which this node introduced itself with another incarnation than
    /// `ours`.
    pub(super) fn break_off_outdated(&self, ours: ReplicaId) {
        for open in self.links.values() {
            if open.ours != ours {
                open.sender.abort();
            }
        }
    }

    /// Breaks off every link that is sealed with a secret that is no longer accepted.
    pub(super) fn break_off_unaccepted(&self, keyring: &Keyring) {
        for open in self.links.values() {
            if !keyring.accepts(open.sealed_with) {
                open.sender.abort();
            }
        }
    }

    /// Breaks off every link if our clock was changed by more than `tolerated_ms` since its
    /// handshake, so that the peer's clock is measured again. Returns true if there was such a
    /// link.
    pub(super) fn break_off_measured(&self, base_ms: i64, tolerated_ms: u64) -> bool {
        let mut moved = self
            .links
            .values()
            .filter(|open| open.base_ms.abs_diff(base_ms) > tolerated_ms)
            .peekable();
        let any = moved.peek().is_some();
        for open in moved {
            open.sender.abort();
        }
        any
    }

    /// Lets every link send its queue and then close.
    pub(super) fn finish(&self) {
        for open in self.links.values() {
            open.sender.finish();
        }
    }

    /// Returns the peer of a link.
    pub(super) fn peer_of(&self, link: LinkId) -> Option<ReplicaId> {
        self.links.get(&link).map(|open| open.peer)
    }

    /// Returns the sender of a peer's oldest link.
    pub(super) fn sender(&self, replica: ReplicaId) -> Option<&LinkSender> {
        let link = self.peers.get(&replica)?.links.first()?;
        self.links.get(link).map(|open| &open.sender)
    }

    /// Returns the sender for the peer that listens at `address`.
    pub(super) fn sender_at(&self, address: &str) -> Option<&LinkSender> {
        let mut peers = self.peers.iter();
        let (replica, _) = peers.find(|(_, peer)| peer.info.listens_at() == Some(address))?;
        self.sender(*replica)
    }

    /// Returns the number of bytes that wait to be sent to a peer, on all its links.
    pub(super) fn waiting_bytes(&self, replica: ReplicaId) -> usize {
        let links = self.peers.get(&replica).map(|peer| &peer.links);
        let open = links.into_iter().flatten();
        open.filter_map(|link| self.links.get(link))
            .map(|open| open.sender.waiting_bytes())
            .sum()
    }

    /// Returns the introduction of a peer while it is up.
    pub(super) fn info(&self, replica: ReplicaId) -> Option<&PeerInfo> {
        self.peers.get(&replica).map(|peer| &peer.info)
    }

    /// Returns the introductions of the peers that are up.
    pub(super) fn infos(&self) -> impl Iterator<Item = (&PeerInfo, Condition)> {
        self.peers.values().map(|peer| (&peer.info, peer.condition))
    }

    pub(super) fn set_condition(&mut self, replica: ReplicaId, condition: Condition) {
        if let Some(peer) = self.peers.get_mut(&replica) {
            if !condition.is_writable() && condition != peer.condition {
                let (peer, condition) = (&peer.info.name, condition.name());
                tracing::warn!(peer, condition, "a peer cannot store writes");
            }
            peer.condition = condition;
        }
    }

    /// Returns the peers that are up, with the addresses at which they listen.
    pub(super) fn up(&self) -> Arc<UpPeers> {
        let up = self
            .peers
            .iter()
            .map(|(replica, peer)| (*replica, peer.info.listens_at().map(str::to_owned)));
        Arc::new(up.collect())
    }
}
