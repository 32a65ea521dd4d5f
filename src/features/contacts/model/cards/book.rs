//! The settings of the address book as a whole: the name that programs show. It is in the
//! collection of contacts, under a key that no contact can have.

use grapevine_crdt::raw::{Entity, FieldCell};

use crate::{
    editing::edits::{WriteStamp, diff},
    fields::{
        attributes::{Attributes, KIND, NAME, visible_text},
        rules::{InvalidField, MAX_NAME_CHARS, TextRule},
    },
};

/// The key of the settings.
pub const BOOK_KEY: &str = "!";

/// Returns the name of the address book, if somebody gave it one.
#[must_use]
pub fn book_name(settings: &Entity) -> Option<String> {
    visible_text(settings, NAME)
}

/// Returns the cells of the write `stamp` that gives the address book this name, or takes its name
/// away.
pub fn name_book(
    settings: &Entity,
    name: Option<&str>,
    stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, InvalidField> {
    let mut target = Attributes::new();
    target.insert(KIND.to_owned(), b"book".to_vec());
    if let Some(name) = name {
        let checked = TextRule::line(MAX_NAME_CHARS).check_not_blank(name);
        checked.map_err(|detail| InvalidField::new("displayname", detail))?;
        target.insert(NAME.to_owned(), name.as_bytes().to_vec());
    }
    Ok(diff(settings, target, stamp).0)
}
