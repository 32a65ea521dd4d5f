//! Fenced writes: a write that names a lease takes effect only if no later holder has written.
//!
//! The first write that names a lease binds its key to this lease. From then on the key refuses
//! every other write. The merge alone keeps the order, also on nodes that know of no later holder
//! ([`Fence`]). These checks run in the commit, and refuse the writes that would be lost.

use grapevine_crdt::raw::{Entity, Fence, MAX_LEASE_BYTES};
use grapevine_model::{
    Collection, EntityId, HolderRecord, Mutation, Role, TOKEN_LIMIT, UnbindRules,
};
use grapevine_store::{BatchWriter, Rows, read_entity};

use crate::{Caller, ServiceError};

/// Refuses a lease that cannot guard a write to `id`, or that the access token does not allow.
pub fn authorize(caller: &Caller, id: &EntityId, fence: &Fence) -> Result<(), ServiceError> {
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
pub(crate) fn check(fence: Option<&Fence>, entity: &Entity) -> Result<(), ServiceError> {
    let Some(Fence { token, lease, .. }) = entity.binding() else {
        return Ok(());
    };
    let detail = match fence {
        Some(fence) if fence.lease == *lease && fence.token >= *token => return Ok(()),
        Some(fence) if fence.lease == *lease => {
            format!(
                "the lease {lease:?} has a later holder, with the fencing token {token}; stop \
                 your work"
            )
        }
        Some(_) | None => format!(
            "the key is bound to the lease {lease:?}; only its holder can write, with the name \
             and the fencing token of the lease. An admin can free it with `grapevine lease \
             unbind`"
        ),
    };
    Err(ServiceError::LeaseNotHeld {
        detail,
        lease: None,
    })
}

/// Refuses a write under a token that is not verified, or whose lease has a later holder.
pub(crate) fn check_holder(holder: &Fence, rows: &dyn Rows) -> Result<(), ServiceError> {
    let record = read_holder(rows, &holder.lease)?;
    if record.accepts(holder) {
        return Ok(());
    }
    check(Some(holder), &record.0)?;
    let Fence { token, lease, .. } = holder;
    Err(ServiceError::LeaseNotHeld {
        detail: format!("nobody holds the lease {lease:?} with the fencing token {token}"),
        lease: None,
    })
}

/// Returns the id of the [`HolderRecord`] of a lease.
pub fn holder_id(lease: &str) -> Result<EntityId, ServiceError> {
    EntityId::new(Collection::Fences, lease).map_err(|error| ServiceError::key("lease", error))
}

/// Reads the last holder of a lease that has written, as far as this node knows.
pub fn read_holder(rows: &dyn Rows, lease: &str) -> Result<HolderRecord, ServiceError> {
    Ok(HolderRecord(
        read_entity(rows, &holder_id(lease)?)?.unwrap_or_default(),
    ))
}

/// Returns the first epoch in which the lease of `fence` can bind `id`.
pub(crate) fn min_epoch(
    rows: &dyn Rows,
    id: &EntityId,
    fence: &Fence,
) -> Result<u64, ServiceError> {
    let rules = read_entity(rows, &UnbindRules::entity_id())?.unwrap_or_default();
    Ok(UnbindRules(rules).min_epoch(id.key(), &fence.lease))
}

/// Refuses a client that may not use a lease.
pub fn check_lease(caller: &Caller, role: Role, name: &str) -> Result<(), ServiceError> {
    caller.rights().require(role)?;
    caller.rights().check_sees_cluster()?;
    check_lease_text("lease", name).map_err(|detail| ServiceError::malformed("lease", detail))?;
    caller.rights().require_all_data()
}

/// Checks the name of a lease or of a holder. The error says what `field` must be.
pub fn check_lease_text(field: &str, text: &str) -> Result<(), String> {
    let is_valid =
        (1..=MAX_LEASE_BYTES).contains(&text.len()) && !text.chars().any(char::is_control);
    is_valid.then_some(()).ok_or_else(|| {
        format!("{field} must have 1 to {MAX_LEASE_BYTES} bytes and no control characters")
    })
}

/// Stores a verified holder. Returns false if a later one has written meanwhile.
pub fn record_holder(
    holder: &Fence,
    batch: &mut BatchWriter<'_, '_>,
) -> Result<bool, ServiceError> {
    let record = read_holder(batch.rows(), &holder.lease)?;
    if record.accepts(holder) || holder.token < record.token() {
        return Ok(record.accepts(holder));
    }
    let fence = holder.in_epoch(record.0.epoch());
    Ok(batch.write(&holder_id(&holder.lease)?, |edit| {
        let cells = Mutation::from(vec![HolderRecord::cell(edit.dot, edit.time)]);
        Ok::<_, ServiceError>((cells.under(Some(fence)), true))
    })?)
}
