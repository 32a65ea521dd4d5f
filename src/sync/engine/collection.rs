//! Garbage collection: decides when deleted data can go for good, and which members block that.
//!
//! A removal, a tombstone or a hidden entity is collected once no edit can arrive any more whose writer had not seen
//! it. A *report* is the newest version vector of a partition that a member has sent. Two conditions must hold:
//!
//! - The report of *every* member covers the deletion. So whatever a member writes after its report has seen it.
//! - Our vector includes *every one of these reports in full*. So whatever a member wrote before its report is here.
//!
//! "Every member has it" is not enough: a member may have an older edit of a third node that we lack.
//!
//! Three more rules make this safe:
//!
//! - **The member list must be complete.** Our vector must also include what every member reported of the member list's
//!   partition. Otherwise a member may receive data from a node that we do not know. The engine reads the member list
//!   some time after it arrives. So a round collects only what this node had when the round began, and waits until the
//!   member list of that moment is read.
//! - **Evicted members must be kept out.** Collection does not wait for them, so the other members must refuse their
//!   old data. After an eviction, a report counts only if its sender had known of the eviction for some time. This time
//!   is the limit for a stalled pull. Within it, data that was on its way has arrived, and the sender's engine has
//!   learned what its store received.
//! - **Reports must be complete.** A report does not count if its sender had cells that its vector did not cover.
//!
//! The last report of an absent member stays valid, but newer deletions wait for the member. So the status shows it as
//! blocking. It also shows a connected member that has lacked our writes for a while.
//!
//! Invariants: only one partition is collected at a time. Nothing is collected before this node has agreed with a peer
//! since its start, or has received the whole member list from one. A node without seeds need not wait for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::{ReplicaId, VersionVector};
use grapevine_model::{PARTITIONS, PartitionId, PartitionState};

use super::{
    Blocked, BlockedBy, CollectionStatus, Command, Evicted, Now, View,
    core::{Engine, Step},
    report::Report,
};

/// A connected member is reported as behind if it lacks writes that this node has had for this long. It can take twice
/// as long to notice.
const BEHIND_AFTER_MS: u64 = 20_000;

/// All partitions at one moment.
type Partitions = Vec<Arc<PartitionState>>;

/// The state of garbage collection.
#[derive(Debug)]
pub(super) struct Collecting {
    /// The partition of the member list.
    member_list: PartitionId,
    /// The version vector of that partition when the member list was last read.
    read: VersionVector,
    /// The version vector of that partition when the newest eviction was first read.
    evictions: VersionVector,
    /// For each member that has received these evictions, the time when we learned that.
    warned: BTreeMap<ReplicaId, u64>,
    /// The members on the member list. `None` until it is read for the first time.
    members: Option<Arc<BTreeSet<ReplicaId>>>,
    /// True if this node has no seeds, so it need not meet a member before it collects.
    alone: bool,
    /// True if this node has met a member since its start. See [`Engine::met`].
    met: bool,
    /// The partition that is being collected.
    under_way: Option<PartitionId>,
    /// The partitions at the beginning of the current round, which may still wait for the member list. The round
    /// collects nothing newer: newer data may come from a member whose entry is not read yet.
    began: Option<Partitions>,
    /// Two older copies of the partitions, to find members that are behind. The second is the older one.
    earlier: [Option<Partitions>; 2],
    /// The time of the first copy.
    earlier_ms: u64,
    /// The index of the partition at which the round continues.
    next: usize,
    /// When the next round begins.
    due_ms: u64,
    /// For each partition, what was stable at its last collection, and its `steps` after that. If both are unchanged,
    /// there is nothing new to collect.
    done: BTreeMap<PartitionId, (VersionVector, u64)>,
    /// The members that blocked the last complete round, with the reason and the time when they began to block.
    blocked: BTreeMap<ReplicaId, (Blocked, u64)>,
    /// The members that block the current round.
    found: BTreeMap<ReplicaId, Blocked>,
}

impl Default for Collecting {
    fn default() -> Self {
        Self {
            member_list: PartitionId::of_member_list(),
            read: VersionVector::default(),
            evictions: VersionVector::default(),
            warned: BTreeMap::new(),
            members: None,
            alone: false,
            met: false,
            under_way: None,
            began: None,
            earlier: [None, None],
            earlier_ms: 0,
            next: 0,
            due_ms: 0,
            done: BTreeMap::new(),
            blocked: BTreeMap::new(),
            found: BTreeMap::new(),
        }
    }
}

impl Collecting {
    /// Searches all partitions again, because more deletions can be collected than before.
    pub(super) fn look_again(&mut self) {
        self.done.clear();
    }

    /// Returns the members on the member list, as far as they are known.
    pub(super) fn members(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.members
            .iter()
            .flat_map(|members| members.iter().copied())
    }

