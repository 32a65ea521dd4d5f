//! The status of the other nodes, for operators: who is reachable, and how many writes each lacks.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionSet;
use uuid::Uuid;

use super::stored::StoredReport;
use crate::{
    ShardStatus,
    engine::{
        Backlog, BundleLiveness, LastContact, Now, PeerStatus, Snapshot, View,
        cluster_state::ClusterState, membership::bundles, peers::peer::Peer, shards::replicas,
        transfer::scope,
    },
};

/// Sync with a reachable member counts as stalled if its backlog has not shrunk and no data has
/// moved for this long, in milliseconds. It is longer than a metered link keeps reports back.
pub const STALLED_AFTER_MS: u64 = 120_000;

/// Returns the state of each selected node that was up since the start or has reported, ordered by
/// replica id.
pub(crate) fn list(
    cluster: &ClusterState,
    view: &dyn View,
    now: Now,
    is_selected: impl Fn(ReplicaId) -> bool,
) -> Vec<PeerStatus> {
    let disputed = replicas::disputed(cluster, view);
    let status = |(replica, contact)| {
        let mut status = status_of(cluster, view, now, replica, contact);
        let present = cluster
            .reports
            .shard_status(replica)
            .map_or(PartitionSet::EMPTY, |status| status.present);
        status.replicas_agree = disputed.intersection(present).is_empty();
        status
    };
    let known = last_contacts(cluster, view, now).into_iter();
    known
        .filter(|(replica, _)| is_selected(*replica))
        .map(status)
        .collect()
}

/// Returns the last contact with each node that was up since the start or has reported.
pub(crate) fn last_contacts(
    cluster: &ClusterState,
    view: &dyn View,
    now: Now,
) -> BTreeMap<ReplicaId, LastContact> {
    let liveness_by_bundles = bundles::liveness(cluster, view);
    let contact = |replica| {
        // A connection shows more than an older bundle.
        let is_newer = |liveness: &BundleLiveness| {
            let age_ms = now.unix_ms.saturating_sub(liveness.exported_unix_ms);
            last_heard_ms(cluster, now, replica).is_none_or(|heard_ms| age_ms < heard_ms)
        };
        LastContact {
            reported_unix_ms: cluster.reports.get(replica).map(|report| report.serial),
            bundle: liveness_by_bundles.get(&replica).copied().filter(is_newer),
        }
    };
    let origins = cluster.reports.iter().map(|stored| stored.report.origin);
    let known = cluster.peers.all().chain(origins);
    known
        .filter(|replica| Some(*replica) != view.replica())
        .map(|replica| (replica, contact(replica)))
        .collect()
}

/// Returns how long ago a node was last reachable, in milliseconds.
fn last_heard_ms(cluster: &ClusterState, now: Now, replica: ReplicaId) -> Option<u64> {
    if cluster.reports.topology().is_reachable(replica) {
        return Some(0);
    }
    let since_ms = cluster.reports.away_since(&cluster.peers, replica)?;
    Some(now.monotonic_ms.saturating_sub(since_ms))
}

fn status_of(
    cluster: &ClusterState,
    view: &dyn View,
    now: Now,
    replica: ReplicaId,
    contact: LastContact,
) -> PeerStatus {
    let peer = cluster.peers.get(replica);
    let connected = peer.filter(|peer| peer.up);
    let report = cluster.reports.get(replica);
    let link = cluster.link(view, replica);
    let root = connected.and_then(|peer| peer.root);
    let relays = cluster.reports.topology().relays(replica);
    let backlog = backlog(cluster, view, replica);
    let progress = cluster.reports.progress(replica);
    let active = progress.filter(|_| relays.is_some());
    let awaited = active.and_then(|progress| progress.awaited.as_ref());
    let overdue = awaited.filter(|awaited| {
        awaited.age_ms(now) >= behind_after_ms(cluster)
            && backlog.is_some_and(|backlog| backlog.outgoing > 0)
            && !cluster.reports.has_reported(replica, &link, awaited)
    });
    PeerStatus {
        replica,
        up: connected.is_some(),
        agrees: match root {
            Some(root) => root == scope::root(cluster, view, replica),
            None => report.is_some_and(|report| report.agrees(&link)),
        },
        replicas_agree: true,
        lacks_copy: relays.is_some() && report.is_some_and(|report| report.lacks_copy),
        behind_ms: overdue.map(|awaited| awaited.age_ms(now)),
        has_compared: connected.is_some_and(|peer| peer.has_compared),
        backlog,
        remaining_ms: active
            .zip(backlog)
            .and_then(|(progress, left)| progress.remaining_ms(left.total())),
        is_stalled: active.is_some_and(|progress| progress.idle_ms >= STALLED_AFTER_MS),
        pending: connected.map_or(0, Peer::transfers),
        pending_bulk: 0,
        last_heard_ms: last_heard_ms(cluster, now, replica),
        relays,
        bundle: contact.bundle,
    }
}

