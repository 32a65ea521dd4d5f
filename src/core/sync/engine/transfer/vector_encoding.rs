//! The vector encoding: how version vectors are sent to a peer, and how a peer's vectors are
//! decoded.
//!
//! All nodes have the same writes of ended incarnations. So a vector is sent as a
//! [`CompactVector`], in up to three attempts:
//!
//! 1. It names the entries that are likely to differ: those that are not settled, those of members
//!    and connected peers, and those that differ in the peer's last report. One hash stands for the
//!    rest.
//! 2. If the peer responds with [`Message::Unknown`], which has sums over ranges of its own vector,
//!    the ranges that differ are sent in full.
//! 3. If the peer responds with `Unknown` again, because its vector has changed in the meantime,
//!    the whole vector is sent.
//!
//! The vector in a response is encoded by its difference from the vector in the request, which the
//! requester keeps. If the requester also has the vector of an earlier page
//! ([`EncodingHints::has_earlier_vector`]), a shorter encoding may be tried first. If the requester
//! cannot decode it, it requests the page again, in full.
//!
//! Invariant: a vector that cannot be decoded has no effect. So a false hash only causes another
//! request, and there are at most [`MAX_ATTEMPTS`] for a page.

use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{
    CompactVector, DeltaPage, Frontier, HashedVector, LeafId, PartitionId, PartitionState,
    StatePage, Table,
};

use super::request_encoding::RequestEncoding;
use crate::{
    CompactDelta, CompactFrontier, CompactState, EncodingHints, Message, PageId,
    engine::{
        KnownVector, MAX_ATTEMPTS, PullRequest, StateRequest, VectorEncoding, View,
        cluster_state::ClusterState,
        peers::{validate, violation::Violation},
        step::Step,
    },
};

/// Maximum number of entries of one kind that are named because they are likely to differ.
const MAX_NAMED: usize = 256;

impl VectorEncoding {
    fn vector(&self, ours: &HashedVector) -> CompactVector {
        if ours.vector().len() <= self.max_whole {
            return CompactVector::whole(ours.vector());
        }
        let exact = CompactVector::against(ours, &self.known);
        if !self.hints.has_earlier_vector || self.hints.whole || exact.named() <= self.likely.len()
        {
            return exact;
        }
        let recent = ours.vector().recent();
        CompactVector::naming(ours, recent.chain(self.likely.iter().copied()))
    }

    fn frontier(&self, state: &PartitionState) -> CompactFrontier {
        let ours = state.hashed_frontier();
        let short = ours.vector().len() <= self.max_whole;
        let vector = if self.hints.frontier == ours.hash() && !short && !self.hints.whole {
            CompactVector::naming(&ours, [])
        } else if short || self.hints.whole || self.hints.frontier == 0 {
            CompactVector::whole(ours.vector())
        } else {
            CompactVector::naming(&ours, ours.vector().recent())
        };
        CompactFrontier {
            vector,
            rank: state.frontier.rank,
        }
    }
}

impl PullRequest {
    /// Returns the message for a page. `state` is the partition in the snapshot from which the page
    /// was read.
    #[must_use]
    pub fn response(&self, clock: Timestamp, state: &PartitionState, page: DeltaPage) -> Message {
        Message::Delta {
            id: self.id,
            clock,
            delta: CompactDelta {
                vector: self.vector_encoding.vector(&state.hashed()),
                change_count: page.change_count,
                next: page.next,
                frontier: page.frontier.map(|_| self.vector_encoding.frontier(state)),
                entities: page.entities,
            },
        }
    }

    /// Returns the message that says that the peer is behind the GC frontier.
    pub(crate) fn behind(&self, state: &PartitionState) -> Message {
        Message::Behind {
            id: self.id,
            vector: self.vector_encoding.vector(&state.hashed()),
            frontier: self.vector_encoding.frontier(state),
        }
    }
}

impl StateRequest {
    /// Returns the vector of the requester. Cells that it covers need not be sent.
    #[must_use]
    pub const fn vector(&self) -> &VersionVector {
        self.vector_encoding.known.vector()
    }

    /// Returns the message for a page. `state` is the partition in the snapshot from which the page
    /// was read.
    #[must_use]
    pub fn response(&self, clock: Timestamp, state: &PartitionState, page: StatePage) -> Message {
        Message::State {
            id: self.id,
            clock,
            state: CompactState {
                vector: self.vector_encoding.vector(&state.hashed()),
                frontier: self.vector_encoding.frontier(state),
                next: page.next,
                entities: page.entities,
            },
        }
    }
}

/// Decodes a peer's GC frontier. Returns `None` if that is not possible.
pub(crate) fn frontier(
    view: &dyn View,
    partition: PartitionId,
    compact: &CompactFrontier,
) -> Option<Frontier> {
    let ours = view.partition(partition).hashed_frontier();
    let vector = compact.vector.resolve(&ours)?;
    Some(Frontier {
        vector: vector.into_vector(),
        rank: compact.rank,
    })
}

