//! Handles the events of links in the event loop.

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{HubFitness, Message, PeerInfo, engine::Event};

use super::peers::Closed;
use crate::driver::{
    connect::call_links,
    event_loop::EventLoop,
    shared::{Inbound, MemoryPermits, OpenLink},
};

/// Maximum number of local commits that wait to be pushed, each of at most about 4 MiB. Peers get
/// the others by pulls.
const MAX_COMMITS_WAITING: usize = 512;

impl EventLoop {
    pub(crate) fn inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Up(link, info) => self.link_up(link, info),
            Inbound::Message(link, message, memory) => match (self.peers.get(link), message) {
                (Some(open), Message::Call { message }) => call_links::deliver(open, message),
                (Some(_), message) => {
                    let is_hub = self
                        .peers
                        .info(link.peer)
                        .is_some_and(PeerInfo::is_voting_hub);
                    self.shared.store.confirmed_clock().record_contact(is_hub);
                    self.receive(link.peer, message, &memory);
                }
                (None, _) => {}
            },
            Inbound::Down(link) => match self.peers.close(link) {
                Some(Closed::LastLink(name)) => {
                    tracing::info!(peer = name, replica = %link.peer, "a peer is disconnected");
                    self.step(Event::PeerDown(link.peer));
                    self.peers_changed();
                }
                Some(Closed::SendingLink) => {
                    self.step(Event::MessagesLost(link.peer));
                    self.send(link.peer, &Message::Condition(self.condition));
                }
                None => {}
            },
        }
    }

    fn link_up(&mut self, link: OpenLink, info: PeerInfo) {
        for replaced in self.peers.replaced_by(&info) {
            self.peers.disconnect(replaced);
            self.step(Event::PeerDown(replaced));
        }
        if self.peers.open(link, info.clone()) {
            // The engine reads the store after this, so the peer hears of every commit.
            self.commits
                .get_or_insert_with(|| self.shared.store.subscribe(MAX_COMMITS_WAITING));
            let replica = info.replica;
            tracing::info!(peer = info.name, %replica, "a peer is connected");
            if info.is_leaf && self.fitness != HubFitness::Fit {
                self.send(replica, &Message::Fitness(self.fitness));
            }
            self.step(Event::PeerUp(info));
            // It follows our report, so that the peer knows our partitions when it trusts us.
            self.send(replica, &Message::Condition(self.condition));
            self.peers_changed();
        }
    }

    fn receive(&mut self, replica: ReplicaId, message: Message, memory: &MemoryPermits) {
        if let Message::Gossip { message } = message {
            return self.receive_gossip(replica, message);
        }
        if let Message::Condition(condition) = message {
            self.peers.set_condition(replica, condition);
            return self.publish_conditions();
        }
        if matches!(message, Message::Pull(_) | Message::InSync { .. })
            && let Some(sender) = self.peers.sender(replica)
        {
            sender.resume_pushes();
        }
        let reported = matches!(message, Message::Reports(_) | Message::HubReport { .. });
        self.step_all([Event::Received(replica, message)], Some(memory));
        if reported {
            self.shared.changes.send_modify(|number| *number += 1);
        }
    }
}
