//! The memberships of a contact in groups. A group has an id, and its name can change.
//!
//! Each membership is one attribute. Its key names the group for ever, and its value has a copy of
//! the name of the group, so that a contact can be read without any other entity.
//!
//! - `groups/<name>` is the group whose id is derived from this name. The value is empty while the
//!   group has this name and no stored card.
//! - `groups/<mark><id>` is any other group.
//!
//! A rename writes the card of the group, and then the copies. A copy has the time of the rename,
//! so every node can update older copies, in any order. An update keeps the rank of its cell, so it
//! loses against a concurrent removal of the member.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, FieldKey, LwwMapView, Timestamp, Value};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::attributes::{GROUP_PREFIX, encode_value, stored_field, with_edit_time};
use crate::identity::uid::id_of_uid;

const FORMAT: u8 = 1;
/// The mark before the id of a group in a key. No name has it.
const ID_MARK: char = '\u{1}';
/// The number of hexadecimal digits of a time in the index.
const TIME_DIGITS: usize = 16;

/// The name of a group since some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContactGroupName {
    /// The name; `None` if the group was deleted. Its members return if it is restored.
    pub text: Option<String>,
    /// The time of the rename or deletion; zero for a group without a stored card.
    pub since: Timestamp,
}

impl ContactGroupName {
    /// The name of a group without a stored card.
    #[must_use]
    pub fn first(text: &str) -> Self {
        Self {
            text: Some(text.to_owned()),
            since: Timestamp::ZERO,
        }
    }

    /// Reads a part of an index row.
    #[must_use]
    pub fn from_index(part: &str) -> Option<Self> {
        let (time, text) = part.split_at_checked(TIME_DIGITS)?;
        Some(Self {
            text: (!text.is_empty()).then(|| text.to_owned()),
            since: Timestamp::from_u64(u64::from_str_radix(time, 16).ok()?),
        })
    }

    /// Returns the part of an index row. Older names sort first.
    pub(crate) fn to_index(&self) -> String {
        let text = self.text.as_deref().unwrap_or_default();
        format!("{:0TIME_DIGITS$x}{text}", self.since.as_u64())
    }

    /// Returns true if `copy` is older and has another text.
    #[must_use]
    pub fn replaces(&self, copy: &Self) -> bool {
        self.since > copy.since && self.text != copy.text
    }
}

/// The membership of a contact in one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// It is the key of the attribute, and not in its value.
    #[serde(skip)]
    pub(crate) attribute: String,
    pub(crate) name: ContactGroupName,
    /// The name before the last update of the copy; `None` if the cell added the member.
    pub(crate) former: Option<String>,
}

impl Membership {
    /// Reads an attribute; `None` if it is no membership.
    pub(crate) fn decode(attribute: &str, bytes: &[u8]) -> Option<Self> {
        let key = attribute.strip_prefix(GROUP_PREFIX)?;
        if bytes.is_empty() {
            return Some(Self::new(
                attribute.to_owned(),
                ContactGroupName::first(key),
            ));
        }
        Some(Self {
            attribute: attribute.to_owned(),
            ..codec::decode_versioned(FORMAT, bytes).ok()?
        })
    }

    /// Returns the memberships of a visible contact, also those in deleted groups.
    pub(crate) fn read_all(entity: &Entity) -> impl Iterator<Item = Self> {
        let is_visible = entity.is_visible();
        let fields = entity.attributes(GROUP_PREFIX).filter(move |_| is_visible);
        fields.filter_map(|(name, field)| Self::decode(name, field.winner().bytes()?))
    }

    /// Returns the membership in the group `name`: the stored one, else a new one. A new one may
    /// belong to another group with this name, which [`assign_groups`] finds.
    pub(crate) fn named(entity: &Entity, name: &str) -> Self {
        if let Some(stored) = Self::read_all(entity).find(|membership| membership.has_name(name)) {
            return stored;
        }
        let name_key = format!("{GROUP_PREFIX}{name}");
        let id_keys = (1..u32::MAX).map(|attempt| id_key(&group_id(name, attempt)));
        let is_free = |key: &String| {
            let field = stored_field(entity, key);
            let stored = field.and_then(|field| Self::decode(key, field.winner().bytes()?));
            stored.is_none_or(|stored| stored.has_name(name))
        };
        let key = [name_key].into_iter().chain(id_keys).find(is_free);
        let key = key.expect("there are more attempts than attributes");
        Self::new(key, ContactGroupName::first(name))
    }

