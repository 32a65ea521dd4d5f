//! Checks the requests of peers for pages. The driver then reads the pages from the store.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CompactVector, EntityId, PartitionId, PartitionSet};

use super::vector_encoding;
use crate::{
    DeltaRequest, EncodingHints, PageId,
    engine::{
        PullRequest, Request, StateRequest, View,
        cluster_state::ClusterState,
        gc::obsolete_records,
        membership::relation,
        peers::{
            peer::PullReason,
            validate,
            violation::{MAX_VECTOR_ENTRIES, Violation},
        },
        scopes::downloads,
        step::Step,
    },
};

/// Handles a request for a page. The request also contains the peer's version vector.
pub(crate) fn delta(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    reported: &DeltaRequest,
) -> Result<(), Violation> {
    let id = reported.id;
    let partition = reported.id.partition;
    let peer_partition = (sender, partition);
    validate::compact_vector(partition, &reported.base)?;
    let vector = vector_encoding::decode(cluster, step.view, peer_partition, &reported.vector)?;
    let link = cluster.link(step.view, sender);
    let ours = link.partition(partition);
    let base = vector.as_ref().and_then(|vector| {
        let base = reported.base.resolve(vector);
        base.or_else(|| reported.base.resolve(&ours.hashed()))
    });
    let (Some(vector), Some(base)) = (vector, base) else {
        vector_encoding::send_unknown(step, cluster, sender, id);
        if ours.vector.is_empty()
            && let Some(peer) = cluster.peers.up(sender)
        {
            peer.schedule_pull(partition, PullReason::Ahead);
        }
        return Ok(());
    };
    validate::vector(partition, vector.vector(), step.view)?;
    if base.vector().len() > MAX_VECTOR_ENTRIES {
        return Err(Violation::LongVector(partition));
    }
    let Some(peer) = cluster.peers.up(sender) else {
        return Ok(());
    };
    peer.served_ms = Some(step.now.monotonic_ms);
    if !reported.hints.has_earlier_vector {
        if !ours.vector.includes(vector.vector()) {
            peer.schedule_pull(partition, PullReason::Ahead);
        } else if reported.open {
            peer.schedule_pull(partition, PullReason::Open);
        }
    }
    let vector_encoding = vector_encoding::for_response(
        cluster,
        step.view,
        peer_partition,
        vector.clone(),
        reported.hints,
    );
    let filter = link.filter(partition).cloned();
    let mut base = base.into_vector();
    let mut obsolete = None;
    if filter.is_some() {
        base = downloads::read_base(step, cluster, peer_partition, &base);
    } else if !link.is_scoped() {
        obsolete = obsolete_records::find(step, cluster, peer_partition, vector.vector());
    }
    let request = PullRequest {
        id,
        base,
        cursor: reported.cursor,
        obsolete,
        filter,
        vector_encoding,
    };
    let fresh = reported.fresh && vector.vector().is_empty();
    let is_behind_frontier = !vector.vector().includes(&ours.frontier.vector);
    cluster.peers.record_vector(step, sender, partition, vector);
    // A hub cannot rejoin from a scoped leaf. It stores the writes of the leaf unclaimed instead.
    let is_upload = cluster.config.is_scoped && PartitionSet::USER.contains(partition);
    let checks_frontier = cluster.config.rules.checks_frontier_of_pulls && !is_upload;
    // An evicted store needs our horizon to end a rejoin.
    let is_horizon = partition == PartitionId::checkpoints() && step.view.layout().is_some();
    let is_suspended = !relation::syncs_with(cluster, sender, partition) && !is_horizon;
    if !fresh && (is_suspended || (is_behind_frontier && checks_frontier)) {
        step.send(sender, request.behind(&ours));
    } else {
        step.serve(sender, Request::Page(request));
    }
    Ok(())
}

/// Handles a request for a page of our whole state of a partition.
pub(crate) fn state(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    id: PageId,
    (compact, hints): (&CompactVector, EncodingHints),
    cursor: Option<EntityId>,
) -> Result<(), Violation> {
    let partition = id.partition;
    let peer_partition = (sender, partition);
    let Some(vector) = vector_encoding::decode(cluster, step.view, peer_partition, compact)? else {
        vector_encoding::send_unknown(step, cluster, sender, id);
        return Ok(());
    };
    validate::vector(partition, vector.vector(), step.view)?;
    validate::cursor(partition, cursor.as_ref())?;
    if let Some(peer) = cluster.peers.up(sender) {
        peer.served_ms = Some(step.now.monotonic_ms);
        peer.refused.remove(&partition);
    }
    let request = StateRequest {
        id,
        cursor,
        filter: cluster.link(step.view, sender).filter(partition).cloned(),
        vector_encoding: vector_encoding::for_response(
            cluster,
            step.view,
            peer_partition,
            vector.clone(),
            hints,
        ),
    };
    cluster.peers.record_vector(step, sender, partition, vector);
    step.serve(sender, Request::State(request));
    Ok(())
}

/// Handles a request for a page of our visible entities, for a repair.
pub(crate) fn listing(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    sender: ReplicaId,
    id: PageId,
    cursor: Option<EntityId>,
) -> Result<(), Violation> {
    validate::cursor(id.partition, cursor.as_ref())?;
    // A scoped leaf repairs only the member list.
    if cluster
        .link(step.view, sender)
        .filter(id.partition)
        .is_none()
    {
        step.serve(sender, Request::List(id, cursor));
    }
    Ok(())
}

/// Handles a request for entities with all their cells, for a repair.
pub(crate) fn cells(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    sender: ReplicaId,
    id: PageId,
    ids: Vec<EntityId>,
) -> Result<(), Violation> {
    validate::fetch(id.partition, &ids)?;
    let filter = cluster
        .link(step.view, sender)
        .filter(id.partition)
        .cloned();
    step.serve(sender, Request::Cells(id, ids, filter));
    Ok(())
}