/// Returns the last reported status of each other store, also of those that are down.
pub(crate) fn shard_statuses(cluster: &ClusterState) -> BTreeMap<Uuid, ShardStatus> {
    let mut reports: Vec<_> = cluster
        .reports
        .iter()
        .map(|stored| &stored.report)
        .collect();
    reports.retain(|report| report.store != cluster.config.store);
    reports.sort_by_key(|report| (cluster.peers.is_up(report.origin), report.serial));
    let statuses = reports.into_iter();
    let statuses =
        statuses.filter_map(|report| Some((report.store, report.shards.as_ref()?.status)));
    statuses.collect()
}

/// Returns the writes that only one of this node and `member` has. `None` before its first
/// report.
pub(super) fn backlog(
    cluster: &ClusterState,
    view: &dyn View,
    member: ReplicaId,
) -> Option<Backlog> {
    let peer = cluster.peers.connected(member);
    if peer.is_some_and(|peer| peer.root == Some(scope::root(cluster, view, member))) {
        return Some(Backlog::default());
    }
    let stored = cluster.reports.stored(member)?;
    let link = cluster.link(view, member);
    let view = &link;
    if stored.report.shards.is_none() && stored.report.agrees(view) {
        return Some(Backlog::default());
    }
    if stored.report.is_short() {
        return Some(short_backlog(cluster, view, stored));
    }
    if let Some(vectors) = &stored.vectors {
        return Some(Backlog::new(vectors, view));
    }
    if stored.report.shards.is_some() {
        let outgoing = u64::from(!stored.report.agrees(view));
        return Some(Backlog {
            outgoing,
            incoming: 0,
        });
    }
    // Only the totals can be compared. The roots differ, so one side lacks something.
    let ours = Snapshot::from_view(view).writes;
    let theirs = stored.report.cut.writes();
    Some(Backlog {
        outgoing: ours.saturating_sub(theirs).max(1),
        incoming: theirs.saturating_sub(ours),
    })
}

/// Returns the writes that only one of this node and the origin of a short report has. A hub
/// has too many leaves to compare all their vectors.
fn short_backlog(cluster: &ClusterState, view: &dyn View, stored: &StoredReport) -> Backlog {
    let report = &stored.report;
    if report.cut.equals(view) {
        return Backlog::default();
    }
    let mut backlog = Backlog::default();
    if stored.is_covered && !cluster.config.is_leaf {
        backlog.outgoing = cluster
            .reports
            .history()
            .writes()
            .saturating_sub(report.cut.writes());
    } else {
        backlog = report.difference().backlog(&Snapshot::from_view(view));
    }
    if backlog.total() == 0 {
        // The vectors differ, so one side lacks something.
        backlog.outgoing = 1;
    }
    backlog
}

/// Returns the time within which a healthy member reports a write, in milliseconds. A metered
/// link keeps reports back, and the nodes of a large cluster report less often.
fn behind_after_ms(cluster: &ClusterState) -> u64 {
    let members = cluster.members.count() as u64;
    STALLED_AFTER_MS + cluster.config.report_period_ms.saturating_mul(members) / 2
}
