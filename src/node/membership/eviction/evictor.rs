//! Evicts silent members, and clears the evictions of this node when it has rejoined.
//!
//! Only a hub that has reached most hubs for a while evicts by timer (invariant 37). The member is
//! then *absent*, until it returns or an operator forgets it (invariant 46). With a layout, silence
//! evicts nobody, because the silent member may have the last copy of a partition.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_cluster::{
    Absence, Eviction, MAX_EVICTIONS, Member, MemberListError, registry::Registry,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, PartitionId};
use grapevine_sync::engine::{AbsenceTracker, LastContact, LocalProgress, Quorum};
use grapevine_telemetry::metrics::to_f64;
use grapevine_util::clock::WallClock;
use uuid::Uuid;

use super::{
    silence_file::SilenceFile,
    status::{EvictionStatus, RejoinStatus},
};
use crate::context::{KnownMembers, NodeContext};

/// How long a member with this node's name and address may be silent before this node replaces it.
const REPLACED_AFTER: Duration = Duration::from_secs(5);

/// Upper limit of [`Evictor::grace_period`].
const MAX_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A longer time between two rounds counts only this much, because the process was suspended.
const MAX_ROUND_TIME: Duration = Duration::from_secs(5);

/// The last contacts with all members are read this often in a grace period.
const CONTACT_READS_PER_GRACE_PERIOD: u32 = 10;

/// Maximum number of absent members. The timer forgets further ones.
const MAX_ABSENT: usize = 4_096;

/// The members in one round of the membership.
#[derive(Clone, Copy)]
pub(crate) struct RoundMembers<'a> {
    pub(crate) ourselves: &'a Member,
    pub(crate) replica: ReplicaId,
    pub(crate) known: &'a KnownMembers,
    pub(crate) alive: &'a BTreeSet<ReplicaId>,
}

/// The timers for evictions.
pub(crate) struct Evictor {
    node: Arc<NodeContext>,
    absence: AbsenceTracker,
    file: SilenceFile,
    last_round: Instant,
    contacts: BTreeMap<ReplicaId, LastContact>,
    next_contact_read: Instant,
    /// How long this node has been allowed to evict, without a break.
    majority_time: Duration,
    /// How long it has waited for a member from which it can rejoin.
    waiting_time: Duration,
    /// The version of the registry at the last search for late joins.
    registry_version: Option<u64>,
}

impl Evictor {
    pub(crate) async fn open(node: Arc<NodeContext>) -> Self {
        let file = SilenceFile::open(&node.config.data).await;
        Self {
            node,
            absence: AbsenceTracker::new(file.saved().clone()),
            file,
            last_round: Instant::now(),
            contacts: BTreeMap::new(),
            next_contact_read: Instant::now(),
            majority_time: Duration::ZERO,
            waiting_time: Duration::ZERO,
            registry_version: None,
        }
    }

    pub(crate) async fn close(&mut self) {
        self.file
            .save(self.absence.silences(), Duration::ZERO)
            .await;
    }

    pub(crate) async fn round(&mut self, members: RoundMembers<'_>) -> Result<(), MemberListError> {
        let elapsed = self.last_round.elapsed().min(MAX_ROUND_TIME);
        self.last_round = Instant::now();
        let mut status = EvictionStatus {
            rejoin: members.rejoin_status(),
            ..EvictionStatus::default()
        };
        let mut due = BTreeSet::new();
        // A leaf does not know which members are alive.
        if !members.ourselves.is_leaf {
            let quorum = members.quorum();
            let is_waiting = matches!(status.rejoin, Some(RejoinStatus::Waiting(_)));
            count_while(quorum.may_evict(), &mut self.majority_time, elapsed);
            count_while(is_waiting, &mut self.waiting_time, elapsed);
            self.absence.advance(elapsed, quorum.may_evict());
            self.note_absence(members).await;
            due = self.due(members);
            if !quorum.has_majority() {
                status.overdue = self.overdue(members);
            }
            for (_, absence) in members.known.still_absent() {
                let names = if absence.is_held {
                    &mut status.held
                } else {
                    &mut status.unheld
                };
                names.insert(absence.member.name.clone());
            }
        }
        self.node.eviction_status.send_replace(status);
        for replica in due {
            self.evict_silent(members, replica).await?;
        }
        self.evict_replaced(members).await?;
        self.clear_evictions(members).await?;
        self.revoke_late_joins().await
    }

    async fn evict_silent(
        &self,
        members: RoundMembers<'_>,
        replica: ReplicaId,
    ) -> Result<(), MemberListError> {
        let name = members.name(replica);
        tracing::warn!(%replica, name, "evicting a member that was silent, or acknowledged no write, for too long");
        let member = members.known.member_list.get(&replica);
        let has_space = members.known.absent.len() < MAX_ABSENT;
        let Some(member) = member.filter(|member| !member.ephemeral && has_space) else {
            return self.node.member_list.evict(replica).await;
        };
        let absence = Absence {
            member: member.clone(),
            last_contact_ms: self.last_contact_ms(replica),
            is_held: true,
        };
        self.node.member_list.set_absence(replica, &absence).await
    }

