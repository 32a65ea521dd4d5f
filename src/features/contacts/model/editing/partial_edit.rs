//! An offline edit of some parts of an entry or of the name, such as the street of an address.
//!
//! The node may no longer have the cell that the client had read. So the edit is applied to the
//! current value, and replaces it if nobody else has changed the edited parts. Otherwise it is
//! applied to the value that the client had read, and each side of the conflict is a whole entry.

use grapevine_crdt::raw::{CausalContext, Cell, FieldKey, OfflineWrite};
use serde_json::{Map, Value, json};

use super::conflicts::decoded;
use crate::fields::{
    name_parts::{NameParts, NamePartsExt as _},
    rules::InvalidField,
};

/// The changed parts of one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartialEdit {
    /// The new texts by the names of their parts; null deletes a part.
    parts: Map<String, Value>,
    /// All parts as the client had read them, if it says so.
    base: Option<Map<String, Value>>,
}

impl PartialEdit {
    /// `at` is the path of `parts` for error messages.
    pub(crate) fn read(
        parts: &Value,
        base: Option<&Value>,
        at: &str,
    ) -> Result<Self, InvalidField> {
        let parts = parts.as_object().cloned();
        Ok(Self {
            parts: parts.ok_or_else(|| InvalidField::new(at, "must be an object, or null"))?,
            base: base.map(|base| base.as_object().cloned().unwrap_or_default()),
        })
    }

    /// Returns the value of `attribute` after the edit, and the causal context of its cell.
    pub(crate) fn apply(
        &self,
        attribute: &str,
        offline: &OfflineWrite<'_>,
    ) -> (Value, CausalContext) {
        let key = FieldKey::Attribute(attribute.into());
        let field = offline.entity.field(&key);
        let current = field.and_then(|field| decoded(attribute, field.winner().bytes()?));
        // A name without parts is stored as a deletion.
        let current = current.or_else(|| (attribute == NameParts::FIELD).then(|| json!({})));
        let current = current.as_ref().and_then(Value::as_object);
        let mut seen = offline.seen.clone();
        // If somebody else has deleted the entry, it comes back as the client had read it.
        let mut value = current.or(self.base.as_ref());
        if let (Some(field), Some(current), Some(base)) = (field, current, &self.base)
            && offline.entity.is_visible()
        {
            // In the view, all cells that are combined have the same value.
            let (visible, lost): (Vec<&Cell>, Vec<&Cell>) = field
                .cells()
                .partition(|cell| cell.value == field.winner().value);
            let is_seen = |cell: &&Cell| offline.seen.covers(cell.dot);
            let edits_lost_value = field.winner().bytes().is_some()
                && lost
                    .iter()
                    .any(|cell| cell.bytes().is_some() && is_seen(cell));
            if self.is_independent_of(current) && !edits_lost_value {
                // A context that covers a write also covers the earlier writes of its replica.
                // Those may be conflicts that the client had not seen.
                let replaced: CausalContext = visible.iter().map(|cell| cell.dot).collect();
                if lost
                    .iter()
                    .all(|cell| is_seen(cell) || !replaced.covers(cell.dot))
                {
                    seen.merge(&replaced);
                }
            } else if !visible.iter().all(is_seen) {
                value = Some(base);
            }
        }
        let mut value = value.cloned().unwrap_or_default();
        value.extend(self.parts.clone());
        (Value::Object(value), seen)
    }

