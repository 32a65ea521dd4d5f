//! Maintains the membership of this node. It combines the members known from gossip and from the
//! member list, tells the driver which nodes to connect to, publishes this node's addresses through
//! gossip, and keeps this node's entry in the member list correct.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_cluster::{
    Eviction, MAX_EVICTIONS, METERED_WITH_LAYOUT, Member, MemberListError, driver::MemberListRead,
};
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::PartitionId;
use grapevine_sync::engine::EvictedStores;
use grapevine_util::warnings::Warnings;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{
    absence::{AbsenceTracker, LocalProgress},
    advertiser::{AdvertisedAddresses, Advertiser},
    context::{KnownMembers, NodeContext, read_member_list},
};

/// The time between two rounds. A round sends nothing.
const ROUND_PERIOD: Duration = Duration::from_millis(200);

/// The same for a node that knows of no other, until its data or its links change.
const IDLE_ROUND_PERIOD: Duration = Duration::from_secs(2);

/// The least time between two reads of the member list. It is read when the root digest has
/// changed.
const MEMBER_LIST_READ_PERIOD: Duration = Duration::from_millis(500);

/// How long a member with this node's name and address may be silent before this node replaces it.
const REPLACED_AFTER: Duration = Duration::from_secs(5);

/// Maximum number of bytes of a peer's address.
const MAX_ADDRESS_BYTES: usize = 256;

/// The loop that maintains the membership.
pub(super) struct Membership {
    pub(super) node: Arc<NodeContext>,
    pub(super) ourselves: Member,
    pub(super) replica: ReplicaId,
    pub(super) advertiser: Advertiser,
    pub(super) absence: AbsenceTracker,
    /// The incarnations of other nodes with this node's name that were reported last.
    pub(super) namesakes: BTreeSet<ReplicaId>,
    pub(super) warnings: Warnings,
}

/// The time of the last read of the member list, and the root digest at that time.
struct LastRead {
    at: Instant,
    version: (u64, Option<u64>),
}

