//! Reads and replaces all data of a contact's card that no field holds. With the fields, it makes
//! the same card in another cluster.

use grapevine_api::{CardData, CardProperty};
use grapevine_crdt::raw::{Entity, FieldCell};

use super::{
    attributes::{CARD_NAME, CARD_UID, MERGED_PREFIX, visible_text},
    entries::visible,
    raw_property::{
        MAX_RAW_BYTES, MAX_RAW_PROPERTIES, MAX_RAW_PROPERTY_BYTES, RAW_PREFIX, RawProperty,
        is_within_limits,
    },
    rules::InvalidField,
};
use crate::{
    cards::contact_of_card,
    editing::edits::{WriteStamp, diff},
    identity::uid::id_of_uid,
    vcard::unfolder::is_boundary,
};

/// Maximum number of bytes of the `UID`, and of each text of a property apart from its line.
const MAX_TEXT_BYTES: usize = 1_024;

/// Returns the card data of a contact.
#[must_use]
pub fn read(entity: &Entity) -> CardData {
    let properties = RawProperty::read_all(entity).into_iter();
    let properties = properties.map(|(attribute, raw)| CardProperty {
        id: attribute[RAW_PREFIX.len()..].to_owned(),
        order: raw.order,
        name: raw.property,
        version: raw.version,
        line: raw.line,
        field: raw.field,
    });
    CardData {
        name: visible_text(entity, CARD_NAME),
        uid: visible_text(entity, CARD_UID),
        properties: properties.collect(),
    }
}

/// Returns the cells of the write `stamp` that replaces the raw properties of the contact `id`. A
/// card that has a name or a `UID` keeps it, because programs know the card by them.
pub fn replace(
    id: &str,
    entity: &Entity,
    data: CardData,
    stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, InvalidField> {
    check(id, &data)?;
    let mut target = visible(entity);
    target.retain(|name, _| !name.starts_with(RAW_PREFIX));
    if let Some(name) = data.name {
        target.entry(CARD_NAME.to_owned()).or_insert(name.into());
    }
    if let Some(uid) = data.uid.filter(|_| !target.contains_key(CARD_UID)) {
        // An import of the same card finds the contact by this id.
        target.insert(format!("{MERGED_PREFIX}{}", id_of_uid(&uid)), Vec::new());
        target.insert(CARD_UID.to_owned(), uid.into());
    }
    for (index, property) in data.properties.into_iter().enumerate() {
        let raw = RawProperty {
            order: property.order,
            property: property.name,
            version: property.version,
            line: property.line,
            field: property.field,
        };
        let attribute = format!("{RAW_PREFIX}{}", property.id);
        if target.insert(attribute, raw.encoded()).is_some() {
            let field = format!("properties[{index}].id");
            return Err(InvalidField::new(field, "must be unique"));
        }
    }
    Ok(diff(entity, target, stamp).0)
}

fn check(id: &str, data: &CardData) -> Result<(), InvalidField> {
    let is_own = |name: &str| contact_of_card(name).as_deref() == Some(id);
    if !data.name.as_deref().is_none_or(is_own) {
        let detail = "must be a name from which the id of the contact follows";
        return Err(InvalidField::new("name", detail));
    }
    let short = format!("must have at most {MAX_TEXT_BYTES} bytes and no line break");
    let is_short = |text: &String| text.len() <= MAX_TEXT_BYTES && !text.contains('\n');
    if !data.uid.iter().all(is_short) {
        return Err(InvalidField::new("uid", short));
    }
    if !is_within_limits(data.properties.iter().map(|property| property.line.len())) {
        let detail = format!("must be at most {MAX_RAW_PROPERTIES}, with {MAX_RAW_BYTES} bytes");
        return Err(InvalidField::new("properties", detail));
    }
    for (index, property) in data.properties.iter().enumerate() {
        let mut texts = [&property.id, &property.name, &property.version]
            .into_iter()
            .chain(&property.field);
        if !texts.all(is_short) {
            let detail = format!("has a text that {short}");
            return Err(InvalidField::new(format!("properties[{index}]"), detail));
        }
        if !is_property(&property.line) {
            let detail = format!(
                "must be one vCard property of at most {MAX_RAW_PROPERTY_BYTES} bytes, such as \
                 X-SKILL:knots"
            );
            let field = format!("properties[{index}].line");
            return Err(InvalidField::new(field, detail));
        }
    }
    Ok(())
}

/// Returns false for a line that would begin or end a card in an export. A value may have line
/// breaks, as an `AGENT` of vCard 2.1 does: an export escapes them.
fn is_property(line: &str) -> bool {
    let has_name = line
        .split_once(':')
        .is_some_and(|(head, _)| !head.contains('\n'));
    line.len() <= MAX_RAW_PROPERTY_BYTES && has_name && !is_boundary(line.trim().as_bytes())
}
