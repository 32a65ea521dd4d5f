//! Fenced writes: a write that names a lease takes effect only if no later holder has written.
//!
//! The first write that names a lease binds its key to this lease. From then on the key refuses
//! every other write. The merge alone keeps the order, on nodes that know of no later holder too
//! ([`Fence`]). The checks here only tell a client early that its write would be lost.

use grapevine_crdt::{Entity, Fence, MAX_LEASE_BYTES};
use grapevine_model::{Collection, EntityId, Role, TOKEN_LIMIT};

use super::{Caller, ServiceError};

/// Refuses a lease that cannot guard a write to `id`, or that the access token does not allow.
pub(super) fn authorize(caller: &Caller, id: &EntityId, fence: &Fence) -> Result<(), ServiceError> {
    if !matches!(id.collection(), Collection::Kv | Collection::Maps) {
        let detail = "only key-values and maps can be written under a lease";
        return Err(ServiceError::invalid("lease", detail));
    }
    if fence.token >= TOKEN_LIMIT {
        let detail = "no holder has this fencing token: all are below 2^53";
        return Err(ServiceError::invalid("Grapevine-Fencing-Token", detail));
    }
    check_lease(caller, Role::Write, &fence.lease)
}

/// Refuses a write to `entity` if it belongs to another lease, or to a later holder.
pub(super) fn check(fence: Option<&Fence>, entity: &Entity) -> Result<(), ServiceError> {
    let Some(current) = entity.fence().filter(|current| Some(*current) != fence) else {
        return Ok(());
    };
    let Fence { token, lease } = current;
    let detail = match fence {
        Some(fence) if fence.lease == *lease && fence.token > *token => return Ok(()),
        Some(fence) if fence.lease == *lease => {
            format!(
                "the lease {lease:?} has a later holder, with the fencing token {token}; stop your work"
            )
        }
        Some(_) | None => format!(
            "the key is bound to the lease {lease:?}; only its holder can write, with the name and the fencing token of the lease"
        ),
    };
    Err(ServiceError::LeaseNotHeld {
        detail,
        lease: None,
    })
}

/// Refuses a client that may not use a lease.
pub fn check_lease(caller: &Caller, role: Role, name: &str) -> Result<(), ServiceError> {
    caller.require(role)?;
    caller.check_sees_cluster()?;
    check_lease_text("lease", name).map_err(|detail| ServiceError::malformed("lease", detail))?;
    caller.require_everything()
}

/// Checks the name of a lease or of a holder. The error says what `field` must be.
pub fn check_lease_text(field: &str, text: &str) -> Result<(), String> {
    let is_valid =
        (1..=MAX_LEASE_BYTES).contains(&text.len()) && !text.chars().any(char::is_control);
    is_valid.then_some(()).ok_or_else(|| {
        format!("{field} must have 1 to {MAX_LEASE_BYTES} bytes and no control characters")
    })
}
