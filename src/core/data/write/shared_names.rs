//! Keeps an access token for one collection from hiding the keys of another.
//!
//! Some clients see key-values, maps, sets and counters as one key space, in which the latest of
//! them hides the others (`docs/design/requests.md`).

use grapevine_crdt::raw::{FieldCell, OrMapView, PnCounterView, Timestamp};
use grapevine_model::{Collection, EntityId, Role, Scope, merged, set::SetKey};
use grapevine_store::{Edit, Rows, read_entity};

use crate::{RecordSchemas, ServiceError, first_members, read_set};

/// The collections whose keys can hide others. A counter can only be hidden.
const HIDING: [Collection; 3] = [Collection::Kv, Collection::Maps, Collection::Sets];

/// Refuses `cells` if they would hide the key of this name in a collection outside `scope`, or a
/// record that users cannot delete.
pub(crate) fn check(
    id: &EntityId,
    edit: &Edit<'_>,
    cells: &[FieldCell],
    scope: &Scope,
    schemas: &RecordSchemas,
    now_ms: u64,
) -> Result<(), ServiceError> {
    let own = id.collection();
    if !HIDING.contains(&own) {
        return Ok(());
    }
    let name = id.display_key();
    let is_protected = own != Collection::Maps
        && schemas
            .matching(name)?
            .iter()
            .any(|schema| !schema.definition.is_deletable);
    for other in HIDING.into_iter().chain([Collection::Counters]) {
        if other != own
            && (!scope.allows_key(Role::Write, other, name)
                || (is_protected && other == Collection::Maps))
            && let Some(theirs) = last_write(edit.rows, other, name, now_ms)?
            && last_write(edit.rows, own, name, now_ms)? <= Some(theirs)
            && OrMapView::new(&merged(edit.entity, cells))
                .deadline(now_ms)
                .is_some()
        {
            let detail = "another collection has a key of this name that this token cannot hide; \
                          choose another name";
            return Err(ServiceError::conflict(Some("key"), detail));
        }
    }
    Ok(())
}

/// Returns true if `id` is the latest of several keys with its name.
pub(crate) fn hides_others(
    rows: &dyn Rows,
    id: &EntityId,
    now_ms: u64,
) -> Result<bool, ServiceError> {
    let mut others = None;
    for other in HIDING.into_iter().filter(|other| *other != id.collection()) {
        others = others.max(last_write(rows, other, id.key(), now_ms)?);
    }
    Ok(others.is_some() && last_write(rows, id.collection(), id.key(), now_ms)? > others)
}

/// Returns the time by which a key hides others; `None` if it does not exist.
fn last_write(
    rows: &dyn Rows,
    collection: Collection,
    name: &str,
    now_ms: u64,
) -> Result<Option<Timestamp>, ServiceError> {
    let id = match collection {
        Collection::Sets => first_member(rows, name, now_ms)?,
        _ => EntityId::new(collection, name).ok(),
    };
    let entity = id.map(|id| read_entity(rows, &id)).transpose()?;
    Ok(entity.flatten().and_then(|entity| match collection {
        Collection::Counters => PnCounterView::new(&entity, now_ms)
            .exists()
            .then_some(Timestamp::ZERO),
        Collection::Sets => entity.cells().map(|(_, cell)| cell.rank.time()).max(),
        _ => {
            let map = OrMapView::new(&entity);
            map.deadline(now_ms).map(|_| map.updated(now_ms))
        }
    }))
}

fn first_member(
    rows: &dyn Rows,
    name: &str,
    now_ms: u64,
) -> Result<Option<EntityId>, ServiceError> {
    let Ok(set) = SetKey::new(name) else {
        return Ok(None);
    };
    let state = read_set(rows, &set, now_ms)?;
    if state.size() == 0 {
        return Ok(None);
    }
    Ok(first_members(rows, (&set, Some(&state)), None, 1)?.pop())
}
