//! Finds groups and their members in the index.

use std::{collections::BTreeSet, ops::ControlFlow};

use grapevine_contacts_model::{
    IndexList,
    cards::{ContactGroup, former_names, group_of_card},
    membership::{ContactGroupName, group_id},
};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_store::{Rows, StoreError};

use super::walk::{after_prefix, collect_rows, stored_contact, walk, walk_prefix};

/// The number of ids that are always tried for a name. An earlier one may be free again.
const MIN_ID_ATTEMPTS: u32 = 8;
/// The maximum number of ids that are tried for a name. Then the last one is used again.
const MAX_ID_ATTEMPTS: u32 = 1_000;

/// Returns the group `id`, whose entity is `entity`; `None` if it has no card and no members.
pub fn load_group(
    rows: &dyn Rows,
    id: &str,
    entity: &Entity,
) -> Result<Option<ContactGroup>, StoreError> {
    let stored = group_of_card(entity);
    if stored.is_none() && entity.is_visible() {
        return Ok(None);
    }
    let copies = collect_rows(rows, &IndexList::Memberships.start(id, false), |row| {
        Some((
            ContactGroupName::from_index(row.name)?.text?,
            row.id.to_owned(),
        ))
    })?;
    let (mut names, members): (Vec<_>, _) = copies.into_iter().unzip();
    let name = stored.and_then(|name| name.text).or(names.pop());
    Ok(name.map(|name| ContactGroup { name, members }))
}

/// Returns the first id after `after` of a group that contacts name.
pub fn next_group(rows: &dyn Rows, after: &str) -> Result<Option<String>, StoreError> {
    let list = IndexList::Memberships;
    let from = after_prefix(&list.start(after, false));
    let end = after_prefix(&list.start("", true));
    walk(rows, &from, &end, &mut |_, row| {
        Ok(ControlFlow::Break(row.first.to_owned()))
    })
}

/// Returns the ids of the stored cards of groups with this name.
pub(crate) fn group_cards(rows: &dyn Rows, name: &str) -> Result<Vec<String>, StoreError> {
    ids(rows, &IndexList::GroupCards.start(name, false))
}

/// Returns the ids of the groups that their members show as `name`. There are several if two phones
/// have each created one. Cost: one index row for each membership in the address book.
pub(crate) fn groups_in_use(rows: &dyn Rows, name: &str) -> Result<BTreeSet<String>, StoreError> {
    let mut groups = BTreeSet::new();
    walk_prefix::<()>(
        rows,
        &IndexList::Memberships.start("", true),
        &mut |_, row| {
            let copy = ContactGroupName::from_index(row.name).and_then(|copy| copy.text);
            if copy.as_deref() == Some(name) {
                groups.insert(row.first.to_owned());
            }
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok(groups)
}

/// Returns the id and the current name of the group that a writer means by `name`. It may be a new
/// one. The writer does not know of renames since `unknown_since`.
pub(crate) fn find_group(
    rows: &dyn Rows,
    name: &str,
    unknown_since: Timestamp,
) -> Result<(String, ContactGroupName), StoreError> {
    for id in group_cards(rows, name)? {
        if let Some(current) = group_of_card(&stored_contact(rows, &id)?) {
            return Ok((id, current));
        }
    }
    let (id, has_members) = derived_group(rows, name)?;
    if !has_members {
        for id in ids(rows, &IndexList::FormerGroupNames.start(name, false))? {
            let entity = stored_contact(rows, &id)?;
            let is_meant =
                former_names(&entity).any(|(former, time)| former == name && time >= unknown_since);
            if let Some(current) = group_of_card(&entity).filter(|_| is_meant) {
                return Ok((id, current));
            }
        }
    }
    Ok((id, ContactGroupName::first(name)))
}

/// Returns the id of the group without a stored card that has `name`, and true. If there is none,
/// returns an unused id and false.
pub fn derived_group(rows: &dyn Rows, name: &str) -> Result<(String, bool), StoreError> {
    let mut free = None;
    for attempt in 0..MAX_ID_ATTEMPTS {
        if attempt >= MIN_ID_ATTEMPTS && free.is_some() {
            break;
        }
        let id = group_id(name, attempt);
        let entity = stored_contact(rows, &id)?;
        let copies = name_copies(rows, &id)?;
        let has_name = |(copy, _): &(ContactGroupName, _)| copy.text.as_deref() == Some(name);
        if !entity.is_visible() && copies.iter().any(has_name) {
            return Ok((id, true));
        }
        if entity.is_empty() && copies.is_empty() {
            free.get_or_insert(id);
        }
    }
    let id = free.unwrap_or_else(|| group_id(name, MAX_ID_ATTEMPTS));
    Ok((id, false))
}

/// Returns the ids of the contacts whose copy of the name of `group` is replaced by `name`.
pub fn outdated_members(
    rows: &dyn Rows,
    group: &str,
    name: &ContactGroupName,
) -> Result<Vec<String>, StoreError> {
    let mut members = Vec::new();
    for (copy, start) in name_copies(rows, group)? {
        if name.replaces(&copy) {
            members.extend(ids(rows, &start)?);
        }
    }
    Ok(members)
}

/// A group whose members do not all have its present name.
#[derive(Debug)]
pub struct RenamedContactGroup {
    /// The id of the group.
    pub id: String,
    /// Its present name.
    pub name: ContactGroupName,
    /// The ids of the members with an older name.
    pub members: Vec<String>,
}

/// Returns the groups that were renamed or restored, and have members that do not show it yet.
///
/// Cost: for each stored group, a few seeks in the index.
pub fn renamed_groups(rows: &dyn Rows) -> Result<Vec<RenamedContactGroup>, StoreError> {
    let start = IndexList::GroupNames.start("", true);
    let groups = collect_rows(rows, &start, |row| {
        Some((row.id.to_owned(), ContactGroupName::from_index(row.first)?))
    })?;
    let mut renamed = Vec::new();
    for (id, name) in groups {
        let members = outdated_members(rows, &id, &name)?;
        if !members.is_empty() {
            renamed.push(RenamedContactGroup { id, name, members });
        }
    }
    Ok(renamed)
}

/// Returns the ids of the groups that wait for a contact with this `UID`.
pub(crate) fn awaiting_groups(rows: &dyn Rows, uid: &str) -> Result<Vec<String>, StoreError> {
    ids(rows, &IndexList::AwaitedMembers.start(uid, false))
}

/// Returns the different names that the members of `group` have for it, each with the prefix of
/// their rows. Cost: one seek for each name.
fn name_copies(
    rows: &dyn Rows,
    group: &str,
) -> Result<Vec<(ContactGroupName, Vec<u8>)>, StoreError> {
    let start = IndexList::Memberships.start(group, false);
    let mut from = start.clone();
    let end = after_prefix(&start);
    let mut copies = Vec::new();
    while let Some(part) = walk(rows, &from, &end, &mut |_, row| {
        Ok(ControlFlow::Break(row.name.to_owned()))
    })? {
        let prefix = [&start, part.as_bytes(), &[0]].concat();
        from = after_prefix(&prefix);
        copies.extend(ContactGroupName::from_index(&part).map(|name| (name, prefix)));
    }
    Ok(copies)
}

/// Returns the ids in the rows that begin with `prefix`.
fn ids(rows: &dyn Rows, prefix: &[u8]) -> Result<Vec<String>, StoreError> {
    collect_rows(rows, prefix, |row| Some(row.id.to_owned()))
}