impl Membership {
    /// Runs until the node stops. It finishes the current round.
    pub(super) async fn run(mut self) {
        let stopping = self.node.stopping.clone();
        let mut seeds = self.node.seeds.subscribe();
        let started = Instant::now();
        let mut ticks = interval(ROUND_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_read: Option<LastRead> = None;
        let mut commits = self.node.store.changes();
        let mut links = self.node.driver.up_changes();
        loop {
            if self.is_alone()
                && last_read
                    .as_ref()
                    .is_some_and(|read| read.version == self.watched_version())
            {
                tokio::select! {
                    () = stopping.cancelled() => return,
                    _ = commits.changed() => {}
                    _ = links.changed() => {}
                    Ok(()) = seeds.changed() => {}
                    () = sleep(IDLE_ROUND_PERIOD) => {}
                }
            }
            tokio::select! {
                () = stopping.cancelled() => return,
                _ = ticks.tick() => {}
            }
            if self.ourselves.metered
                && self.node.driver.shards().borrow().is_some()
                && let Some(repeated) = self.warnings.due(METERED_WITH_LAYOUT)
            {
                tracing::error!(repeated, "{METERED_WITH_LAYOUT}");
            }
            if let Err(error) = self.round(&mut last_read, started.elapsed()).await {
                // On a full disk, this fails in every round.
                let warning = "cannot update the member list";
                if let Some(repeated) = self.warnings.due(warning) {
                    tracing::warn!(%error, repeated, "{warning}");
                }
            }
        }
    }

    fn is_alone(&self) -> bool {
        let known = self.node.known();
        self.node.seeds.borrow().is_empty() && known.incarnations.iter().eq([&self.replica])
    }

    async fn round(
        &mut self,
        last_read: &mut Option<LastRead>,
        uptime: Duration,
    ) -> Result<(), MemberListError> {
        // A write gets a wrong time while the clock is wrong. A node that leaves must not add
        // itself again.
        let may_write = self.node.driver.clock_fault().is_none() && !self.node.is_leaving();
        if may_write && self.node.store.replica() != Some(self.replica) {
            self.replica = self.node.member_list.enter(&self.ourselves).await?;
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
            known.set_member_list(read_member_list(&self.node.member_list).await?);
        }
        self.follow_network(&known);
        self.ourselves.secret_fingerprints = self.node.keyring.fingerprints();
        self.set_addresses(&known).await;
        let known = Arc::new(known);
        self.node.known.send_replace(Arc::clone(&known));
        let alive = self.node.driver.reachable().await;
        if read_again {
            let member_list = MemberListRead {
                members: Arc::new(known.incarnations.clone()),
                evicted: Arc::new(evicted(&known.evictions)),
                read,
                alone: self.node.seeds.borrow().is_empty(),
            };
            self.node.driver.set_member_list(member_list).await;
            if may_write {
                self.correct_own_entries(&known, &alive).await?;
            }
        }
        if may_write {
            let entry = known.member_list.get(&self.replica);
            if entry.is_some_and(|entry| *entry != self.ourselves) {
                self.node.member_list.enter(&self.ourselves).await?;
            }
            self.note_absence(&known, &alive, uptime).await;
            self.evict(&known, uptime).await?;
            self.clear_evictions(&known).await?;
        }
        Ok(())
    }

    /// Returns numbers whose changes make this node read the member list: the changes of that list,
    /// and all commits. With a layout, commits do not count, so that the cost of a write does not
    /// grow with the number of members.
    fn watched_version(&self) -> (u64, Option<u64>) {
        let snapshot = self.node.store.snapshot();
        let state = snapshot.state();
        let commits = state.layout().is_none().then(|| snapshot.group());
        (state.partition(PartitionId::member_list()).steps, commits)
    }

    /// Returns true if the member list has another incarnation of this store.
    fn has_earlier_entry(&self) -> bool {
        let known = self.node.known();
        let mut members = known.member_list.iter();
        members.any(|(replica, member)| {
            member.store_id == self.ourselves.store_id && *replica != self.replica
        })
    }

    /// Takes the addresses that this node has now. Without a network, it keeps the last ones. A
    /// metered node keeps its first ones, because nobody dials it and every write costs.
    fn follow_network(&mut self, known: &KnownMembers) {
        if self.ourselves.metered {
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

    /// Tells the driver and gossip where peers may be found: at the seeds, and at the addresses from
    /// gossip and from the member list. Metered members are left out.
    async fn set_addresses(&self, known: &KnownMembers) {
        let ours = &self.ourselves;
        let metered = known.metered_addresses();
        let is_dialled = |address: &&String| {
            // A metered node does not listen, so a peer may have its address.
            let is_ours = **address == ours.peer && !ours.metered;
            let is_valid = (1..=MAX_ADDRESS_BYTES).contains(&address.len());
            is_valid && !is_ours && !metered.contains(*address)
        };
        let seeds = self.node.seeds.borrow().clone();
        let seeds = seeds.iter().filter(|seed| ours.metered || is_dialled(seed));
        let member_list = known.member_list.values().map(|member| &member.peer);
        let gossip = known.gossip.iter().map(|peer| &peer.peer);
        let members = member_list.chain(gossip).filter(is_dialled);
        self.node
            .driver
            .set_addresses(seeds.cloned().collect(), members.cloned().collect());
        self.node.gossip.exclude(&metered).await;
        self.node.gossip.advertise(&ours.http, &ours.peer).await;
    }

    /// Removes the entries of earlier incarnations of this node. Adds this node again if it was
    /// removed, for example by a copy of its directory, or by the other members after a long
    /// absence. Live members are not removed, so two running copies do not remove each other.
    ///
    /// A node with this node's name but another store is a different node. It is only reported,
    /// unless it also has this node's address ([`Self::evict`]).
    ///
    /// This node may be on the list before it has rejoined every partition: the other members then
    /// wait for its report and collect no garbage meanwhile.
    async fn correct_own_entries(
        &mut self,
        known: &KnownMembers,
        alive: &BTreeSet<ReplicaId>,
    ) -> Result<(), MemberListError> {
        if !known.member_list.contains_key(&self.replica) {
            self.node.member_list.enter(&self.ourselves).await?;
        }
        for (replica, member) in &known.member_list {
            let same_store = member.store_id == self.ourselves.store_id;
            if *replica != self.replica && same_store && !alive.contains(replica) {
                tracing::info!(%replica, "removing an earlier incarnation of this node from the member list");
                self.node
                    .member_list
                    .remove_earlier(*replica, self.replica)
                    .await?;
            }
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

    /// Returns true if this node replaces `member`: it had the same name and address, but another
    /// store, for example because its directory was lost. Nodes that nobody dials can share a name
    /// and an address by mistake, and are often silent, so they never replace each other.
    fn replaces(&self, member: &Member) -> bool {
        let ours = &self.ourselves;
        let is_dialled = !ours.metered && !member.metered && !ours.peer.is_empty();
        let is_alike = member.name == ours.name && member.peer == ours.peer;
        is_dialled && is_alike && member.store_id != ours.store_id
    }

    /// Logs each incarnation of another node with this node's name, once.
    fn warn_of_namesakes(&mut self, known: &KnownMembers, alive: &BTreeSet<ReplicaId>) {
        let others = known.member_list.iter().filter(|(replica, member)| {
            let is_other = member.store_id != self.ourselves.store_id;
            let is_replaced = self.replaces(member) && !alive.contains(replica);
            member.name == self.ourselves.name && is_other && !is_replaced
        });
        let namesakes: BTreeSet<ReplicaId> = others.map(|(replica, _)| *replica).collect();
        for replica in namesakes.difference(&self.namesakes) {
            let name = &self.ourselves.name;
            let peer = &known.member_list[replica].peer;
            tracing::warn!(name, %replica, peer, "another node has the same name as this node; rename one of them, or evict the other if it no longer exists");
        }
        self.namesakes = namesakes;
    }

    /// Records which members are alive, and what reports and bundles show of the others.
    async fn note_absence(
        &mut self,
        known: &KnownMembers,
        alive: &BTreeSet<ReplicaId>,
        uptime: Duration,
    ) {
        let others = known.incarnations.iter();
        let others = others.filter(|member| **member != self.replica);
        self.absence.note(others.clone(), alive, uptime);
        // The status of a member is expensive, and only matters here if the member is away.
        let mut statuses = Vec::new();
        if others.clone().any(|member| !alive.contains(member)) {
            let peers = self.node.driver.peers().await;
            statuses.extend(peers.into_iter().map(|peer| peer.status));
        }
        let members = known.member_list.iter();
        let absent = members.filter(|(replica, _)| !alive.contains(replica));
        let absent = absent.map(|(replica, member)| {
            let status = statuses.iter().find(|status| status.replica == *replica);
            (
                *replica,
                member.store_id,
                status.and_then(|status| status.bundle),
            )
        });
        let snapshot = self.node.store.snapshot();
        let partitions = snapshot.state().partitions();
        let written = partitions.map(|(_, state)| state.vector.get(self.replica).get());
        let now = LocalProgress {
            uptime,
            unix_ms: self.node.clock.unix_ms(),
            written: written.sum(),
        };
        self.absence.note_bundles(absent, now);
        let reported = statuses
            .iter()
            .filter_map(|status| Some((status.replica, status.reported_unix_ms?)));
        self.absence.note_reports(reported, now);
    }

    /// Evicts members that have been silent for too long while this node was running. A member that
    /// this node replaces is evicted much sooner.
    ///
    /// With a layout, silence evicts nobody: two sites would evict each other, and neither has all
    /// partitions for the other to rejoin from.
    async fn evict(&self, known: &KnownMembers, uptime: Duration) -> Result<(), MemberListError> {
        let is_sharded = self.node.store.snapshot().state().layout().is_some();
        let max_offline = if is_sharded {
            Duration::MAX
        } else {
            Duration::from_secs(self.node.config.max_offline_s)
        };
        for replica in self.absence.longer_than(max_offline, uptime) {
            let name = known.member_list.get(&replica).map(|member| &member.name);
            tracing::warn!(%replica, name, "evicting a member that was silent, or acknowledged no write, for too long");
            self.node.member_list.evict(replica).await?;
        }
        for replica in self.absence.longer_than(REPLACED_AFTER, uptime) {
            let member = known.member_list.get(&replica);
            if member.is_some_and(|member| self.replaces(member)) {
                tracing::warn!(%replica, "this node replaces another store that had the same name and address");
                self.node.member_list.evict(replica).await?;
            }
        }
        Ok(())
    }

    /// Deletes the eviction records of this node once it has rejoined, and the oldest records
    /// beyond [`MAX_EVICTIONS`].
    async fn clear_evictions(&self, known: &KnownMembers) -> Result<(), MemberListError> {
        let returned = self.node.driver.returned();
        let ours = |eviction: &&Eviction| {
            eviction.store == self.ourselves.store_id && returned.contains(&eviction.id())
        };
        for eviction in known.evictions.iter().filter(ours) {
            let by = eviction.by;
            tracing::info!(%by, "this node was evicted and has rejoined");
            self.node.member_list.clear(*eviction).await?;
        }
        let too_many = known.evictions.len().saturating_sub(MAX_EVICTIONS);
        for eviction in known.evictions.iter().take(too_many) {
            self.node.member_list.clear(*eviction).await?;
        }
        Ok(())
    }
}

/// Returns the evicted stores, each with the members that evicted it.
fn evicted(evictions: &[Eviction]) -> EvictedStores {
    let mut stores = EvictedStores::new();
    for eviction in evictions {
        let by = stores.entry(eviction.store).or_default();
        by.insert(eviction.id());
    }
    stores
}
