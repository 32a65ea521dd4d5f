//! The view that the leases have of a node's data. The layer above knows its meaning.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::token::{FENCE_LIMIT, Token};

/// Maximum number of leases without room that are named.
const MAX_NAMED: usize = 100;

/// The proposals of groups that members have recorded, each with the store of that member.
pub type ProposalRecords = Vec<(Uuid, Vec<u8>)>;

/// The data of this node.
#[async_trait::async_trait]
pub trait LocalData: Send + Sync + 'static {
    /// Returns the fences in the data, or why they cannot be read.
    async fn fences(&self) -> Result<Fences, String>;

    /// Returns the last proposal of each member.
    async fn proposals(&self) -> Result<ProposalRecords, String>;

    /// Stores the proposal of this node in data that every member replicates.
    async fn record_proposal(&self, record: Vec<u8>) -> Result<(), String>;

    /// Waits until all live members have the same data as this node. Returns false after a timeout.
    async fn converge(&self) -> bool;

    /// Responds to a query that another node has sent with [`Leasing::ask`](super::Leasing::ask).
    async fn respond(&self, query: &[u8]) -> Result<Vec<u8>, String>;
}

/// A summary of fences.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Fences {
    /// The greatest fence that leaves room for more tokens.
    pub(super) greatest: Token,
    /// The leases whose fences leave no room.
    pub(super) without_room: BTreeSet<String>,
}

impl Fences {
    /// Adds the fence of a lease.
    pub fn insert(&mut self, lease: &str, token: Token) {
        if token.get() < FENCE_LIMIT {
            self.greatest = self.greatest.max(token);
        } else if self.without_room.len() < MAX_NAMED {
            self.without_room.insert(lease.to_owned());
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.greatest = self.greatest.max(other.greatest);
        for lease in &other.without_room {
            self.insert(lease, Token::new(FENCE_LIMIT));
        }
    }
}