    /// Returns the attributes to delete so that the contact leaves the group `name`. If it has no
    /// such group, the name may be the one before a rename.
    pub(crate) fn to_leave(entity: &Entity, name: &str) -> Vec<String> {
        let all: Vec<Self> = Self::read_all(entity).collect();
        let is_current = all.iter().any(|membership| membership.has_name(name));
        let found = all.into_iter().filter(|membership| {
            membership.has_name(name) || (!is_current && membership.former.as_deref() == Some(name))
        });
        let found: Vec<String> = found.map(|membership| membership.attribute).collect();
        if found.is_empty() {
            return vec![Self::named(entity, name).attribute];
        }
        found
    }

    const fn new(attribute: String, name: ContactGroupName) -> Self {
        Self {
            attribute,
            name,
            former: None,
        }
    }

    /// Returns a new membership in `group`. It has the attribute that the contact used before.
    fn in_group(entity: &Entity, group: &str, name: ContactGroupName) -> Self {
        let mut used = entity.attributes(GROUP_PREFIX).map(|(key, _)| key);
        let used = used.find(|key| group_of(key) == group).map(str::to_owned);
        let by_name = name.text.as_ref().filter(|text| group_id(text, 0) == group);
        let by_name = by_name.map(|name| format!("{GROUP_PREFIX}{name}"));
        Self::new(used.or(by_name).unwrap_or_else(|| id_key(group)), name)
    }

    /// Returns true if the change from `old` to `new` only updates the copy of the name of a group.
    pub(crate) fn is_rename(attribute: &str, old: Option<&[u8]>, new: Option<&[u8]>) -> bool {
        let new = new.and_then(|bytes| Self::decode(attribute, bytes));
        old.is_some() && new.is_some_and(|membership| membership.former.is_some())
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.name.text.as_deref() == Some(name)
    }

    /// Returns the id of the group.
    pub(crate) fn group(&self) -> String {
        group_of(&self.attribute)
    }

    /// Returns the name and the value of its attribute.
    pub(crate) fn encode(&self) -> (String, Vec<u8>) {
        let is_plain = Self::decode(&self.attribute, &[]).as_ref() == Some(self);
        let bytes = (!is_plain).then(|| encode_value(FORMAT, self));
        (self.attribute.clone(), bytes.unwrap_or_default())
    }
}

/// Returns the id of a group that was created with `name`. A group keeps its id after a rename or a
/// deletion, so the next group with the same name needs a greater `attempt`.
#[must_use]
pub fn group_id(name: &str, attempt: u32) -> String {
    // No `UID` and no name of a card has two zero bytes.
    id_of_uid(&format!("\0\0{attempt}\0{name}"))
}

fn id_key(group: &str) -> String {
    format!("{GROUP_PREFIX}{ID_MARK}{group}")
}

fn group_of(attribute: &str) -> String {
    let key = attribute.strip_prefix(GROUP_PREFIX).unwrap_or(attribute);
    let id = key.strip_prefix(ID_MARK);
    id.map_or_else(|| group_id(key, 0), str::to_owned)
}

/// Returns the ids of the groups that a change of the contact may have changed: those that it is
/// in, and those that it has left.
pub fn touched_groups(entity: &Entity) -> impl Iterator<Item = String> {
    entity
        .attributes(GROUP_PREFIX)
        .map(|(key, _)| group_of(key))
}

/// Returns the ids of the groups that the contact left at `since` or later.
#[must_use]
pub fn left_groups(entity: &Entity, since: Timestamp) -> Vec<String> {
    let left = entity.attributes(GROUP_PREFIX).filter(|(_, field)| {
        let winner = field.winner();
        winner.value == Value::Tombstone && winner.rank.time() >= since
    });
    left.map(|(key, _)| group_of(key)).collect()
}

