//! Maintains the membership of this node. It combines the members known from gossip and from the
//! member list, tells the driver which nodes to connect to, publishes this node's addresses through
//! gossip, and keeps this node's entry in the member list correct.

use std::{
    collections::BTreeSet,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_cluster::{
    Eviction, LEAF_WITH_LAYOUT, Member, MemberListError, driver::MemberListRead,
};
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::PartitionId;
use grapevine_util::warnings::Warnings;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{
    advertiser::{AdvertisedAddresses, Advertiser},
    copies::SharedStoreIds,
    eviction::evictor::{Evictor, RoundMembers},
    identity::OwnIncarnations,
    timekeeper::Timekeeper,
};
use crate::context::{KnownMembers, NodeContext, read_member_list};

/// The time between two rounds. A round sends nothing.
const ROUND_PERIOD: Duration = Duration::from_millis(200);

/// The same for a node that knows of no other, until its data or its links change.
const IDLE_ROUND_PERIOD: Duration = Duration::from_secs(2);

/// A round visits every member. So the node pauses this long for each, between the two periods
/// above.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(10);

/// The least time between two reads of the member list. It is read when it has changed.
const MEMBER_LIST_READ_PERIOD: Duration = Duration::from_millis(500);

/// Maximum number of bytes of a peer's address.
const MAX_ADDRESS_BYTES: usize = 256;

/// The loop that maintains the membership.
pub(crate) struct Membership {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) ourselves: Member,
    pub(crate) replica: ReplicaId,
    pub(crate) incarnations: OwnIncarnations,
    pub(crate) shared_ids: SharedStoreIds,
    pub(crate) advertiser: Advertiser,
    pub(crate) evictor: Evictor,
    pub(crate) timekeeper: Timekeeper,
    /// The incarnations of other nodes with this node's name that were reported last.
    pub(crate) namesakes: BTreeSet<ReplicaId>,
    pub(crate) warnings: Warnings,
}

/// The time of the last read of the member list, and its version at that time.
struct LastRead {
    at: Instant,
    version: u64,
}

