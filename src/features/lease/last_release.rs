//! Reads the session token that the last release of a lease has recorded.
//!
//! Invariant: a release that the voters cannot report is an error, and never an empty token.

use std::time::Duration;

use grapevine_lease_consensus::{LeaseError, Leasing};
use grapevine_model::SessionToken;
use grapevine_service::ServiceError;

/// The longest wait of `acquire` and `release` for writes on their way. After that, the reads
/// and writes of the next holder wait for them.
pub(crate) const ARRIVAL_WAIT: Duration = Duration::from_secs(1);

/// Asks the voters. Without a lease or a release, the token is empty.
pub(crate) async fn fetch(
    leasing: &Leasing,
    lease: Option<String>,
) -> Result<SessionToken, ServiceError> {
    let Some(lease) = lease else {
        return Ok(SessionToken::default());
    };
    match leasing.last_release(lease).await {
        Ok(text) => Ok(parse(text.as_deref())),
        Err(error) => Err(no_majority("find the writes of the last holder", error)),
    }
}

/// Reads a recorded token. Only the next holder can replace one that is unreadable, so an error
/// would block the lease for ever.
pub(crate) fn parse(text: Option<&str>) -> SessionToken {
    let Some(text) = text else {
        return SessionToken::default();
    };
    SessionToken::from_text(text).unwrap_or_else(|error| {
        tracing::warn!(%error, "the last release of a lease has an unreadable session token");
        SessionToken::default()
    })
}

/// The error of a request that needs the voters for `task`.
pub(crate) fn no_majority(task: &str, error: LeaseError) -> ServiceError {
    let detail = format!("this node cannot {task}, and wrote nothing: {error}");
    let missing = if let LeaseError::NoMajority { missing, .. } = error {
        missing
    } else {
        Vec::new()
    };
    ServiceError::NoMajority { detail, missing }
}
