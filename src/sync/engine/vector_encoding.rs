//! The vector encoding: how version vectors are sent to a peer, and how a peer's vectors are decoded.
//!
//! All nodes have the same writes of ended incarnations. So a vector is sent as a [`CompactVector`], in up to
//! three attempts:
//!
//! 1. It names the entries that are likely to differ: those that are not settled, those of members and
//!    connected peers, and those that differ in the peer's last report. One hash stands for the rest.
//! 2. If the peer answers with [`Message::Unknown`], which has sums over ranges of its own vector, the ranges
//!    that differ are sent in full.
//! 3. If the peer answers with `Unknown` again, because its vector has changed in the meantime, the whole vector is
//!    sent.
//!
//! The vector in an answer is encoded by its difference from the vector in the request, which the asking node keeps. If
//! the asking node also has the vector of an earlier page ([`Terms::seen`]), a shorter encoding may be tried first. If
//! the asking node cannot decode it, it requests the page again, in full.
//!
//! Invariant: a vector that cannot be decoded has no effect. So a false hash only causes another request, and
//! there are at most [`MAX_ATTEMPTS`] for a page.

use grapevine_crdt::{ReplicaId, Timestamp, VersionVector};
use grapevine_model::{
    CompactVector, DeltaPage, Frontier, HashedVector, PartitionId, PartitionState, StatePage, Table,
};

use super::{
    PullRequest, StateRequest, View,
    core::{Engine, Step},
    report::Report,
    validate::{self, Violation},
};
use crate::{Message, Terms, ToldDelta, ToldFrontier, ToldState};

/// The most attempts to send a vector for one page. The last attempt sends it in full.
pub const MAX_ATTEMPTS: u8 = 3;

/// The most entries of one kind that are named because they are likely to differ.
const MAX_NAMED: usize = 256;

/// How to encode the vectors of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VectorEncoding {
    /// The vector of the asking node.
    pub(super) known: HashedVector,
    /// What else the asking node knows already.
    pub(super) terms: Terms,
    /// The replicas whose entries are likely to differ from what it knows.
    pub(super) likely: Vec<ReplicaId>,
    /// Vectors with at most this many entries are sent in full.
    pub(super) max_whole: usize,
}

impl VectorEncoding {
    fn vector(&self, ours: &HashedVector) -> CompactVector {
        if ours.vector().len() <= self.max_whole {
            return CompactVector::whole(ours.vector());
        }
        let exact = CompactVector::against(ours, &self.known);
        if !self.terms.seen || self.terms.whole || exact.named() <= self.likely.len() {
            return exact;
        }
        let recent = ours.vector().recent();
        CompactVector::naming(ours, recent.chain(self.likely.iter().copied()))
    }

    fn frontier(&self, state: &PartitionState) -> ToldFrontier {
        let ours = state.hashed_frontier();
        let short = ours.vector().len() <= self.max_whole;
        let vector = if self.terms.frontier == ours.hash() && !short && !self.terms.whole {
            CompactVector::naming(&ours, [])
        } else if short || self.terms.whole || self.terms.frontier == 0 {
            CompactVector::whole(ours.vector())
        } else {
            CompactVector::naming(&ours, ours.vector().recent())
        };
        ToldFrontier {
            vector,
            rank: state.frontier.rank,
        }
    }
}

impl PullRequest {
    /// Returns the message for a page. `state` is the partition in the snapshot from which the page was read.
    #[must_use]
    pub fn answer(&self, clock: Timestamp, state: &PartitionState, page: DeltaPage) -> Message {
        Message::Delta {
            pull: self.pull,
            page: self.page,
            partition: self.partition,
            clock,
            unclaimed: state.unclaimed > 0,
            delta: ToldDelta {
                vector: self.vector_encoding.vector(&state.hashed()),
                stamp: page.stamp,
                next: page.next,
                frontier: page.frontier.map(|_| self.vector_encoding.frontier(state)),
                entities: page.entities,
            },
        }
    }

