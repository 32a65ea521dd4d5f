//! The queries with which a node learns the writes of its neighbours.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_lease_consensus::{Leasing, Voter};
use grapevine_model::{PartitionId, SessionToken};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

/// The request of a node to a neighbour.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum NeighbourQuery {
    /// Requests the version vectors that do not have these hashes. The response is [`Vectors`].
    Vectors(Vec<(PartitionId, u64)>),
    /// Requests a session token that covers all writes of the neighbour. The response is its text.
    Everything,
}

pub(super) type Vectors = Vec<(PartitionId, VersionVector)>;

/// Hashes a vector for comparison with a neighbour. Another version of the program may hash
/// differently. That is harmless: the neighbour then also sends the vectors that are equal.
pub(super) fn hash(vector: &VersionVector) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (replica, seq) in vector.iter() {
        (replica, seq.get()).hash(&mut hasher);
    }
    hasher.finish()
}

pub(super) async fn ask<T: serde::de::DeserializeOwned>(
    leasing: &Leasing,
    member: &Voter,
    query: &NeighbourQuery,
) -> Option<T> {
    let response = leasing.ask(member, codec::encode(query).ok()?).await?;
    codec::decode(&response).ok()
}

pub(super) fn session_token_from(vectors: Vectors) -> SessionToken {
    let mut token = SessionToken::default();
    for (partition, vector) in vectors {
        for (replica, seq) in vector.iter() {
            token.insert(partition, Dot::new(replica, seq));
        }
    }
    token
}
