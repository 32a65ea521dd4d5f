//! Lost writes: a scoped leaf has writes of other nodes that no hub has any more.
//!
//! Usually, a leaf that is ahead of its hub has come from another hub, and the same writes are on
//! their way. A reset would then take a new price back. So the hub first asks the other members for
//! new reports. If it has all that they have, it sends [`Message::Reset`]. No timer replaces that:
//! an absent hub holds the decision up until it is back or evicted.
//!
//! That can take days. Meanwhile the vectors differ, so the hub remembers what it has fetched from
//! the leaf. Otherwise each pull would bring the same writes again.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{LeafId, PartitionId};

use crate::{
    Message,
    engine::{
        EngineCommand, View, cluster_state::ClusterState, peers::peer::PullReason,
        reports::stored::StoredReport, step::Step,
    },
};

/// The wait before a poll, in report periods. After a failover, the writes usually arrive in it.
const MIN_WAIT_PERIODS: u64 = 3;

/// The result of looking at the other members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// A member may have the writes.
    Wait,
    /// No report shows them, but some reports are old.
    Poll,
    Lost,
}

/// Ends the suspicions whose writes have arrived, and asks for the resets that are due.
pub(crate) fn request_due(step: &mut Step<'_>, cluster: &mut ClusterState) {
    let leaves = cluster
        .peers
        .leaves()
        .filter(|(_, peer)| !peer.lost_writes.0.is_empty());
    let mut verdicts = BTreeMap::new();
    let mut needed_poll = None;
    for leaf in leaves.map(|(leaf, _)| leaf).collect::<Vec<_>>() {
        let view = cluster.link(step.view, leaf);
        let Some(peer) = cluster.peers.up(leaf) else {
            continue;
        };
        // The leaf must first have our access tokens, because its scope is among them.
        let has_our_scope = !peer.refused.contains_key(&PartitionId::tokens());
        let mut suspicions = std::mem::take(&mut peer.lost_writes);
        let mut arrived = Vec::new();
        suspicions.0.retain(|partition, suspicion| {
            let has_arrived = |missing| view.partition(*partition).vector.includes(missing);
            if suspicion.missing.as_ref().is_some_and(has_arrived) {
                arrived.push(*partition);
                return false;
            }
            let wait_ms = MIN_WAIT_PERIODS * cluster.config.report_period_ms;
            if step.now.monotonic_ms < suspicion.since_ms + wait_ms || !has_our_scope {
                return true;
            }
            let poll = *suspicion
                .poll
                .get_or_insert(cluster.reports.last_poll() + 1);
            let verdict = *verdicts
                .entry((*partition, poll))
                .or_insert_with(|| ask_members(step.view, cluster, *partition, poll));
            match verdict {
                Verdict::Wait => {}
                Verdict::Poll => needed_poll = needed_poll.max(Some(poll)),
                Verdict::Lost => step.send(leaf, Message::Reset(*partition)),
            }
            verdict != Verdict::Lost
        });
        if let Some(peer) = cluster.peers.up(leaf) {
            peer.lost_writes = suspicions;
            for partition in arrived {
                peer.schedule_pull(partition, PullReason::Gap);
            }
        }
    }
    match (needed_poll, cluster.reports.own_poll()) {
        (None, _) => {}
        (Some(needed), Some(open)) if open >= needed => {
            cluster.reports.renew_poll(step.now, open);
        }
        (Some(_), _) => step.commands.push(EngineCommand::Poll),
    }
}

/// Finds out whether this hub has all writes to a partition that the members without a scope had
/// when they saw `poll`. A leaf counts only while it is reachable, because it can be away for
/// weeks.
fn ask_members(
    view: &dyn View,
    cluster: &ClusterState,
    partition: PartitionId,
    poll: u64,
) -> Verdict {
    if !cluster.config.rules.waits_for_lost_writes {
        return Verdict::Lost;
    }
    let Some(us) = view.replica() else {
        return Verdict::Wait;
    };
    let member_list = view.partition(PartitionId::member_list());
    if !cluster.members.knows_cluster(view) || !cluster.members.has_read(&member_list.vector) {
        return Verdict::Wait;
    }
    let ours = view.partition(partition);
    let is_included = |stored: &&StoredReport| {
        stored.current_vectors().is_some_and(|vectors| {
            ours.vector.includes(vectors[partition.index()].vector())
                && cluster
                    .members
                    .has_read(vectors[PartitionId::member_list().index()].vector())
        })
    };
    let is_reachable = |node: ReplicaId| cluster.reports.topology().is_reachable(node);
    let counts = |node: &ReplicaId| {
        *node != us && !LeafId::is_scoped(*node) && (!LeafId::is_leaf(*node) || is_reachable(*node))
    };
    let mut verdict = Verdict::Lost;
    for node in cluster.nodes().filter(counts) {
        let stored = cluster.reports.stored(node).filter(is_included);
        let Some(stored) = stored.filter(|_| is_reachable(node)) else {
            return Verdict::Wait;
        };
        let mut seen = stored.report.polls_seen.iter();
        let has_responded = seen.any(|(origin, number)| *origin == us && *number >= poll);
        if !has_responded || cluster.reports.last_poll() < poll {
            verdict = Verdict::Poll;
        }
    }
    verdict
}

/// At a scoped leaf: returns true if a hub with `theirs` has all writes of other nodes that this
/// leaf has. Otherwise a reset has to wait until the hub has found them lost.
pub(crate) fn may_reset(
    view: &dyn View,
    cluster: &ClusterState,
    partition: PartitionId,
    theirs: &VersionVector,
) -> bool {
    let is_own = |writer| cluster.config.leaf.is_some_and(|leaf| leaf.owns(writer));
    let ours = view.partition(partition);
    let mut ahead = ours.vector.raised_above(theirs);
    ahead.all(|(writer, _)| is_own(writer)) || !cluster.config.rules.waits_for_lost_writes
}
