//! Decides which expired idempotency records a pull can leave out.
//!
//! After its key has expired, a record has one use: it shows that a second replica has counted the
//! same request. So it is left out only if there is no second record, and there will never be one:
//!
//! - Each other member has reported the record, so it recognizes a retry. We have all that it wrote
//!   before that report.
//! - The key had expired on the clock of the puller when it connected. We have all that it wrote
//!   before its request.
//!
//! Invariant: a node whose vector covers two records of one request has received both. So a
//! correction never comes from incomplete records, whatever role or hub the puller has later.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{ObsoleteRecords, PartitionId};

use crate::engine::{cluster_state::ClusterState, step::Step};

const MEMBER_LIST: PartitionId = PartitionId::member_list();

/// Returns the records that `puller` does not need. `theirs` is the vector in its request.
pub(crate) fn find(
    step: &Step<'_>,
    cluster: &ClusterState,
    (puller, partition): (ReplicaId, PartitionId),
    theirs: &VersionVector,
) -> Option<ObsoleteRecords> {
    let rules = cluster.config.rules;
    let ours = step.view.partition(partition);
    // A node with a newer member list may know members that we do not know.
    let is_ahead = |member_list: &VersionVector, vector: &VersionVector| {
        rules.covers_reports
            && !(cluster.members.has_read(member_list) && ours.vector.includes(vector))
    };
    let peer = cluster.peers.get(puller)?;
    if !knows_all_writers(step, cluster)
        || !cluster.members.is_known()
        || is_ahead(peer.vector(MEMBER_LIST)?.vector(), theirs)
    {
        return None;
    }
    let mut others: BTreeSet<_> = cluster.nodes().collect();
    others.retain(|member| *member != puller && Some(*member) != step.view.replica());
    let mut stable = ours.vector.clone();
    for member in others {
        let stored = cluster.reports.stored(member)?;
        let vectors = stored.current_vectors()?;
        let vector = vectors[partition.index()].vector();
        if stored.report.cut.open().contains(&partition)
            || is_ahead(vectors[MEMBER_LIST.index()].vector(), vector)
        {
            return None;
        }
        if rules.waits_for_absent {
            stable = stable.meet(vector);
        }
    }
    Some(ObsoleteRecords {
        stable,
        until_ms: peer.hello_unix_ms.min(step.now.unix_ms),
    })
}

/// Returns true if the reports of the known members show all writes. They do not show those of
/// an evicted store, or of a partition that moves under a layout.
fn knows_all_writers(step: &Step<'_>, cluster: &ClusterState) -> bool {
    cluster.members.knows_cluster(step.view)
        && cluster.members.is_settled(step)
        && !step.view.damaged().contains(MEMBER_LIST)
        && (cluster.evictions.is_empty() || !cluster.config.rules.rejoins_evicted)
        && step.view.layout().is_none()
}