/// Moves each membership that `cells` add by name to its group. `find` returns the id and the
/// current name of the group that a name stands for.
pub fn assign_groups<E>(
    entity: &Entity,
    cells: &mut Vec<FieldCell>,
    mut find: impl FnMut(&str) -> Result<(String, ContactGroupName), E>,
) -> Result<(), E> {
    let added_name = |FieldCell { field, cell }: &FieldCell| {
        let added = Membership::decode(field.attribute()?, cell.bytes()?)?;
        let stored = entity.field(field).map(|stored| &stored.winner().value);
        let is_added = added.name.since == Timestamp::ZERO && stored != Some(&cell.value);
        added.name.text.filter(|_| is_added)
    };
    let added = cells.extract_if(.., |cell| added_name(cell).is_some());
    for mut added in added.collect::<Vec<_>>() {
        let (group, name) = find(&added_name(&added).unwrap_or_default())?;
        let (attribute, bytes) = Membership::in_group(entity, &group, name).encode();
        let field = FieldKey::Attribute(attribute.into());
        if field != added.field {
            added.cell.seen = entity.seen(&field);
        }
        added.cell.value = Value::Bytes(bytes);
        cells.retain(|cell| cell.field != field);
        cells.push(FieldCell { field, ..added });
    }
    Ok(())
}

/// Hides the groups that were deleted after the contact, in the `cells` that bring it back.
/// `deleted_at` returns the time when a group was deleted; `None` if it is not in the trash.
pub fn hide_deleted_groups<E>(
    entity: &Entity,
    cells: &mut [FieldCell],
    mut deleted_at: impl FnMut(String) -> Result<Option<Timestamp>, E>,
) -> Result<(), E> {
    for FieldCell { field, cell } in cells.iter_mut().filter(|_| !entity.is_visible()) {
        let stored = entity.field(field).and_then(|field| field.winner().bytes());
        let stored = stored.filter(|bytes| cell.bytes() == Some(*bytes));
        let Some(mut membership) =
            stored.and_then(|bytes| Membership::decode(field.attribute()?, bytes))
        else {
            continue;
        };
        let name =
            deleted_at(membership.group())?.map(|since| ContactGroupName { text: None, since });
        if let Some(name) = name.filter(|name| name.replaces(&membership.name)) {
            membership.former = core::mem::replace(&mut membership.name, name).text;
            cell.value = Value::Bytes(membership.encode().1);
        }
    }
    Ok(())
}

/// A change of the membership of a contact in a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MembershipChange {
    /// The contact enters the group with this name.
    Enter(ContactGroupName),
    /// The contact leaves the group.
    Leave,
    /// The group was renamed, deleted or restored.
    Rename(ContactGroupName),
}

impl MembershipChange {
    /// Returns the cells of the write `dot` at `time` that changes the membership in `group`; none
    /// if the contact is deleted or has the change.
    #[must_use]
    pub fn cells(&self, entity: &Entity, group: &str, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let map = LwwMapView::new(entity);
        let set = |membership: Membership, time| {
            let (attribute, bytes) = membership.encode();
            map.set(&attribute, &bytes, dot, time)
        };
        let mut stored =
            Membership::read_all(entity).filter(|membership| membership.group() == group);
        match self {
            Self::Enter(_) if !entity.is_visible() => Vec::new(),
            Self::Enter(_) if stored.any(|membership| membership.name.text.is_some()) => Vec::new(),
            Self::Enter(name) => set(Membership::in_group(entity, group, name.clone()), time),
            Self::Leave => {
                let left =
                    stored.flat_map(|membership| map.unset(&membership.attribute, dot, time));
                with_edit_time(entity, left.collect())
            }
            Self::Rename(name) => {
                let outdated = stored.filter(|membership| name.replaces(&membership.name));
                let updated = outdated.flat_map(|old| {
                    let field = stored_field(entity, &old.attribute);
                    let membership = Membership {
                        attribute: old.attribute,
                        name: name.clone(),
                        former: old.name.text.or(old.former),
                    };
                    set(
                        membership,
                        field.map_or(time, |field| field.winner().rank.time()),
                    )
                });
                updated.collect()
            }
        }
    }
}
