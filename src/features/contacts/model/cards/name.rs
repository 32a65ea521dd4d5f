//! The names of cards. A program chooses the name of each card that it adds, and the id of the
//! contact follows from the name. So every node finds the contact of a card without an index, and a
//! name is never given twice.
//!
//! Most programs name a card after its `UID`. The id is then the same as if the card had been
//! imported from a file.

use grapevine_crdt::raw::Entity;

use crate::{
    fields::{
        attributes::{CARD_NAME, stored_field},
        rules::contact_key,
    },
    identity::uid::{id_of_uid, parse_uuid},
};

/// Maximum number of bytes of the name of a card.
pub const MAX_CARD_NAME_BYTES: usize = 255;

const SUFFIX: &str = ".vcf";
/// The mark before the id of a contact that is not a UUID.
const OWN_ID: char = '~';

/// Returns the id of the contact whose card has this name; `None` if no card can have it.
#[must_use]
pub fn contact_of_card(name: &str) -> Option<String> {
    if name.is_empty() || name.len() > MAX_CARD_NAME_BYTES || name.chars().any(char::is_control) {
        return None;
    }
    let Some(stem) = name.strip_suffix(SUFFIX) else {
        // No `UID` has a zero byte, so the id is that of no other card.
        return Some(id_of_uid(&format!("\0{name}")));
    };
    let own = stem.strip_prefix(OWN_ID);
    let own = own.filter(|id| contact_key(id).is_ok_and(|key| key == *id));
    Some(own.map_or_else(|| id_of_uid(stem), str::to_owned))
}

/// Returns the name of the card of the contact `id`: the one that a program chose, else one that
/// follows from the id. A deleted contact has a name too, because programs are told which cards are
/// gone.
#[must_use]
pub fn card_name(id: &str, entity: &Entity) -> String {
    let chosen = stored_field(entity, CARD_NAME);
    let chosen = chosen.and_then(|field| core::str::from_utf8(field.winner().bytes()?).ok());
    chosen
        .filter(|name| contact_of_card(name).as_deref() == Some(id))
        .map_or_else(|| own_name(id), str::to_owned)
}

/// Returns the name of a card that no program has named.
pub(super) fn own_name(id: &str) -> String {
    if parse_uuid(id).is_some() {
        format!("{id}{SUFFIX}")
    } else {
        format!("{OWN_ID}{id}{SUFFIX}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_that_no_program_named_leads_to_its_contact() {
        for id in ["ada", "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84", "~x", "a.vcf"] {
            let name = card_name(id, &Entity::default());
            assert_eq!(contact_of_card(&name).as_deref(), Some(id), "{name}");
        }
    }

    #[test]
    fn a_card_named_after_its_uid_is_the_contact_that_an_import_makes() {
        for uid in ["9D2B61F0-4A7C-3E58-B1C6-D0937F5E2A84", "pas-id-1", "a b"] {
            assert_eq!(contact_of_card(&format!("{uid}.vcf")), Some(id_of_uid(uid)));
        }
        assert_ne!(contact_of_card("a"), contact_of_card("a.vcf"));
        for name in ["", "a\n.vcf", &"a".repeat(256)] {
            assert_eq!(contact_of_card(name), None);
        }
    }
}
