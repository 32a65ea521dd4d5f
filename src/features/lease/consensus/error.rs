//! The errors of leases.

use crate::state::board::HeldLease;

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
        /// The names of those that this node cannot reach, or that have lost their vote.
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
    /// Another ensemble has not migrated its leases yet.
    #[error(
        "leases are paused until the former voters {0} have handed over theirs; start them, or if \
         they are lost, forget them with `grapevine cluster forget` and set the voters with --anew"
    )]
    Paused(String),
    /// No token is left above the fence of the lease.
    #[error(
        "the lease {0:?} has a fence above the tokens of the voters, which leaves no room for a \
         new holder; an admin can reset it with `grapevine lease unbind --reset`"
    )]
    NoRoom(String),
    /// The voters cannot be set like this. Nothing was changed.
    #[error("{0}. Nothing was changed")]
    Refused(String),
    /// Setting the voters has begun, but did not finish.
    #[error("the command was interrupted: {0}. It is safe to repeat it")]
    Interrupted(String),
}

fn no_majority(voters: &str, missing: &[String]) -> String {
    if missing.is_empty() {
        return format!("the voters for leases ({voters}) have no leader now; try again");
    }
    let missing = missing.join(", ");
    format!(
        "too few voters for leases can be reached; there is no vote from {missing} (the voters are {voters}). \
         Other data is not affected. If they are lost for good, see `grapevine cluster voters set --help`"
    )
}
