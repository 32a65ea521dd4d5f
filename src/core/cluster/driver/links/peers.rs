//! The open links, by peer.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Condition;
use grapevine_sync::PeerInfo;

use crate::{
    driver::shared::{LinkId, OpenLink, UpPeers},
    transport::LinkSender,
};

/// Maximum number of links to one peer. Both sides may have dialled at the same moment.
const MAX_LINKS_PER_PEER: usize = 2;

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
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<ReplicaId, Peer>);

impl Peers {
    /// Adds a link that passed the handshake. Returns true if it is the first one to its peer. If
    /// the peer has too many links, the new one is broken off.
    pub(crate) fn open(&mut self, link: OpenLink, info: PeerInfo) -> bool {
        let peer = self.0.entry(info.replica).or_insert_with(|| Peer {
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
        let links = &mut self.0.get_mut(&link.peer)?.links;
        let index = links.iter().position(|open| open.id == link)?;
        links.remove(index);
        if !links.is_empty() {
            return (index == 0).then_some(Closed::SendingLink);
        }
        Some(Closed::LastLink(self.0.remove(&link.peer)?.info.name))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the peers whose links are dead because `new` has connected. A leaf has only
    /// one connection, and the silence of its old one would be noticed late.
    pub(crate) fn replaced_by(&self, new: &PeerInfo) -> Vec<ReplicaId> {
        let infos = self.0.values().map(|peer| &peer.info);
        let same =
            infos.filter(|old| new.is_leaf && (old.store, &old.name) == (new.store, &new.name));
        // Two copies of a directory must not replace each other in turn.
        same.map(|old| old.replica)
            .filter(|old| *old <= new.replica)
            .collect()
    }

    /// Returns the links of all peers.
    pub(crate) fn links(&self) -> impl Iterator<Item = &OpenLink> {
        self.0.values().flat_map(|peer| &peer.links)
    }

    fn links_of(&self, replica: ReplicaId) -> &[OpenLink] {
        self.0.get(&replica).map_or(&[], |peer| &peer.links)
    }

    /// Breaks off every link to a peer.
    pub(crate) fn disconnect(&mut self, replica: ReplicaId) {
        self.break_off(|link| link.id.peer == replica);
        self.0.remove(&replica);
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
        if let Some(peer) = self.0.get_mut(&link.peer)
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
        let mut peers = self.0.iter();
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
        self.0.get(&replica).map(|peer| &peer.info)
    }

    /// Returns the introductions of the peers that are up.
    pub(crate) fn infos(&self) -> impl Iterator<Item = (&PeerInfo, Condition)> {
        self.0.values().map(|peer| (&peer.info, peer.condition))
    }

    pub(crate) fn set_condition(&mut self, replica: ReplicaId, condition: Condition) {
        if let Some(peer) = self.0.get_mut(&replica) {
            if !condition.is_writable() && condition != peer.condition {
                let peer = &peer.info.name;
                let condition = condition.name();
                tracing::warn!(peer, condition, "a peer cannot store writes");
            }
            peer.condition = condition;
        }
    }

    /// Returns the peers that are up, with the addresses at which they listen.
    pub(crate) fn up(&self) -> Arc<UpPeers> {
        let address = |info: &PeerInfo| (info.replica, info.listens_at().map(str::to_owned));
        Arc::new(self.0.values().map(|peer| address(&peer.info)).collect())
    }
}