    /// Returns the message that says that the peer is behind the GC frontier.
    pub(super) fn behind(&self, state: &PartitionState) -> Message {
        Message::Behind {
            pull: self.pull,
            page: self.page,
            partition: self.partition,
            vector: self.vector_encoding.vector(&state.hashed()),
            frontier: self.vector_encoding.frontier(state),
        }
    }
}

impl StateRequest {
    /// Returns the vector of the asking node. Cells that it covers need not be sent.
    #[must_use]
    pub const fn vector(&self) -> &VersionVector {
        self.vector_encoding.known.vector()
    }

    /// Returns the message for a page. `state` is the partition in the snapshot from which the page was read.
    #[must_use]
    pub fn answer(&self, clock: Timestamp, state: &PartitionState, page: StatePage) -> Message {
        Message::State {
            pull: self.pull,
            page: self.page,
            partition: self.partition,
            clock,
            state: ToldState {
                vector: self.vector_encoding.vector(&state.hashed()),
                frontier: self.vector_encoding.frontier(state),
                next: page.next,
                entities: page.entities,
            },
        }
    }
}

/// The encoding of the request for the awaited page.
#[derive(Clone, Debug, Default)]
pub(super) struct Asking {
    /// True if the first page is requested while this node holds cells that its vector does not cover.
    pub(super) open: bool,
    /// The vector in the request.
    sent: HashedVector,
    /// How often the peer could not decode it.
    attempts: u8,
    /// The table that the peer sent for its own vector.
    table: Option<Table>,
    /// True if an answer could not be decoded.
    whole: bool,
}

impl Asking {
    /// Resets the attempts after the page has arrived.
    pub(super) fn answered(&mut self) {
        *self = Self {
            sent: std::mem::take(&mut self.sent),
            ..Self::default()
        };
    }

    /// Records that the peer could not decode the vector.
    fn misunderstood(&mut self, partition: PartitionId, table: Table) -> Result<(), Violation> {
        self.attempts += 1;
        self.table = Some(table);
        if self.attempts >= MAX_ATTEMPTS {
            return Err(Violation::Misunderstood(partition));
        }
        Ok(())
    }

    /// Decodes the peer's vector, relative to the vector in the request or to the one that the peer sent
    /// before.
    pub(super) fn vector(
        &self,
        told: &CompactVector,
        before: &HashedVector,
    ) -> Option<HashedVector> {
        told.resolve(&self.sent).or_else(|| told.resolve(before))
    }

    /// Asks for the next answer in full, because this one could not be decoded. Every node can decode a full
    /// answer.
    pub(super) const fn request_in_full(
        &mut self,
        partition: PartitionId,
    ) -> Result<(), Violation> {
        if self.whole {
            return Err(Violation::Misunderstood(partition));
        }
        self.whole = true;
        Ok(())
    }

    const fn terms(&self, ours: &PartitionState, seen: bool) -> Terms {
        Terms {
            frontier: ours.frontier_hash,
            seen,
            whole: self.whole,
        }
    }
}

/// Decodes a peer's GC frontier. Returns `None` if that is not possible.
pub(super) fn frontier(
    view: &dyn View,
    partition: PartitionId,
    told: &ToldFrontier,
) -> Option<Frontier> {
    let ours = view.partition(partition).hashed_frontier();
    let vector = told.vector.resolve(&ours)?;
    Some(Frontier {
        vector: vector.into_vector(),
        rank: told.rank,
    })
}