    /// Keeps a copy of the partitions from time to time.
    fn remember(&mut self, began: &Partitions, now_ms: u64) {
        if self.earlier[0].is_none() || now_ms >= self.earlier_ms + BEHIND_AFTER_MS {
            self.earlier[1] = self.earlier[0].replace(began.clone());
            self.earlier_ms = now_ms;
        }
    }
}

impl Engine {
    /// Takes the content of the member list. `read` is the version vector of its partition at the time of reading.
    /// `alone` is true if this node has no seeds.
    pub(super) fn member_list(
        &mut self,
        members: Arc<BTreeSet<ReplicaId>>,
        read: VersionVector,
        alone: bool,
    ) {
        self.collecting.members = Some(members);
        self.collecting.read = read;
        self.collecting.alone = alone;
    }

    /// Checks the member list for new evictions. After a new one, a report counts only if its sender knows of it.
    pub(super) fn note_evictions(
        &mut self,
        step: &Step<'_>,
        evicted: &Evicted,
        read: &VersionVector,
    ) {
        if !self.evictions.knows_all(evicted) {
            self.collecting.evictions.clone_from(read);
            self.collecting.warned.clear();
        }
        self.note_warned(step.now);
    }

    /// Records which members have received all evictions that we know.
    pub(super) fn note_warned(&mut self, now: Now) {
        let Some(members) = self.collecting.members.clone() else {
            return;
        };
        let up = self.peers.all_up();
        for member in members.iter().chain(&up) {
            let report = self.peers.report(*member, self.collecting.member_list);
            let told = report.vector();
            let knows = told.is_some_and(|told| told.includes(&self.collecting.evictions));
            if !knows {
                self.collecting.warned.remove(member);
            } else if !self.collecting.warned.contains_key(member) {
                self.collecting.warned.insert(*member, now.monotonic_ms);
            }
        }
    }

    /// Returns true if the member had refused data from evicted members for long enough when it sent this report.
    fn keeps_away(&self, member: ReplicaId, report: &Report) -> bool {
        if self.collecting.evictions.is_empty() || !self.config.rules.rejoins_evicted {
            return true;
        }
        let since = self.collecting.warned.get(&member);
        since.is_some_and(|since_ms| {
            report.told_ms >= since_ms.saturating_add(self.config.pull_abandoned_after_ms)
        })
    }

    /// Records that a partition was received completely. If it is that of the member list, this node has met a member.
    pub(super) fn met_by(&mut self, partition: PartitionId) {
        if partition == self.collecting.member_list {
            self.met();
        }
    }

    /// Records that this node has met a member: it has agreed with a peer, or received the whole member list. Only then
    /// may it collect.
    pub(super) const fn met(&mut self) {
        if !self.collecting.met {
            self.collecting.met = true;
            // Earlier rounds could collect nothing, so the next one begins at once.
            self.collecting.due_ms = 0;
        }
    }

    /// Handles the end of a [`Command::Collect`]. If it failed (`whole` is false), the next round tries the partition
    /// again.
    pub(super) fn collected(&mut self, step: &mut Step<'_>, partition: PartitionId, whole: bool) {
        if self.collecting.under_way == Some(partition) {
            self.collecting.under_way = None;
            if !whole {
                self.collecting.done.remove(&partition);
            } else if let Some((_, steps)) = self.collecting.done.get_mut(&partition) {
                *steps = step.view.partition(partition).steps;
            }
            self.collect(step);
        }
    }

    /// Continues the current round, or begins the next one when it is due.
    pub(super) fn collect(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        if self.collecting.under_way.is_some() {
            return;
        }
        if self.collecting.next == 0 && now_ms < self.collecting.due_ms {
            return;
        }
        self.note_warned(step.now);
        let Some(members) = self.collecting.members.clone() else {
            return;
        };
        let may =
            self.collecting.met || self.collecting.alone || !self.config.rules.waits_for_absent;
        let began = self.collecting.began.take();
        let began = began.unwrap_or_else(|| {
            let partitions = PartitionId::all().map(|partition| step.view.partition(partition));
            partitions.collect()
        });
        let member_list = &began[self.collecting.member_list.index()];
        let is_read = self.collecting.read.includes(&member_list.vector);
        if !is_read && self.config.rules.reads_the_member_list {
            self.collecting.began = Some(began);
            return;
        }
        if self.collecting.next == 0 {
            self.collecting.due_ms = now_ms + self.config.collect_period_ms;
            self.collecting.remember(&began, now_ms);
        }
        while self.collecting.next < PARTITIONS {
            let number = u8::try_from(self.collecting.next).expect("there are 256 partitions");
            self.collecting.next += 1;
            let partition = PartitionId::new(number);
            let state = step.view.partition(partition);
            if state.garbage == 0 && state.remembered == 0 {
                continue;
            }
            let held = &began[usize::from(number)];
            let Some(stable) = self.stable(step.view, &members, partition, &state, held) else {
                continue;
            };
            if !may {
                let ourselves = step.view.replica();
                let found = &mut self.collecting.found;
                found.extend(ourselves.map(|replica| (replica, Blocked::Unmet)));
                continue;
            }
            if self.is_busy(partition) {
                continue;
            }
            let done = self.collecting.done.get(&partition);
            if done.is_some_and(|(at, steps)| *at == stable && *steps == state.steps) {
                continue;
            }
            let before = (stable.clone(), state.steps);
            self.collecting.done.insert(partition, before);
            self.collecting.under_way = Some(partition);
            self.pulls.forget_torn(partition);
            step.commands.push(Command::Collect { partition, stable });
            self.collecting.began = Some(began);
            return;
        }
        self.collecting.next = 0;
        self.end_round(now_ms);
    }

