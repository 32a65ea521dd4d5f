//! Chooses random members of a set.
//!
//! The store cannot find the n-th member. So only the choice from a small set is uniform. In a
//! large set, the choice begins at a random key, and each member has some chance.

use std::{collections::BTreeSet, ops::ControlFlow};

use grapevine_model::{
    EntityId,
    set::{SetKey, SetState},
};
use grapevine_store::{Rows, StoreError, break_if, break_on_error};
use rand::seq::{IndexedRandom as _, SliceRandom as _, index};

use super::members::{is_member, list_members};
use crate::first_members;

/// The maximum number of rows of a set from which the choice is uniform, removed members included.
const MAX_UNIFORM_ROWS: usize = 2_048;
/// The maximum number of random keys at which one choice reads members.
const MAX_STARTS: usize = 16;
/// The number of members that are read at each of them beside those that are needed.
const SPARE_MEMBERS: usize = 15;
/// The maximum number of characters from which the next one of a random key is chosen.
const MAX_BRANCHES: usize = 128;

/// Returns `count` different members in random order, or all if the set has fewer.
pub fn sample_members(
    rows: &impl Rows,
    (set, state): (&SetKey, &SetState),
    count: usize,
) -> Result<Vec<EntityId>, StoreError> {
    let size = usize::try_from(state.size()).unwrap_or(usize::MAX);
    let read = |after: Option<&str>, limit| first_members(rows, (set, Some(state)), after, limit);
    if count >= size / 2 {
        return Ok(sample_items(read(None, size)?, count));
    }
    if size <= MAX_UNIFORM_ROWS {
        let ranks = index::sample(&mut rand::rng(), size, count).into_iter();
        if let Some(members) = members_at(rows, (set, state), ranks.collect())? {
            return Ok(sample_items(members, count));
        }
    }
    let mut chosen = BTreeSet::new();
    for starts_left in (1..=count.min(MAX_STARTS)).rev() {
        let needed = (count - chosen.len()).div_ceil(starts_left);
        let limit = size.min(chosen.len() + needed + SPARE_MEMBERS);
        let mut window = read(Some(&random_key(rows, set)?), limit)?;
        window.extend(read(None, limit - window.len())?);
        window.retain(|id| !chosen.contains(id));
        chosen.extend(sample_items(window, needed));
    }
    Ok(sample_items(chosen.into_iter().collect(), count))
}

/// Returns `count` of the items, in random order.
#[must_use]
pub fn sample_items<T>(mut items: Vec<T>, count: usize) -> Vec<T> {
    items.shuffle(&mut rand::rng());
    items.truncate(count);
    items
}

/// Returns the members with these `ranks` in the order of the keys; `None` as soon as the removed
/// ones show that the set has more than [`MAX_UNIFORM_ROWS`].
fn members_at(
    rows: &impl Rows,
    (set, state): (&SetKey, &SetState),
    mut ranks: BTreeSet<usize>,
) -> Result<Option<Vec<EntityId>>, StoreError> {
    let mut members = Vec::new();
    let mut rank = 0;
    let mut min_rows = state.size();
    let is_large = |rows| rows > MAX_UNIFORM_ROWS as u64;
    let mut result = Ok(());
    list_members(rows, set, None, &mut |id, row| {
        let flow = is_member(Some(state), row).map(|is_member| {
            members.extend((is_member && ranks.remove(&rank)).then_some(id));
            rank += usize::from(is_member);
            min_rows += u64::from(!is_member);
            break_if(ranks.is_empty() || is_large(min_rows))
        });
        break_on_error(flow, &mut result)
    })?;
    result.map(|()| (!is_large(min_rows)).then_some(members))
}

/// Returns a key near a random row. It chooses one character after the other, among those that the
/// rows with the same prefix have.
fn random_key(rows: &impl Rows, set: &SetKey) -> Result<String, StoreError> {
    let mut prefix = set.prefix();
    loop {
        let next = |after: &str| {
            let mut next = None;
            list_members(rows, set, Some(after), &mut |id, _| {
                next = Some(id.key().to_owned()).filter(|key| key.starts_with(&prefix));
                ControlFlow::Break(())
            })
            .map(|()| next)
        };
        let mut key = next(&prefix)?;
        if key.as_deref().map(next).transpose()?.flatten().is_none() {
            return Ok(prefix);
        }
        let mut branches = Vec::new();
        while let Some(branch) = key.and_then(|key| key[prefix.len()..].chars().next())
            && branches.len() < MAX_BRANCHES
        {
            branches.push(branch);
            key = next(&format!("{prefix}{branch}{}", char::MAX))?;
        }
        let Some(branch) = branches.choose(&mut rand::rng()) else {
            return Ok(prefix);
        };
        prefix.push(*branch);
    }
}
