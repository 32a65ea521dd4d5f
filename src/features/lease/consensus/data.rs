//! The interface through which this crate reads and writes the replicated data of its node.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::ReplicaId;
use grapevine_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::state::{
    leases::AcquireRequest,
    token::{FENCE_LIMIT, FencingToken, MAX_TOKENS_PER_MS, TOKENS_PER_RESTORE},
};

/// Maximum number of leases in `Fences::without_room`.
const MAX_LEASES_WITHOUT_ROOM: usize = 100;
/// How far a correct clock may be behind a write of another member.
const MAX_CLOCK_BEHIND_MS: u64 = 5_000;

/// The proposals of ensembles that members have recorded, each with the store of that member.
pub type ProposalRecords = Vec<(Uuid, Vec<u8>)>;

/// The data of this node.
pub trait LocalData: Send + Sync + 'static {
    /// Returns the fences in the data, or why they cannot be read.
    fn fences(&self) -> BoxFuture<'_, Result<Fences, String>>;

    /// Stores a token floor in data that every member replicates, unless it is there already.
    fn record_floor(&self, floor: FencingToken) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the stores that were on the list of every member at an earlier command.
    fn known_members(&self) -> BoxFuture<'_, Result<BTreeSet<Uuid>, String>>;

    /// Adds to these stores, in data that every member replicates.
    fn record_known_members(&self, stores: BTreeSet<Uuid>) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the last proposal of each member.
    fn proposals(&self) -> BoxFuture<'_, Result<ProposalRecords, String>>;

    /// Stores the proposal of this node in data that every member replicates.
    fn record_proposal(&self, record: Vec<u8>) -> BoxFuture<'_, Result<(), String>>;

    /// Waits until all live members have the same data as this node. Returns false after a timeout.
    fn converge(&self) -> BoxFuture<'_, bool>;

    /// Checks the request of a leaf like that of a client. Returns the fence of its lease in the
    /// data of this node, because an invented fence could use up the tokens.
    fn verify_acquisition(&self, request: &AcquireRequest) -> Option<FencingToken>;

    /// Returns the session token to record for a release through `leaf`, after the release that has
    /// recorded `previous`. Later holders would wait for ever for invented writes of a live member.
    fn verify_release<'a>(
        &'a self,
        leaf: ReplicaId,
        session: &'a str,
        previous: Option<String>,
    ) -> BoxFuture<'a, Option<String>>;

    /// Responds to a query that another node has sent with [`Leasing::ask`](super::Leasing::ask).
    fn respond<'a>(&'a self, query: &'a [u8]) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}

/// A summary of the fences and token floors in the data. New voters use it to begin above all
/// earlier fencing tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Fences {
    /// The greatest token floor or fence, apart from the fences in `without_room`.
    pub(super) greatest: FencingToken,
    /// The leases with a fence of `FENCE_LIMIT` or more. Too few tokens are left above such a
    /// fence.
    pub(super) without_room: BTreeMap<String, FencingToken>,
    /// No token at the time `t` is above `intercept + t * MAX_TOKENS_PER_MS`. `None` if the data
    /// shows no tokens.
    intercept: Option<i128>,
    /// The time of the newest write in the data, in milliseconds since 1970.
    newest_write_ms: u64,
}

impl Fences {
    /// Begins the summary of data whose newest write has this time (milliseconds since 1970).
    #[must_use]
    pub fn new(newest_write_ms: u64) -> Self {
        Self {
            newest_write_ms,
            ..Self::default()
        }
    }

    /// Adds a token floor: from the time `unix_ms` on, the voters gave out only greater tokens.
    pub fn insert_floor(&mut self, token: FencingToken, unix_ms: u64) {
        let intercept = i128::from(token.get()) - i128::from(unix_ms) * MAX_TOKENS_PER_MS;
        self.intercept = self.intercept.max(Some(intercept));
        self.greatest = self.greatest.max(token);
    }

    /// Adds the fence of a lease, which was written at the time `unix_ms`.
    pub fn insert(&mut self, lease: &str, token: FencingToken, unix_ms: u64) {
        if token.get() < FENCE_LIMIT {
            self.insert_floor(token, unix_ms);
        } else if self.without_room.len() < MAX_LEASES_WITHOUT_ROOM {
            self.without_room.insert(lease.to_owned(), token);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.greatest = self.greatest.max(other.greatest);
        self.intercept = self.intercept.max(other.intercept);
        self.newest_write_ms = self.newest_write_ms.max(other.newest_write_ms);
        for (lease, token) in &other.without_room {
            self.insert(lease, *token, 0);
        }
    }

    /// The data may come from a backup, and the voters may have given out more tokens since then.
    /// Returns a token above all of those, by assuming the maximum rate of tokens until `now_ms`.
    /// So a second restore of the same backup also begins above the tokens of the first.
    ///
    /// Fails if the clock is behind the data, or if the result is too close to 2^53.
    pub(super) fn after_restore(&self, now_ms: u64) -> Result<FencingToken, &'static str> {
        let Some(intercept) = self.intercept else {
            return Ok(FencingToken::default());
        };
        if self.newest_write_ms.saturating_sub(now_ms) > MAX_CLOCK_BEHIND_MS {
            return Err("the clock of this node is behind the newest write in the data");
        }
        let bound = intercept + i128::from(now_ms) * MAX_TOKENS_PER_MS;
        let bound = u64::try_from(bound + i128::from(TOKENS_PER_RESTORE)).ok();
        let token = bound
            .map(FencingToken::new)
            .and_then(FencingToken::after_ensemble);
        token.ok_or("the margin for the age of the data leaves no room below 2^53")
    }
}