    /// The silence lacks the time in which this node was off. So the time of the member's last
    /// report or bundle is better, if this node still has one.
    fn last_contact_ms(&self, replica: ReplicaId) -> u64 {
        let silence = self.absence.silences().get(&replica);
        let silent_ms = silence.map_or(0, |silence| silence.total.as_millis());
        let now_ms = self.node.store.confirmed_clock().unix_ms();
        let latest_ms = now_ms.saturating_sub(silent_ms.try_into().unwrap_or(u64::MAX));
        let reported_ms = self.contacts.get(&replica).and_then(|contact| {
            let exported_ms = contact.bundle.map(|bundle| bundle.exported_unix_ms);
            contact.reported_unix_ms.max(exported_ms)
        });
        reported_ms.map_or(latest_ms, |ms| ms.min(latest_ms))
    }

    /// This needs no majority, because it completes the command of an admin.
    async fn revoke_late_joins(&mut self) -> Result<(), MemberListError> {
        let store = &self.node.store;
        let version = store
            .snapshot()
            .state()
            .partition(PartitionId::tokens())
            .change_count;
        if self.registry_version != Some(version) {
            let registry = Registry::new(store.clone(), self.node.keyring.clone());
            registry.revoke_late_joins().await?;
            self.registry_version = Some(version);
        }
        Ok(())
    }

    /// The time that members get to connect, for example after a start or a network partition. A
    /// crash loses at most this much of a measured silence.
    fn grace_period(&self) -> Duration {
        (self.max_offline() / 10).min(MAX_GRACE_PERIOD)
    }

    fn max_offline(&self) -> Duration {
        Duration::from_secs(self.node.config.max_offline_s)
    }

    /// A silent member stops all garbage collection. So when deletions exceed
    /// `remember_deletions_mib`, its time shrinks in the same proportion as theirs.
    fn max_offline_within_space(&self) -> Duration {
        let checkpoints = &self.node.checkpoints;
        let retention = checkpoints.effective_retention(self.node.store.snapshot().state());
        let share = to_f64(retention.position_ttl_ms) / to_f64(checkpoints.position_ttl_ms());
        self.max_offline().mul_f64(share).max(self.grace_period())
    }

    /// Records which members are alive, and what reports and bundles show of the others.
    async fn note_absence(&mut self, members: RoundMembers<'_>) {
        let absent = members
            .known
            .incarnations
            .difference(members.alive)
            .copied();
        self.absence
            .set_absent(absent.filter(|member| *member != members.replica));
        if self.absence.silences().is_empty() {
            self.contacts.clear();
        } else if Instant::now() >= self.next_contact_read {
            self.contacts = self.node.driver.peers.last_contacts().await;
            self.next_contact_read =
                Instant::now() + self.grace_period() / CONTACT_READS_PER_GRACE_PERIOD;
        }
        let contacts = &self.contacts;
        let listed = members.known.member_list.iter();
        let absent = listed.filter(|(replica, _)| !members.alive.contains(replica));
        let absent = absent.map(|(replica, member)| {
            let bundle = contacts.get(replica).and_then(|contact| contact.bundle);
            (*replica, member.store_id, bundle)
        });
        let now = self.progress(members.replica);
        self.absence.note_bundles(absent, now);
        let reported = contacts
            .iter()
            .filter_map(|(replica, contact)| Some((*replica, contact.reported_unix_ms?)));
        self.absence.note_reports(reported, now);
        let period = self.grace_period();
        self.file.save(self.absence.silences(), period).await;
    }

    fn progress(&self, replica: ReplicaId) -> LocalProgress {
        let snapshot = self.node.store.snapshot();
        let partitions = snapshot.state().partitions();
        let written = partitions.map(|(_, state)| state.vector.get(replica).get());
        LocalProgress {
            unix_ms: self.node.clock.unix_ms(),
            written: written.sum(),
        }
    }

    /// Returns the members that this node evicts now.
    fn due(&self, members: RoundMembers<'_>) -> BTreeSet<ReplicaId> {
        if self.majority_time < self.grace_period() || self.node.member_list.has_layout() {
            return BTreeSet::new();
        }
        let max_offline = self.max_offline_within_space();
        let silent = self.absence.absent().filter(|(replica, silence)| {
            silence.evicts(max_offline, members.is_ephemeral(*replica))
        });
        let mut due: BTreeSet<_> = silent.map(|(replica, _)| replica).collect();
        // Most hubs wait for a node that has gone. Once it is evicted too, one of them goes first.
        if self.waiting_time >= self.grace_period() {
            due.extend(members.absent_evictors());
        }
        due
    }

