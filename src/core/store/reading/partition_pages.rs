//! Reads a whole partition page by page: all cells for a peer that rejoins, or the hashes of the
//! visible entities for repair. It also compares such a list of hashes from a peer with the local
//! entities.
//!
//! Each page comes from one snapshot, in the order of the rows. The next page starts after the last
//! entity of the previous one, in the latest snapshot at that time.

use std::{collections::BTreeMap, ops::ControlFlow};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{
    CellName, EntityCells, EntityId, EntityState, Frontier, LeafScope, ListingPage, PartitionId,
    PartitionState, StatePage,
};

use crate::{
    DeltaBudget, RowRange, Rows, StoreError, Table, require_intact,
    row_format::{self, parse_entity_key},
    rows::{require, try_scan},
};

/// The approximate size of a dot in a frame, in bytes.
const DOT_BYTES: usize = 24;

/// The approximate size of a listing entry in bytes, without its key.
const ENTRY_BYTES: usize = 24;

/// Returns one page of the state of `partition` after `cursor`: the dots of each entity, and its
/// cells that `vector` does not cover. A page may exceed its budget by one entity. With a `scope`,
/// it has only the cells in that scope.
pub fn read_state(
    rows: &dyn Rows,
    (partition, state): (PartitionId, &PartitionState),
    scope: Option<&LeafScope>,
    vector: &VersionVector,
    cursor: Option<&EntityId>,
    budget: DeltaBudget,
) -> Result<StatePage, StoreError> {
    let mut page = StatePage {
        entities: Vec::new(),
        vector: state.vector.clone(),
        frontier: Frontier::clone(&state.frontier),
        next: None,
    };
    let mut bytes = 0;
    for_each_in_scope(rows, partition, scope, cursor, &mut |id, row| {
        if page.entities.len() >= budget.entities || bytes >= budget.bytes {
            page.next = page.entities.last().map(|last| last.id.clone());
            return Ok(ControlFlow::Break(()));
        }
        let mut stored = row_format::decode_entity(row)?;
        if let Some(scope) = scope {
            match scope.project(&id, stored.entity) {
                Some(entity) => stored.entity = entity,
                None => return Ok(ControlFlow::Continue(())),
            }
        }
        let names = CellName::all(&stored.entity);
        let cells = stored.entity.delta(vector);
        bytes += id.key().len() + names.len() * DOT_BYTES;
        bytes += if cells.is_empty() {
            0
        } else {
            stored.row_bytes
        };
        page.entities.push(EntityState {
            id,
            names,
            fence: stored.entity.fence().cloned(),
            cells,
        });
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(page)
}

/// Returns one page of the visible entities of `partition` after `cursor`, each with the hash of
/// its cells.
pub fn read_listing(
    rows: &dyn Rows,
    partition: PartitionId,
    cursor: Option<&EntityId>,
    budget: DeltaBudget,
) -> Result<ListingPage, StoreError> {
    let mut page = ListingPage {
        entries: Vec::new(),
        next: None,
    };
    let mut bytes = 0;
    for_each_entity(rows, partition, cursor, None, &mut |id, row| {
        if page.entries.len() >= budget.entities || bytes >= budget.bytes {
            page.next = page.entries.last().map(|(last, _)| last.clone());
            return Ok(ControlFlow::Break(()));
        }
        let hash = row_format::stored_hash(row);
        if hash != 0 {
            bytes += id.key().len() + ENTRY_BYTES;
            page.entries.push((id, hash));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(page)
}

/// Returns the digest that a leaf with `scope` has of a partition of user data.
pub fn read_scoped_digest(
    rows: &dyn Rows,
    partition: PartitionId,
    scope: &LeafScope,
) -> Result<u128, StoreError> {
    let mut digest: u128 = 0;
    for_each_in_scope(rows, partition, Some(scope), None, &mut |_, row| {
        digest = digest.wrapping_add(row_format::stored_hash(row));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(digest)
}

/// Reads the entities `ids` in order, as many as the budget allows, but at least one. Returns the
/// number of ids that it has handled, and all cells of their entities. A missing entity has no
/// cells. A damaged one is left out, because this node does not know its cells. An entity outside
/// `scope` counts as missing.
pub fn read_entities(
    rows: &dyn Rows,
    partition: PartitionId,
    scope: Option<&LeafScope>,
    ids: &[EntityId],
    budget: DeltaBudget,
) -> Result<(usize, Vec<EntityCells>), StoreError> {
    require(rows, partition)?;
    let mut entities = Vec::new();
    let mut bytes = 0;
    for (handled, id) in ids.iter().enumerate() {
        // Even the size of a page must tell nothing about an entity outside the scope.
        let is_in_scope = scope.is_none_or(|scope| scope.may_receive(id));
        if is_in_scope && rows.damaged().contains(id) {
            continue;
        }
        let row = rows.get(Table::Entities, &row_format::entity_key(partition, id))?;
        let Some(row) = row.filter(|_| is_in_scope) else {
            entities.push(EntityCells {
                id: id.clone(),
                fence: None,
                cells: Vec::new(),
            });
            continue;
        };
        bytes += row_format::plain_length(&row);
        if handled > 0 && (bytes > budget.bytes || handled >= budget.entities) {
            return Ok((handled, entities));
        }
        let mut entity = row_format::decode_entity(&row)?.entity;
        if let Some(scope) = scope {
            entity = scope.project(id, entity).unwrap_or_default();
        }
        let nothing = VersionVector::default();
        entities.push(EntityCells::delta(id.clone(), &entity, &nothing));
    }
    Ok((ids.len(), entities))
}

/// Returns the entities after `after` and up to `upto` that differ between this node and a peer, in
/// order. `theirs` lists the visible entities of the peer.
pub fn compare_listing(
    rows: &dyn Rows,
    partition: PartitionId,
    after: Option<&EntityId>,
    upto: Option<&EntityId>,
    theirs: &[(EntityId, u128)],
) -> Result<Vec<EntityId>, StoreError> {
    // The hash that each entity has on the peer.
    let mut listed: BTreeMap<&EntityId, u128> =
        theirs.iter().map(|(id, hash)| (id, *hash)).collect();
    let mut differing = Vec::new();
    for_each_entity(rows, partition, after, upto, &mut |id, row| {
        let their_hash = listed.remove(&id).unwrap_or(0);
        if row_format::stored_hash(row) != their_hash {
            differing.push(id);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    differing.extend(listed.into_keys().cloned());
    differing.sort();
    Ok(differing)
}

type Visit<'a> = dyn FnMut(EntityId, &[u8]) -> Result<ControlFlow<()>, StoreError> + 'a;

/// Calls `visit` for the entity rows after `after` that a `scope` may have, until it breaks. It
/// does not read the other rows of users, because these belong to the whole fleet.
fn for_each_in_scope(
    rows: &dyn Rows,
    partition: PartitionId,
    scope: Option<&LeafScope>,
    after: Option<&EntityId>,
    visit: &mut Visit<'_>,
) -> Result<(), StoreError> {
    let Some(scope) = scope else {
        return for_each_entity(rows, partition, after, None, visit);
    };
    require(rows, partition)?;
    require_intact(rows, |id| {
        id.partition() == partition && scope.may_receive(id)
    })?;
    let [cursor, _] = row_format::keys_after(partition, after);
    let mut flow = ControlFlow::Continue(());
    for limit in scope.key_ranges() {
        let from = row_format::collection_key(partition, limit.collection, &limit.prefix);
        let end = [&from[..], &[u8::MAX]].concat();
        if flow.is_break() || cursor >= end {
            continue;
        }
        let range = RowRange::new(Table::Entities, (&from).max(&cursor), cursor >= from, &end);
        try_scan(rows, range, &mut |key, row| {
            let id = parse_entity_key(key)?;
            if scope.may_receive(&id) {
                flow = visit(id, row)?;
            }
            Ok(flow)
        })?;
    }
    Ok(())
}

/// Calls `visit` for the entity rows after `after` and up to `upto`, until it breaks.
fn for_each_entity(
    rows: &dyn Rows,
    partition: PartitionId,
    after: Option<&EntityId>,
    upto: Option<&EntityId>,
    visit: &mut Visit<'_>,
) -> Result<(), StoreError> {
    require(rows, partition)?;
    // A peer would take a damaged entity for a deleted one.
    require_intact(rows, |id| id.partition() == partition)?;
    let [from, mut end] = row_format::keys_after(partition, after);
    if let Some(upto) = upto {
        end = [&row_format::entity_key(partition, upto)[..], &[0]].concat();
    }
    let range = Table::Entities.range_after(&from, &end);
    try_scan(rows, range, &mut |key, row| {
        visit(parse_entity_key(key)?, row)
    })
}
