//! The messages of a pull: sends its requests, and decodes and checks the responses.
//!
//! If the vectors of a response cannot be decoded, the same page is requested again with full
//! vectors.

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{CompactVector, DeltaPage, Frontier, HashedVector};

use super::{pull::Pull, vector_encoding};
use crate::{
    CompactDelta, CompactFrontier, DeltaRequest, Message, PageId,
    engine::{
        View,
        cluster_state::ClusterState,
        peers::{validate, violation::Violation},
        step::Step,
    },
};

/// Requests the next page of a pull, or repeats the last request.
pub(super) fn request_page(step: &mut Step<'_>, cluster: &ClusterState, pull: &mut Pull) {
    let ours = cluster.link(step.view, pull.peer).partition(pull.partition);
    let likely = vector_encoding::likely_to_differ(cluster, step.view, pull.peer, pull.partition);
    let vector = vector_encoding::encode_request(cluster, &ours, &likely, &mut pull.encoding);
    let has_earlier_vector = !pull.newest().vector().is_empty();
    let request = DeltaRequest {
        id: PageId::new(pull.id, pull.request_page(step.now), pull.partition),
        vector,
        open: pull.encoding.open,
        fresh: pull.fresh && ours.vector.is_empty(),
        base: vector_encoding::encode_base(cluster, &likely, &pull.encoding, pull.base()),
        cursor: pull.cursor(),
        hints: pull.encoding.hints(&ours, has_earlier_vector),
    };
    step.send(pull.peer, Message::Pull(request));
}

/// Returns a valid page with its vector; `None` if it was requested again.
pub(super) fn decode_delta(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    pull: &mut Pull,
    announced: Timestamp,
    compact: CompactDelta,
) -> Result<Option<(DeltaPage, HashedVector)>, Violation> {
    let partition = pull.partition;
    validate::compact_vector(partition, &compact.vector)?;
    if let Some(frontier) = &compact.frontier {
        validate::compact_vector(partition, &frontier.vector)?;
    }
    let vector = pull.encoding.vector(&compact.vector, pull.newest());
    let link = cluster.link(step.view, pull.peer);
    let frontier = match &compact.frontier {
        Some(frontier) => vector_encoding::frontier(&link, partition, frontier).map(Some),
        None => Some(None),
    };
    let (Some(vector), Some(frontier)) = (vector, frontier) else {
        pull.encoding.request_in_full(partition)?;
        request_page(step, cluster, pull);
        return Ok(None);
    };
    let page = DeltaPage {
        entities: compact.entities,
        vector: vector.vector().clone(),
        change_count: compact.change_count,
        next: compact.next,
        frontier,
    };
    validate::page(pull, announced, &page, step)?;
    Ok(Some((page, vector)))
}

/// Returns the vector and the GC frontier of a [`Message::Behind`]; `None` if the request was
/// repeated.
pub(super) fn decode_behind(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    pull: &mut Pull,
    vector: &CompactVector,
    theirs: &CompactFrontier,
) -> Result<Option<(HashedVector, Frontier)>, Violation> {
    let partition = pull.partition;
    validate::compact_vector(partition, vector)?;
    validate::compact_vector(partition, &theirs.vector)?;
    let vector = pull.encoding.vector(vector, pull.newest());
    let theirs = vector_encoding::frontier(&cluster.link(step.view, pull.peer), partition, theirs);
    let (Some(vector), Some(theirs)) = (vector, theirs) else {
        pull.encoding.request_in_full(partition)?;
        request_page(step, cluster, pull);
        return Ok(None);
    };
    validate::vector(partition, vector.vector(), step.view)?;
    validate::frontier(partition, vector.vector(), &theirs, None)?;
    Ok(Some((vector, theirs)))
}
