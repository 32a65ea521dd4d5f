//! The errors of leases.

use super::{board::HeldLease, raft::LeaseFileError};

/// Why a lease was not given, renewed or read.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// Nobody has named voters for this cluster.
    #[error(
        "this cluster has no voters for leases yet; name one, three or five members with `grapevine cluster voters set`"
    )]
    NoVoters,
    /// Too few voters can be reached. If the request was a write, it may still happen.
    #[error("{}", no_majority(voters, missing))]
    NoMajority {
        /// The names of all voters.
        voters: String,
        /// The names of those that this node cannot reach.
        missing: Vec<String>,
    },
    /// The holder does not have the lease.
    #[error("{}", match .0 { Some(current) => format!("{:?} holds this lease", current.lease.holder), None => "this lease has ended; acquire it again".to_owned() })]
    NotHeld(Option<Box<HeldLease>>),
    /// Too many leases are held.
    #[error(
        "the cluster already has {} leases, which is the limit",
        super::MAX_LEASES
    )]
    Full,
    /// The voters cannot be set like this. Nothing was changed.
    #[error("{0}")]
    Voters(String),
    /// The lease file of this node failed.
    #[error("{0}")]
    File(#[from] LeaseFileError),
}

fn no_majority(voters: &str, missing: &[String]) -> String {
    if missing.is_empty() {
        return format!("the voters for leases ({voters}) have no leader now; try again");
    }
    let missing = missing.join(", ");
    format!(
        "too few voters for leases can be reached; there is no answer from {missing} (the voters are {voters}). Other data is not affected"
    )
}