/// Returns the replicas whose entries are likely to differ between this node and a peer.
pub(super) fn likely_to_differ(
    cluster: &ClusterState,
    view: &dyn View,
    peer: ReplicaId,
    partition: PartitionId,
) -> Vec<ReplicaId> {
    let link = cluster.link(view, peer);
    let ours = link.partition(partition);
    let mut likely: Vec<ReplicaId> = ours.vector.recent().collect();
    likely.extend(view.replica());
    likely.push(peer);
    // A metered link does not pay for each member once it has shown where the difference is.
    let theirs = cluster.peers.vector(peer, partition);
    let is_metered = cluster
        .peers
        .get(peer)
        .is_some_and(|peer| peer.has_metered_link);
    if !is_metered || theirs.is_none() {
        likely.extend(cluster.peers.all_up().into_iter().take(MAX_NAMED));
        likely.extend(cluster.members.iter().take(MAX_NAMED));
    }
    if link.is_scoped() {
        likely.retain(|replica| {
            !LeafId::is_scoped(*replica) || ours.vector.get(*replica) > Seq::ZERO
        });
        likely.extend(view.replica().into_iter().chain([peer]));
    }
    if let Some(report) = theirs.map(KnownVector::vector) {
        let above = ours.vector.raised_above(report);
        let differing = above.chain(report.raised_above(&ours.vector));
        let differing: Vec<_> = differing.take(MAX_NAMED + 1).collect();
        if differing.len() <= MAX_NAMED {
            likely.extend(differing.into_iter().map(|(replica, _)| replica));
        }
    }
    likely.sort_unstable();
    likely.dedup();
    likely
}

/// Returns our vector for a request. `likely` is the result of [`likely_to_differ`].
pub(super) fn encode_request(
    cluster: &ClusterState,
    ours: &PartitionState,
    likely: &[ReplicaId],
    encoding: &mut RequestEncoding,
) -> CompactVector {
    encoding.sent = ours.hashed();
    match &encoding.table {
        Some(table) if encoding.attempts + 1 < MAX_ATTEMPTS => {
            CompactVector::beside(&encoding.sent, table, likely.to_vec())
        }
        Some(_) => CompactVector::whole(&ours.vector),
        None => guess(cluster, &encoding.sent, likely),
    }
}

/// Encodes the base of a pull, relative to the vector in the same message.
pub(super) fn encode_base(
    cluster: &ClusterState,
    likely: &[ReplicaId],
    encoding: &RequestEncoding,
    base: &HashedVector,
) -> CompactVector {
    let exact = CompactVector::against(base, &encoding.sent);
    if exact.named() <= MAX_NAMED || encoding.attempts > 0 {
        return exact;
    }
    guess(cluster, base, likely)
}

fn guess(cluster: &ClusterState, vector: &HashedVector, likely: &[ReplicaId]) -> CompactVector {
    if vector.vector().len() <= cluster.config.max_full_vector_entries.max(likely.len()) {
        return CompactVector::whole(vector.vector());
    }
    CompactVector::naming(vector, likely.iter().copied())
}

/// Decodes a peer's vector. Returns `None` if neither our vector nor the peer's last report
/// helps to decode it.
pub(super) fn decode(
    cluster: &ClusterState,
    view: &dyn View,
    (peer, partition): (ReplicaId, PartitionId),
    compact: &CompactVector,
) -> Result<Option<HashedVector>, Violation> {
    validate::compact_vector(partition, compact)?;
    let ours = || compact.resolve(&cluster.link(view, peer).partition(partition).hashed());
    let before = || compact.resolve(&cluster.peers.vector(peer, partition)?.hashed());
    Ok(ours().or_else(before))
}

/// Returns how to encode the vectors of a response.
pub(super) fn for_response(
    cluster: &ClusterState,
    view: &dyn View,
    (peer, partition): (ReplicaId, PartitionId),
    known: HashedVector,
    hints: EncodingHints,
) -> VectorEncoding {
    VectorEncoding {
        known,
        hints,
        likely: likely_to_differ(cluster, view, peer, partition),
        max_whole: cluster.config.max_full_vector_entries,
    }
}

/// Tells a peer that its vector could not be decoded, and sends a table of ours.
pub(super) fn send_unknown(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    peer: ReplicaId,
    id: PageId,
) {
    let ours = cluster.link(step.view, peer).partition(id.partition);
    let message = Message::Unknown {
        id,
        unclaimed: ours.unclaimed > 0,
        table: Table::new(
            &ours.vector,
            likely_to_differ(cluster, step.view, peer, id.partition),
        ),
    };
    step.send(peer, message);
}