impl Membership {
    /// Runs until the node stops. It finishes the current round.
    pub(crate) async fn run(mut self) {
        let stopping = self.node.stopping.clone();
        let mut seeds = self.node.seeds.subscribe();
        let mut found_hubs = self.node.found_hubs.subscribe();
        let mut ticks = interval(ROUND_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_read: Option<LastRead> = None;
        let mut commits = self.node.store.changes();
        let mut links = self.node.driver.peers.up_changes();
        loop {
            if self.is_alone()
                && last_read
                    .as_ref()
                    .is_some_and(|read| read.version == self.watched_version())
            {
                tokio::select! {
                    () = stopping.cancelled() => break,
                    _ = commits.changed() => {}
                    _ = links.changed() => {}
                    Ok(()) = seeds.changed() => {}
                    Ok(()) = found_hubs.changed() => {}
                    () = sleep(IDLE_ROUND_PERIOD) => {}
                }
            }
            tokio::select! {
                () = stopping.cancelled() => break,
                _ = ticks.tick() => {}
            }
            if self.ourselves.is_leaf
                && self.node.driver.shards().borrow().is_some()
                && let Some(repeated) = self.warnings.due(LEAF_WITH_LAYOUT)
            {
                tracing::error!(repeated, "{LEAF_WITH_LAYOUT}");
            }
            if let Err(error) = self.round(&mut last_read).await {
                // On a full disk, this fails in every round.
                let warning = "cannot update the member list";
                if let Some(repeated) = self.warnings.due(warning) {
                    tracing::warn!(%error, repeated, "{warning}");
                }
            }
            self.timekeeper.save_if_due().await;
            let members = self.node.known().incarnations.len();
            let pause = PAUSE_PER_MEMBER * u32::try_from(members).unwrap_or(u32::MAX);
            if pause > ROUND_PERIOD {
                ticks.reset_after(pause.min(IDLE_ROUND_PERIOD));
            }
        }
        self.evictor.close().await;
        self.timekeeper.save().await;
    }

    fn is_alone(&self) -> bool {
        let known = self.node.known();
        !self.node.expects_peers() && known.incarnations.iter().eq([&self.replica])
    }

    async fn round(&mut self, last_read: &mut Option<LastRead>) -> Result<(), MemberListError> {
        // A write gets a wrong time while the clock is wrong. A node that leaves must not add
        // itself again.
        let may_write = self.node.driver.clock.fault().is_none() && !self.node.is_leaving();
        if may_write && self.node.store.replica() != Some(self.replica) {
            self.replica = self.enter().await?;
            tracing::warn!(replica = %self.replica, "this node started a new incarnation");
        }
        let version = self.watched_version();
        self.node.gossip.publish(self.replica).await;
        let peers = self.node.gossip.peers().await;
        // After a failed attempt to leave, this node must add itself again.
        let is_unlisted = may_write && !self.node.known().member_list.contains_key(&self.replica);
        let read_again = last_read.as_ref().is_none_or(|last_read| {
            (last_read.version != version || self.has_earlier_entry() || is_unlisted)
                && last_read.at.elapsed() >= MEMBER_LIST_READ_PERIOD
        });
        let mut known = KnownMembers::clone(&self.node.known());
        known.gossip = peers;
        let mut read = VersionVector::default();
        if read_again {
            *last_read = Some(LastRead {
                at: Instant::now(),
                version,
            });
            // The version vector is read before the entries, so the entries may be newer than it,
            // but never older.
            let state = self.node.store.snapshot();
            let member_list = state.state().partition(PartitionId::member_list());
            read.clone_from(&member_list.vector);
            let list = read_member_list(&self.node.member_list).await?;
            self.timekeeper.update(&list, self.node.expects_peers());
            known.set_member_list(list);
        }
        let found_hubs = self.node.found_hubs.borrow().clone();
        let found_before = mem::replace(&mut self.advertiser.found_hubs, found_hubs);
        self.follow_network(&known);
        self.ourselves.secret_fingerprints = self.node.keyring.fingerprints();
        self.set_addresses(&known).await;
        if let Some(new_hub) = self.advertiser.found_hubs.difference(&found_before).next() {
            self.node.driver.topology.dial_first(new_hub.to_string());
        }
        known.copy_warnings = self.warn_of_copies(&known);
        let known = Arc::new(known);
        self.node.known.send_replace(Arc::clone(&known));
        let alive = self.node.driver.peers.reachable_ids().await;
        if !self.ourselves.is_leaf {
            let members = RoundMembers {
                ourselves: &self.ourselves,
                replica: self.replica,
                known: &known,
                alive: &alive,
            };
            self.node
                .driver
                .set_network_fitness(members.quorum().fitness());
        }
        if read_again {
            let member_list = MemberListRead {
                members: Arc::new(known.incarnations.clone()),
                evicted: Arc::new(Eviction::by_store(&known.evictions)),
                read,
                alone: !self.node.expects_peers(),
            };
            self.node.driver.gc.set_member_list(member_list).await;
            if may_write {
                self.correct_own_entries(&known, &alive).await?;
            }
        }
        if may_write {
            let entry = known.member_list.get(&self.replica);
            if entry.is_some_and(|entry| *entry != self.ourselves) {
                self.enter().await?;
            }
            let members = RoundMembers {
                ourselves: &self.ourselves,
                replica: self.replica,
                known: &known,
                alive: &alive,
            };
            self.evictor.round(members).await?;
        }
        Ok(())
    }

    /// Returns a number that changes with the member list.
    fn watched_version(&self) -> u64 {
        let snapshot = self.node.store.snapshot();
        snapshot
            .state()
            .partition(PartitionId::member_list())
            .change_count
    }

    async fn enter(&mut self) -> Result<ReplicaId, MemberListError> {
        self.incarnations
            .enter(&self.node.member_list, &self.ourselves)
            .await
    }

    /// Returns true if the member list may have an earlier incarnation of this node.
    fn has_earlier_entry(&self) -> bool {
        self.incarnations.has_earlier() || !self.rolled_back(&self.node.known()).is_empty()
    }

    /// Returns the incarnations that ran at this node's address, before the directory was set back
    /// to a snapshot.
    fn rolled_back(&self, known: &KnownMembers) -> BTreeSet<ReplicaId> {
        let entries = known.member_list.iter().filter(|(replica, member)| {
            member.store_id == self.ourselves.store_id
                && !self.incarnations.contains(**replica)
                && known.has_same_address(&self.ourselves, member)
        });
        entries.map(|(replica, _)| *replica).collect()
    }

    /// Logs the warnings about copies of a data directory, and returns them.
    fn warn_of_copies(&mut self, known: &KnownMembers) -> Vec<String> {
        let is_sharded = self.node.member_list.has_layout();
        let warnings = self
            .shared_ids
            .update(&known.member_list, is_sharded, Instant::now());
        for warning in warnings
            .iter()
            .filter(|warning| self.warnings.is_due(warning))
        {
            tracing::error!("{warning}");
        }
        warnings
    }

    /// Takes the addresses that this node has now. Without a network, it keeps the last ones. A
    /// leaf keeps its first ones, because nobody dials it and every write costs.
    fn follow_network(&mut self, known: &KnownMembers) {
        if self.ourselves.is_leaf {
            return;
        }
        let members = known.member_list.values();
        let members = members.filter(|member| member.store_id != self.ourselves.store_id);
        let found = self
            .advertiser
            .find(members.map(|member| member.peer.as_str()));
        let AdvertisedAddresses { http, peer } = found;
        if !peer.is_empty() && peer != self.ourselves.peer {
            tracing::info!(peer, "this node has a new network address");
            self.node.driver.advertise(http.clone(), peer.clone());
            self.ourselves.http = http;
            self.ourselves.peer = peer;
        }
    }

    /// Tells the driver and gossip where peers may be found: at the seeds, and at the addresses
    /// from discovery, gossip and the member list. Leaves are left out.
    async fn set_addresses(&self, known: &KnownMembers) {
        let ours = &self.ourselves;
        let leaves = known.leaf_addresses();
        self.node.driver.topology.set_hubs(known.hubs()).await;
        self.node.gossip.set_other_nodes(known.gossip.len());
        let is_dialled = |address: &&String| {
            // A leaf does not listen, so a peer may have its address.
            let is_ours = **address == ours.peer && !ours.is_leaf;
            let is_valid = (1..=MAX_ADDRESS_BYTES).contains(&address.len());
            is_valid && !is_ours && !leaves.contains(*address)
        };
        let found_hubs = &self.advertiser.found_hubs;
        let mut seeds = self.node.seeds.borrow().clone();
        for found in found_hubs.iter().map(ToString::to_string) {
            if !seeds.contains(&found) {
                seeds.push(found);
            }
        }
        let seeds = seeds.iter().filter(|seed| ours.is_leaf || is_dialled(seed));
        let member_list = known.member_list.values().map(|member| &member.peer);
        let gossip = known.gossip.iter().map(|peer| &peer.peer);
        let members = member_list.chain(gossip).filter(is_dialled);
        self.node
            .driver
            .topology
            .set_addresses(seeds.cloned().collect(), members.cloned().collect());
        self.node.gossip.set_found(found_hubs.clone());
        self.node.gossip.exclude(&leaves).await;
        self.node.gossip.advertise(&ours.http, &ours.peer).await;
    }

    /// Removes the entries of earlier incarnations of this node. Adds this node again if it was
    /// removed, for example by a copy of its directory, or by the other members after a long
    /// absence. The entries of copies stay, because they may have writes that nobody else has.
    ///
    /// A node with this node's name but another store is a different node. It is only reported,
    /// unless it also has this node's address ([`Evictor`]).
    ///
    /// This node may be on the list before it has rejoined every partition: the other members then
    /// wait for its report and collect no garbage meanwhile.
    async fn correct_own_entries(
        &mut self,
        known: &KnownMembers,
        alive: &BTreeSet<ReplicaId>,
    ) -> Result<(), MemberListError> {
        if !known.member_list.contains_key(&self.replica) {
            self.enter().await?;
        }
        let member_list = &self.node.member_list;
        // The next step forgets incarnations that `known` still lists.
        let rolled_back = self.rolled_back(known);
        self.incarnations
            .remove_earlier(member_list, self.replica, alive)
            .await?;
        for replica in rolled_back.difference(alive) {
            tracing::warn!(%replica, "this node replaces a member with its name and address, and a copy of its data directory; unless you restored a snapshot, rename one of them");
            member_list.remove_earlier(*replica, self.replica).await?;
        }
        self.warn_of_namesakes(known, alive);
        let has_zones = known
            .member_list
            .values()
            .any(|member| !member.zone.is_empty());
        let warning = "other members have zones, but this node has none; set `zone`";
        if has_zones
            && self.ourselves.zone.is_empty()
            && self.ourselves.weight > 0
            && self.warnings.is_due(warning)
        {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    /// Logs each incarnation of another node with this node's name, once.
    fn warn_of_namesakes(&mut self, known: &KnownMembers, alive: &BTreeSet<ReplicaId>) {
        let others = known.member_list.iter().filter(|(replica, member)| {
            let is_other = member.store_id != self.ourselves.store_id;
            let is_replaced = known.replaces(&self.ourselves, member) && !alive.contains(replica);
            member.name == self.ourselves.name && is_other && !is_replaced
        });
        let namesakes: BTreeSet<ReplicaId> = others.map(|(replica, _)| *replica).collect();
        for replica in namesakes.difference(&self.namesakes) {
            let name = &self.ourselves.name;
            let peer = &known.member_list[replica].peer;
            tracing::warn!(name, %replica, peer, "another node has the same name as this node; rename one of them, or forget the other if it no longer exists");
        }
        self.namesakes = namesakes;
    }
}
