//! The writes that joins and admins share.

use std::{convert::Infallible, ops::ControlFlow};

use grapevine_crdt::raw::{FieldCell, Value};
use grapevine_model::{
    Collection, EntityId, Grant, GrantId, LeafScope, RegistryEntry, ScopePrefixes, register_cell,
};
use grapevine_secret::{PublicKey, SecretKeys};
use grapevine_store::{
    BatchWriter, Edit, Listing, Rows, StoreError, WriteError, list_entities, read_entity,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    entry::{Authenticated, InvitationId, cutoff_field, cutoffs},
    snapshot::RegistrySnapshot,
};

/// Maximum number of invitations and keys together. Hubs that are apart may exceed it.
pub(super) const MAX_ENTRIES: usize = 5_000;
/// Maximum number of entries that one commit deletes.
const MAX_DELETED_ENTRIES: usize = 1_000;

pub(super) fn write(
    writer: &mut BatchWriter<'_, '_>,
    id: &EntityId,
    cells: impl FnOnce(&Edit<'_>) -> Vec<FieldCell>,
) -> Result<(), StoreError> {
    let written = writer.write(id, |edit| Ok::<_, Infallible>((cells(&edit), ())));
    written.map_err(|WriteError::Store(error)| error)
}

/// Stores an entry and its `scope` in one write, so that no node has the entry alone.
pub(super) fn put<T: Serialize + DeserializeOwned>(
    writer: &mut BatchWriter<'_, '_>,
    keys: &SecretKeys,
    id: &EntityId,
    value: T,
    scope: Option<&ScopePrefixes>,
) -> Result<(), StoreError> {
    let entry = Authenticated::new(keys, id, value);
    write(writer, id, |edit| {
        let mut cells = vec![RegistryEntry::put(&entry, edit.dot, edit.time)];
        cells.extend(scope.map(|scope| scope.put(edit.dot, edit.time)));
        cells
    })
}

/// Reads the scope that is recorded for the leaf `name`.
pub(super) fn read_scope(rows: &dyn Rows, name: &str) -> Result<Option<LeafScope>, StoreError> {
    let entity = read_entity(rows, &LeafScope::entity_id(name))?;
    Ok(entity.and_then(|entity| LeafScope::read(name, &entity)))
}

pub(super) fn put_scope(
    writer: &mut BatchWriter<'_, '_>,
    name: &str,
    prefixes: &ScopePrefixes,
) -> Result<(), StoreError> {
    write(writer, &LeafScope::entity_id(name), |edit| {
        LeafScope::put(edit.entity, prefixes, edit.dot, edit.time)
    })
}

pub(super) fn revoke_invitation(
    writer: &mut BatchWriter<'_, '_>,
    registry: &RegistrySnapshot,
    id: InvitationId,
) -> Result<(), StoreError> {
    write(writer, &id.entity_id(), |edit| {
        let joins = registry.joins(id).count();
        let mut cells = vec![RegistryEntry::revoke(joins, edit.dot, edit.time)];
        if cutoffs(edit.entity).next().is_none() {
            // A wrong clock must not make a known join late.
            let times = registry.joins(id).map(|(_, key)| key.joined_ms);
            let field = cutoff_field(times.fold(edit.time.unix_ms(), u64::max));
            cells.push(register_cell(
                field,
                Value::Bytes(Vec::new()),
                edit.dot,
                edit.time,
            ));
        }
        cells
    })
}

pub(super) fn revoke(writer: &mut BatchWriter<'_, '_>, id: &EntityId) -> Result<(), StoreError> {
    write(writer, id, |edit| {
        vec![RegistryEntry::revoke(0, edit.dot, edit.time)]
    })
}

pub(super) fn lock_out_key(
    writer: &mut BatchWriter<'_, '_>,
    key: &PublicKey,
    ends_name: bool,
) -> Result<(), StoreError> {
    write(writer, &RegistryEntry::key_id(key.bytes()), |edit| {
        RegistryEntry::lock_out(ends_name, edit.dot, edit.time)
    })
}

/// Returns the access tokens that have ended with their leaf, and all of the leaf `locked_out`.
fn ended_tokens(
    rows: &dyn Rows,
    registry: &RegistrySnapshot,
    locked_out: Option<&str>,
) -> Result<Vec<EntityId>, StoreError> {
    let mut bound = Vec::new();
    let listing = Listing::new(Collection::Tokens, "", None);
    list_entities(rows, &listing, &mut |id, entity| {
        let grant = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity));
        let created = entity.cells().map(|(_, cell)| cell.rank.time()).min();
        bound.extend(grant.map(|grant| (grant, created)));
        ControlFlow::Continue(())
    })?;
    let mut ended = Vec::new();
    for (grant, created) in bound {
        let Some(leaf) = grant.leaf() else {
            continue;
        };
        let has_ended = match grant.key_entry(|id| read_entity(rows, id))? {
            Some(entry) => RegistryEntry::revocation(&entry).is_some(),
            // The token is older than the join, so only the time shows which lock-outs it precedes.
            None => (registry.keys.values())
                .any(|key| key.name == leaf.name && key.lock_out_time > created),
        };
        if has_ended || locked_out == Some(&leaf.name) {
            ended.push(grant.id().entity_id());
        }
    }
    Ok(ended)
}

/// Revokes the [`ended_tokens`], and returns their number. A leaf with a scope has no keys, so it
/// refuses such a token only after this write.
pub(super) fn revoke_ended_tokens(
    writer: &mut BatchWriter<'_, '_>,
    registry: &RegistrySnapshot,
    locked_out: Option<&str>,
) -> Result<usize, StoreError> {
    let tokens = ended_tokens(writer.rows(), registry, locked_out)?;
    for id in &tokens {
        write(writer, id, |edit| {
            Grant::revoke(edit.entity, edit.dot, edit.time)
        })?;
    }
    Ok(tokens.len())
}

/// Returns false if another entry does not fit. At the limit, it deletes entries that have ended.
pub(super) fn reserve_entry(
    writer: &mut BatchWriter<'_, '_>,
    registry: &RegistrySnapshot,
    now_ms: u64,
) -> Result<bool, StoreError> {
    if registry.invitations.len() + registry.keys.len() + registry.foreign.len() < MAX_ENTRIES {
        return Ok(true);
    }
    let garbage = registry.garbage(now_ms);
    for id in garbage.iter().take(MAX_DELETED_ENTRIES) {
        write(writer, id, |edit| {
            let mut cells = RegistryEntry::remove(edit.entity, edit.dot, edit.time);
            for field in cutoffs(edit.entity).map(cutoff_field) {
                cells.push(register_cell(field, Value::Tombstone, edit.dot, edit.time));
            }
            cells
        })?;
    }
    Ok(!garbage.is_empty())
}
