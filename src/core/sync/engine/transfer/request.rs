//! Requests from peers that this node answers from its store. Each request contains everything that
//! the response needs, so this node keeps no state for it.

use std::sync::Arc;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Cursor, EntityId, HashedVector, ObsoleteRecords, PartitionId, ScopeFilter};

use crate::{EncodingHints, PageId};

/// Data to read from a new snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A page of a delta. The response is `Delta`.
    Page(PullRequest),
    /// A page of the whole state of a partition. The response is `State`.
    State(StateRequest),
    /// A page of the visible entities, after this one. The response is `Listing`.
    List(PageId, Option<EntityId>),
    /// Entities with all their cells. The response is `Cells`.
    Cells(PageId, Vec<EntityId>, Option<Arc<ScopeFilter>>),
    /// The digest of a scope. The response is `Digest`.
    Digest(PartitionId, Arc<ScopeFilter>),
}

impl Request {
    /// Returns the partition to read.
    #[must_use]
    pub const fn partition(&self) -> PartitionId {
        match self {
            Self::Page(request) => request.id.partition,
            Self::State(request) => request.id.partition,
            Self::List(id, _) | Self::Cells(id, ..) => id.partition,
            Self::Digest(partition, _) => *partition,
        }
    }

    /// Returns the part of the partition that the peer gets; `None` for all of it.
    #[must_use]
    pub const fn filter(&self) -> Option<&Arc<ScopeFilter>> {
        match self {
            Self::Page(request) => request.filter.as_ref(),
            Self::State(request) => request.filter.as_ref(),
            Self::Cells(.., filter) => filter.as_ref(),
            Self::Digest(_, filter) => Some(filter),
            Self::List(..) => None,
        }
    }
}

/// A request for a page of a delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullRequest {
    /// Repeated in the response.
    pub id: PageId,
    /// The writes that need not be sent.
    pub base: VersionVector,
    /// The position in the log after which the page starts.
    pub cursor: Option<Cursor>,
    /// The idempotency records that need not be sent either.
    pub obsolete: Option<ObsoleteRecords>,
    /// Set if the peer is a scoped leaf.
    pub filter: Option<Arc<ScopeFilter>>,
    /// How to encode the vectors of the response.
    pub vector_encoding: VectorEncoding,
}

/// A request for a page of the whole state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRequest {
    /// Repeated in the response.
    pub id: PageId,
    /// The entity after which the page starts.
    pub cursor: Option<EntityId>,
    /// Set if the peer is a scoped leaf.
    pub filter: Option<Arc<ScopeFilter>>,
    /// How to encode the vectors of the response. Contains the vector of the request.
    pub vector_encoding: VectorEncoding,
}

/// A page of a peer's listing, to be compared with our visible entities in the same range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// Repeated in the response.
    pub repair: u64,
    /// The partition that the peer has listed. `after` and `upto` are bounds within it.
    pub partition: PartitionId,
    /// The page begins after this entity; `None` for the beginning of the partition.
    pub after: Option<EntityId>,
    /// The page ends with this entity; `None` for the end of the partition.
    pub upto: Option<EntityId>,
    /// The peer's entities in this range, each with its hash, in order.
    pub theirs: Vec<(EntityId, u128)>,
}

/// How to encode the vectors of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VectorEncoding {
    /// The vector of the requester.
    pub(crate) known: HashedVector,
    /// Further state that the requester knows already.
    pub(crate) hints: EncodingHints,
    /// The replicas whose entries are likely to differ from what it knows.
    pub(crate) likely: Vec<ReplicaId>,
    /// Vectors with at most this many entries are sent in full.
    pub(crate) max_whole: usize,
}