    /// Returns true if the edit overwrites no part of `current` that the client had not read.
    fn is_independent_of(&self, current: &Map<String, Value>) -> bool {
        self.base.as_ref().is_some_and(|base| {
            self.parts.iter().all(|(name, new)| {
                let [current, base] = [current, base].map(|parts| parts.get(name));
                [base.unwrap_or(&Value::Null), new].contains(&current.unwrap_or(&Value::Null))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{Dot, Entity, Rank, ReplicaId, Seq, Timestamp};
    use grapevine_model::{EntityVersion, merged};

    use super::*;
    use crate::{
        Contact, ContactDraft, WriteStamp,
        editing::{edits, patch::ContactPatch},
        read_contact,
    };

    fn dot(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq))
    }

    fn put(entity: &Entity, contact: &Value, seq: u64) -> Entity {
        let draft = ContactDraft::from_json(None, contact).expect("the contact is valid");
        let stamp = WriteStamp {
            dot: dot(seq),
            time: Timestamp::from_unix_ms(seq * 1_000),
            collected: None,
            region: None,
        };
        merged(entity, &edits::put(entity, &draft, stamp).0)
    }

    /// A client changes the street at `at_ms`. A colleague writes `addresses` at 2,000 ms.
    fn merge(addresses: &Value, at_ms: u64) -> Contact {
        let old = json!({"id": "h", "street": "Old 1", "locality": "Oslo"});
        let contacts =
            [&json!([old]), addresses].map(|list| json!({"name": "A", "addresses": list}));
        let patch = json!({"addresses": {"h": {"street": "New 2"}}});
        merge_patch(
            &contacts,
            (&patch, &json!({"addresses": {"h": old}})),
            at_ms,
        )
    }

    /// The client had read the first of `contacts`, and a colleague has written the second.
    fn merge_patch(contacts: &[Value; 2], (patch, base): (&Value, &Value), at_ms: u64) -> Contact {
        let read = put(&Entity::default(), &contacts[0], 1);
        let entity = put(&read, &contacts[1], 2);
        let offline = OfflineWrite {
            entity: &entity,
            seen: &EntityVersion::from_entity(&read).seen(&entity),
            observed: Rank::default(),
            edit_time: Timestamp::from_unix_ms(at_ms),
            latest: Timestamp::from_unix_ms(9_000),
            mark: 7,
        };
        let patch = ContactPatch::read(patch, base).expect("the patch is valid");
        let (cells, _) = patch.decide(&offline, &[].into(), 0, (dot(3), None));
        read_contact("a", &merged(&entity, &cells)).expect("the contact is visible")
    }

    fn summary(contact: &Contact) -> Value {
        let address = &contact.addresses[0];
        json!([address.street, address.locality, contact.conflicts])
    }

    #[test]
    fn edits_of_different_parts_both_stay_without_a_conflict() {
        let theirs = json!([{"id": "h", "street": "Old 1", "locality": "Bergen"}]);
        for at_ms in [1_500, 2_500] {
            assert_eq!(
                summary(&merge(&theirs, at_ms)),
                json!(["New 2", "Bergen", 0])
            );
        }
    }

    #[test]
    fn of_two_edits_of_one_part_the_earlier_is_a_conflict() {
        let theirs = json!([{"id": "h", "street": "Other 3", "locality": "Bergen"}]);
        assert_eq!(
            summary(&merge(&theirs, 1_500)),
            json!(["Other 3", "Bergen", 1])
        );
        assert_eq!(summary(&merge(&theirs, 2_500)), json!(["New 2", "Oslo", 1]));
    }

    #[test]
    fn a_new_part_of_a_name_does_not_bring_back_its_last_deleted_part() {
        let read = json!({"name": "A", "name_parts": {"family": "Old"}});
        let contacts = [read.clone(), json!({"name": "A"})];
        let patch = json!({"name_parts": {"given": "New"}});
        for at_ms in [1_500, 2_500] {
            let contact = merge_patch(&contacts, (&patch, &read), at_ms);
            let parts = contact.name_parts.expect("the name has a part");
            let summary = json!([parts.family, parts.given, contact.conflicts]);
            assert_eq!(summary, json!([null, "New", 0]));
        }
    }

    #[test]
    fn a_later_edit_of_a_part_brings_a_deleted_entry_back_whole() {
        assert_eq!(
            summary(&merge(&json!([]), 2_500)),
            json!(["New 2", "Oslo", 0])
        );
    }
}