    /// Returns the names of the members that a majority would have evicted by now.
    fn overdue(&self, members: RoundMembers<'_>) -> BTreeSet<String> {
        if self.node.member_list.has_layout() {
            return BTreeSet::new();
        }
        let silent = self.absence.absent().filter(|(replica, silence)| {
            silence.is_overdue(self.max_offline(), members.is_ephemeral(*replica))
        });
        silent.map(|(replica, _)| members.name(replica)).collect()
    }

    /// Forgets a member that had the name and the address of this node. That needs no majority,
    /// because the member cannot be running at that address.
    async fn evict_replaced(&self, members: RoundMembers<'_>) -> Result<(), MemberListError> {
        let known = members.known;
        let silences = self.absence.silences().iter();
        let silent = silences
            .filter(|(_, silence)| silence.total >= REPLACED_AFTER)
            .filter_map(|(replica, _)| known.member_list.get_key_value(replica));
        let absent = known.still_absent();
        let absent = absent.map(|(replica, absence)| (replica, &absence.member));
        let replaced: Vec<ReplicaId> = silent
            .chain(absent)
            .filter(|(_, member)| known.replaces(members.ourselves, member))
            .map(|(replica, _)| *replica)
            .collect();
        for replica in replaced {
            tracing::warn!(%replica, "this node replaces another store that had the same name and address");
            self.node.member_list.evict(replica).await?;
        }
        Ok(())
    }

    /// Deletes the eviction records of this node once it has rejoined, and the oldest records of
    /// forgotten members beyond [`MAX_EVICTIONS`].
    async fn clear_evictions(&self, members: RoundMembers<'_>) -> Result<(), MemberListError> {
        let evictions = &members.known.evictions;
        let returned = self.node.driver.gc.returned();
        for eviction in evictions {
            if eviction.store == members.ourselves.store_id && returned.contains(&eviction.id()) {
                let by = eviction.by;
                tracing::info!(%by, "this node was evicted and has rejoined");
                self.node.member_list.clear(*eviction).await?;
            }
        }
        if members.ourselves.is_leaf || evictions.len() <= MAX_EVICTIONS {
            return Ok(());
        }
        let absent = members.known.absent.values();
        let absent: BTreeSet<Uuid> = absent.map(|absence| absence.member.store_id).collect();
        let oldest = Eviction::excess_stores(evictions, &absent);
        for eviction in evictions {
            if oldest.contains(&eviction.store) {
                self.node.member_list.clear(*eviction).await?;
            }
        }
        Ok(())
    }
}

impl RoundMembers<'_> {
    pub(crate) fn quorum(&self) -> Quorum {
        let listed = &self.known.member_list;
        let mut quorum = self.ourselves.quorum(listed, self.alive);
        // A member whose entry cannot be read may be a hub.
        for replica in &self.known.incarnations {
            if !listed.contains_key(replica)
                && !self.alive.contains(replica)
                && !LeafId::is_leaf(*replica)
            {
                quorum.insert(Uuid::from_bytes(*replica.as_bytes()), true, false);
            }
        }
        quorum
    }

    /// Returns a text by which `cluster forget` finds the member.
    fn name(&self, replica: ReplicaId) -> String {
        let member = self.known.member_list.get(&replica);
        member.map_or_else(|| replica.to_string(), |member| member.name.clone())
    }

    fn is_ephemeral(&self, replica: ReplicaId) -> bool {
        let member = self.known.member_list.get(&replica);
        member.is_some_and(|member| member.ephemeral)
    }

    fn own_evictions(&self) -> impl Iterator<Item = &Eviction> {
        self.known.evictions_of(self.ourselves.store_id)
    }

    fn absent_evictors(&self) -> Vec<ReplicaId> {
        let stores: BTreeSet<Uuid> = self.own_evictions().map(|eviction| eviction.by).collect();
        let evictors = self.known.member_list.iter().filter(|(replica, member)| {
            stores.contains(&member.store_id) && !self.alive.contains(replica)
        });
        evictors.map(|(replica, _)| *replica).collect()
    }

    fn rejoin_status(&self) -> Option<RejoinStatus> {
        self.own_evictions().next()?;
        let known = self.known;
        let mut alive = self
            .alive
            .iter()
            .filter_map(|replica| known.member_list.get(replica));
        if alive.any(|member| known.evictions_of(member.store_id).next().is_none()) {
            return Some(RejoinStatus::Running);
        }
        // A leaf cannot run `cluster forget`.
        let evictors = self
            .absent_evictors()
            .into_iter()
            .filter(|_| !self.ourselves.is_leaf);
        Some(RejoinStatus::Waiting(
            evictors.map(|replica| self.name(replica)).collect(),
        ))
    }
}

/// Adds `elapsed` to `time` while a condition holds, and resets it otherwise.
fn count_while(holds: bool, time: &mut Duration, elapsed: Duration) {
    *time = if holds {
        *time + elapsed
    } else {
        Duration::ZERO
    };
}