impl Engine {
    /// Returns the replicas whose entries are likely to differ between this node and a peer.
    pub(super) fn likely(
        &self,
        view: &dyn View,
        peer: ReplicaId,
        partition: PartitionId,
    ) -> Vec<ReplicaId> {
        let ours = view.partition(partition);
        let mut likely: Vec<ReplicaId> = ours.vector.recent().collect();
        likely.extend(view.replica());
        likely.extend(self.peers.all_up().into_iter().take(MAX_NAMED));
        likely.extend(self.collecting.members().take(MAX_NAMED));
        if let Some(report) = self.peers.report(peer, partition).vector() {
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

    /// Returns our vector for a request, and the terms for its answer. `seen` is true if this node has a
    /// vector of an earlier page.
    pub(super) fn ask_with(
        &self,
        view: &dyn View,
        (peer, partition): (ReplicaId, PartitionId),
        asking: &mut Asking,
        seen: bool,
    ) -> (CompactVector, Terms) {
        let ours = view.partition(partition);
        asking.sent = ours.hashed();
        let likely = self.likely(view, peer, partition);
        let vector = match &asking.table {
            Some(table) if asking.attempts + 1 < MAX_ATTEMPTS => {
                CompactVector::beside(&asking.sent, table, likely)
            }
            Some(_) => CompactVector::whole(&ours.vector),
            None => self.guess(&asking.sent, likely),
        };
        (vector, asking.terms(&ours, seen))
    }

    /// Encodes the base of a pull, relative to the vector in the same message.
    pub(super) fn base(
        &self,
        view: &dyn View,
        (peer, partition): (ReplicaId, PartitionId),
        asking: &Asking,
        base: &HashedVector,
    ) -> CompactVector {
        let exact = CompactVector::against(base, &asking.sent);
        if exact.named() <= MAX_NAMED || asking.attempts > 0 {
            return exact;
        }
        self.guess(base, self.likely(view, peer, partition))
    }

    fn guess(&self, vector: &HashedVector, likely: Vec<ReplicaId>) -> CompactVector {
        if vector.vector().len() <= self.config.max_told_whole.max(likely.len()) {
            return CompactVector::whole(vector.vector());
        }
        CompactVector::naming(vector, likely)
    }

    /// Decodes a peer's vector. Returns `None` if neither our vector nor the peer's last report helps to decode it.
    pub(super) fn decode_vector(
        &self,
        view: &dyn View,
        (peer, partition): (ReplicaId, PartitionId),
        told: &CompactVector,
    ) -> Result<Option<HashedVector>, Violation> {
        validate::compact_vector(partition, told)?;
        let ours = || told.resolve(&view.partition(partition).hashed());
        let before = || {
            let report = self.peers.report(peer, partition);
            told.resolve(&Report::hashed(report)?)
        };
        Ok(ours().or_else(before))
    }

    /// Returns how to encode the vectors of an answer.
    pub(super) fn vector_encoding(
        &self,
        view: &dyn View,
        (peer, partition): (ReplicaId, PartitionId),
        known: HashedVector,
        terms: Terms,
    ) -> VectorEncoding {
        VectorEncoding {
            known,
            terms,
            likely: self.likely(view, peer, partition),
            max_whole: self.config.max_told_whole,
        }
    }

    /// Tells a peer that its vector could not be decoded, and sends a table of ours.
    pub(super) fn send_unknown(
        &self,
        step: &mut Step<'_>,
        peer: ReplicaId,
        (pull, page, partition): (u64, u32, PartitionId),
    ) {
        let ours = step.view.partition(partition);
        let message = Message::Unknown {
            pull,
            page,
            partition,
            unclaimed: ours.unclaimed > 0,
            table: Table::of(&ours.vector, self.likely(step.view, peer, partition)),
        };
        step.send(peer, message);
    }

    /// Handles [`Message::Unknown`]: the peer could not decode our vector.
    pub(super) fn unknown(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        name: (u64, u32, PartitionId),
        unclaimed: bool,
        table: Table,
    ) -> Result<(), Violation> {
        let partition = name.2;
        if table.check().is_err() {
            return Err(Violation::CompactVector(partition));
        }
        if let Some(pull) = self.pulls.awaited(sender, name) {
            if table.is_empty() && !unclaimed {
                // The peer has no data that this node lacks. It will pull from this node.
                self.abandon(name.0);
                self.record_vector(step, sender, partition, HashedVector::default(), false);
                return Ok(());
            }
            pull.asking.misunderstood(partition, table)?;
            self.ask(step, name.0);
        } else if let Some(asking) = self.awaited_state(sender, name) {
            asking.misunderstood(partition, table)?;
            self.ask_for_state(step);
        }
        Ok(())
    }
}