    fn end_round(&mut self, now_ms: u64) {
        let found = std::mem::take(&mut self.collecting.found);
        let since = |replica: &ReplicaId| {
            let before = self.collecting.blocked.get(replica);
            let away_ms = self.peers.away_since(*replica).unwrap_or(now_ms);
            before.map_or(away_ms, |(_, since_ms)| *since_ms)
        };
        let blocked = found
            .into_iter()
            .map(|(replica, why)| (replica, (why, since(&replica))))
            .collect();
        self.collecting.blocked = blocked;
    }

    /// Returns true if older cells from peers may still be on their way to the writer thread. The driver sends a
    /// collection to the writer on another path, so the collection could overtake these cells.
    fn is_busy(&self, partition: PartitionId) -> bool {
        self.pulls.of_partition(partition)
            || self.rejoin_of(partition)
            || self.repair_of(partition)
            || self.is_bringing_older(partition)
    }

    /// Returns the writes that every member has received and that this node had when the round began. Returns `None` if
    /// a member blocks the partition.
    fn stable(
        &mut self,
        view: &dyn View,
        members: &BTreeSet<ReplicaId>,
        partition: PartitionId,
        state: &Arc<PartitionState>,
        held: &Arc<PartitionState>,
    ) -> Option<VersionVector> {
        let rules = self.config.rules;
        let mut stable = held.vector.clone();
        let mut clear = true;
        // Connected nodes that are not on the member list yet count too.
        let up = self.peers.all_up();
        let others: BTreeSet<&ReplicaId> = members.iter().chain(&up).collect();
        for member in others {
            if Some(*member) == view.replica() {
                continue;
            }
            let report = self.peers.report(*member, partition);
            let knows_more = !self.knows_member_list_of(*member);
            let why = match report.vector() {
                None if !rules.waits_for_absent => continue,
                None => Some(Blocked::Silent),
                Some(_) if report.unclaimed => Some(Blocked::Open),
                Some(_) if rules.covers_reports && knows_more => Some(Blocked::Ahead),
                Some(_) if !self.keeps_away(*member, report) => Some(Blocked::Unwarned),
                Some(vector) if rules.covers_reports && !state.vector.includes(vector) => {
                    Some(Blocked::Ahead)
                }
                Some(vector) => {
                    stable = stable.meet(vector);
                    let lacks = |state: &Arc<PartitionState>| !vector.includes(&state.vector);
                    let earlier = self.collecting.earlier[1].as_ref();
                    let (lacks, why) = if up.contains(member) {
                        let earlier = earlier.map(|all| &all[partition.index()]);
                        (earlier.is_some_and(lacks), Blocked::Behind)
                    } else {
                        (lacks(held), Blocked::Silent)
                    };
                    // This does not block the partition: deletions that the report covers can still be collected.
                    if lacks {
                        self.collecting.found.entry(*member).or_insert(why);
                    }
                    None
                }
            };
            if let Some(why) = why {
                clear = false;
                let found = self.collecting.found.entry(*member).or_insert(why);
                *found = (*found).min(why);
            }
        }
        clear.then_some(stable)
    }

    /// Returns true if we have read everything of the member list that this member has reported.
    fn knows_member_list_of(&self, member: ReplicaId) -> bool {
        let report = self.peers.report(member, self.collecting.member_list);
        let told = report.vector();
        told.is_some_and(|told| self.collecting.read.includes(told))
    }

    /// Returns the progress of garbage collection, and the members that block it.
    #[must_use]
    pub fn collection(&self, view: &dyn View, now: Now) -> CollectionStatus {
        let mut status = CollectionStatus::default();
        for partition in PartitionId::all() {
            let state = view.partition(partition);
            status.partitions_collected += u64::from(!state.frontier.is_empty());
            status.garbage += state.garbage;
            status.remembered += state.remembered;
            status.remembered_bytes += state.remembered_bytes;
        }
        if status.garbage > 0 || status.remembered > 0 {
            let by = |(replica, (why, since_ms)): (&ReplicaId, &(Blocked, u64))| BlockedBy {
                replica: *replica,
                why: *why,
                blocked_ms: now.monotonic_ms.saturating_sub(*since_ms),
            };
            status.blocked_by = self.collecting.blocked.iter().map(by).collect();
        }
        status
    }
}
