//! Reads the rows of one set.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{
    Collection, EntityId,
    set::{SetKey, SetState},
};
use grapevine_store::{
    EntityRow, Range, Rows, StoreError, break_if, family_size, list_range, read_entity,
};

use crate::{ServiceError, Tag};

/// Returns the tag of a set: a hash of its members and its deadline. An empty set has none.
pub(crate) fn set_tag(state: &SetState) -> Option<Tag> {
    let parts = [state.members_hash(), state.expires_ms().unwrap_or(0).into()];
    (state.size() > 0).then(|| Tag::from_content(parts.map(u128::to_be_bytes).as_flattened()))
}

pub(crate) fn no_set() -> ServiceError {
    ServiceError::NotFound("there is no set with this key".to_owned())
}

/// Returns the size and the deadlines of a set at `now_ms`.
pub fn read_set(rows: &dyn Rows, set: &SetKey, now_ms: u64) -> Result<SetState, StoreError> {
    let id = set.id();
    let size = family_size(rows, id.partition(), Collection::Sets, set.text())?;
    let lifetimes = read_entity(rows, &id)?.unwrap_or_default();
    Ok(SetState::new(size, lifetimes, now_ms))
}

/// Adds the deadlines of its set to a member, so that it can be read as an
/// [`OrMapView`](grapevine_crdt::raw::OrMapView). Any other entity stays as it is.
pub fn with_lifetimes(
    rows: &impl Rows,
    id: &EntityId,
    mut entity: Entity,
) -> Result<Entity, StoreError> {
    if let Some(set) = SetKey::from_id(id)
        && let Some(lifetimes) = read_entity(rows, &set.id())?
    {
        entity.merge_under(None, lifetimes.delta(&VersionVector::default()));
    }
    Ok(entity)
}

/// Calls `visit` for the members of a set after the key `after`, until it breaks. That includes
/// removed and expired ones.
pub(crate) fn list_members(
    rows: &dyn Rows,
    set: &SetKey,
    after: Option<&str>,
    visit: &mut dyn FnMut(EntityId, EntityRow<'_>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let id = set.id();
    let range = Range {
        partition: id.partition(),
        collection: Collection::Sets,
        from: after.unwrap_or(id.key()),
        exclusive: true,
        to: &format!("{}\u{1}", set.text()),
    };
    list_range(rows, &range, visit)
}

/// Returns the first `limit` members of a set after the key `after`. With `state`, expired members
/// are left out.
pub fn first_members(
    rows: &dyn Rows,
    (set, state): (&SetKey, Option<&SetState>),
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<EntityId>, StoreError> {
    let mut members = Vec::new();
    let mut result = Ok(());
    if limit == 0 {
        return Ok(members);
    }
    list_members(rows, set, after, &mut |id, row| {
        match is_member(state, row) {
            Ok(is_live) => members.extend(is_live.then_some(id)),
            Err(error) => result = Err(error),
        }
        break_if(members.len() >= limit || result.is_err())
    })?;
    result.map(|()| members)
}

/// Returns false for the row of a removed member. With `state`, also for that of an expired one.
pub(super) fn is_member(state: Option<&SetState>, row: EntityRow<'_>) -> Result<bool, StoreError> {
    if row.is_hidden() {
        return Ok(false);
    }
    let partly_expired = state.filter(|state| state.size() < state.stored());
    partly_expired.map_or(Ok(true), |state| Ok(state.contains(&row.read()?)))
}
