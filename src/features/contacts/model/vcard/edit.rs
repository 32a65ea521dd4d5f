//! Imports a card into its contact.

use grapevine_crdt::raw::{Entity, FieldCell, FieldKey, LwwMap};
use grapevine_model::merged;
use serde::{Deserialize, Serialize};

use super::{Card, CardForm, export::export_card, text_of, version::CardVersion};
use crate::{
    attributes::{Attributes, MERGED_PREFIX, REQUEST, SOURCE},
    contact::read_draft,
    draft::ContactDraft,
    edits::{Change, ContactEdit, WriteStamp, diff, draft_attributes, keep},
    element::{ElementDraft, Kind},
    identity::{ImportedCards, is_among, was_last},
    merge::SINGLE,
    photo::view::{is_photo, photos},
    raw_property::{MAX_RAW_BYTES, MAX_RAW_PROPERTIES, RAW_PREFIX, RawProperty},
    rules::InvalidField,
};

/// The contact that a card belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardOwner {
    /// The id of the contact.
    pub id: String,
    /// If the card belongs to a contact that was merged into this one: the id of that contact.
    pub merged: Option<String>,
}

impl CardOwner {
    /// The contact `id`, without a merge.
    #[must_use]
    pub const fn new(id: String) -> Self {
        Self { id, merged: None }
    }

    /// The attribute in which the contact remembers the cards that were imported under this id.
    fn attribute(&self) -> String {
        match &self.merged {
            Some(merged) => format!("{MERGED_PREFIX}{merged}"),
            None => SOURCE.to_owned(),
        }
    }

    /// Returns true if the contact `entity` already has all cards of `source`. Then importing the
    /// last one changes nothing.
    #[must_use]
    pub fn has_all(&self, entity: &Entity, source: &ImportedCards) -> bool {
        let stored = LwwMap::new(entity).get(&self.attribute());
        stored.is_some_and(|stored| source.joined(stored).is_none())
    }

    /// Whether the text of `card` was imported into the contact `entity` before.
    #[must_use]
    pub fn knows(&self, entity: &Entity, card: &Card) -> bool {
        let stored = LwwMap::new(entity).get(&self.attribute());
        stored.is_some_and(|stored| is_among(stored, &card.identity))
    }
}

/// Imports `card` into the contact `holder`. `source` lists the cards of this import that belong to
/// the contact so far.
///
/// Nothing changes in two cases:
///
/// - The contact already has the card, even if somebody has edited the contact since. So a file can
///   be imported again.
/// - The contact already has everything that the card says.
///
/// Otherwise, the import does this:
///
/// - Single values of the card, such as the name, replace those of the contact.
/// - Phones, e-mail, web and postal addresses and groups of the card are added.
/// - The properties that are kept for export replace those of the previous card. Only another photo
///   replaces a photo.
///
/// If the card belongs to a contact that was merged into this one, it only adds what is missing.
///
/// An import never deletes what users see, with one exception. If the same text was imported before
/// in a wrong charset, the wrong values are removed, unless somebody has edited them since.
pub fn import(
    entity: &Entity,
    card: &Card,
    (holder, source): (&CardOwner, &ImportedCards),
    stamp: WriteStamp<'_>,
) -> Result<ContactEdit, InvalidField> {
    let attribute = holder.attribute();
    let stored = LwwMap::new(entity).get(&attribute).unwrap_or_default();
    let Some(sources) = source.joined(stored) else {
        return Ok((Vec::new(), Change::Unchanged));
    };
    let repaired = was_last(stored, &card.identity).then(|| without(entity, &attribute));
    let base = repaired.as_ref().unwrap_or(entity);
    let current = read_draft(base);
    let joined = current.map(|current| joined(&current, &card.draft, holder.merged.is_some()));
    let joined = joined.transpose()?;
    let draft = joined.as_ref().unwrap_or(&card.draft);
    let mut target = draft_attributes(entity, draft, stamp.region);
    for (index, raw) in card.raw.iter().enumerate() {
        target.extend([raw.encode_after(&card.raw[..index])]);
    }
    target.insert(attribute, sources);
    if let Some(text_id) = card.identity.remembered_text() {
        target.insert(format!("{MERGED_PREFIX}{text_id}"), Vec::new());
    }
    keep(entity, &mut target, &[REQUEST, SOURCE]);
    let joins = holder.merged.is_some() || source.has_others(&card.identity);
    if card.form == CardForm::Row {
        keep(entity, &mut target, &[RAW_PREFIX]);
    } else if joins {
        merge_raw(entity, card, &mut target);
    } else if !card.raw.iter().any(is_photo) {
        // Users see the photo, so it stays.
        for photo in photos(entity) {
            keep(entity, &mut target, &[&photo]);
        }
    }
    let (cells, change) = diff(entity, target, stamp);
    if change == Change::Updated && is_same_for_users(&holder.id, entity, &cells, card) {
        return Ok((Vec::new(), Change::Unchanged));
    }
    Ok((cells, change))
}

/// Keeps the export properties of other cards, as long as they and those of `card` stay within the
/// limits.
fn merge_raw(entity: &Entity, card: &Card, target: &mut Attributes) {
    let size = |raw: &RawProperty| raw.line.len();
    let mut bytes: usize = card.raw.iter().map(size).sum();
    let mut lines = card.raw.len();
    for (name, raw) in RawProperty::read_all(entity) {
        let replaced = SINGLE.contains(&raw.property.as_str())
            && card.raw.iter().any(|other| other.property == raw.property);
        bytes += size(&raw);
        lines += 1;
        if !replaced && bytes <= MAX_RAW_BYTES && lines <= MAX_RAW_PROPERTIES {
            keep(entity, target, &[&name]);
        }
    }
}

/// Returns `entity` without the cells of the write that wrote `attribute`.
fn without(entity: &Entity, attribute: &str) -> Entity {
    let dot_of = |key: &FieldKey| entity.field(key).map(|field| field.winner().dot);
    let import = dot_of(&FieldKey::Attribute(attribute.to_owned()));
    let mut rest = entity.clone();
    rest.retain(|key, _| dot_of(key) != import);
    rest
}

/// Whether `cells` change nothing that a user can see, neither in the contact nor in its export.
fn is_same_for_users(id: &str, entity: &Entity, cells: &[FieldCell], card: &Card) -> bool {
    if let CardForm::Card(Some(version)) = card.form {
        let text = export_card(id, entity, version).and_then(|text| text_of(&text));
        if text.is_some_and(|text| card.identity.is_of(text)) {
            return true;
        }
    }
    let text = |entity: &Entity| text_of(&export_card(id, entity, CardVersion::V4)?);
    text(entity) == text(&merged(entity, cells))
}

/// Combines `current` and `card`. If both have a value, `current_wins` says whether that of
/// `current` or that of `card` stays.
fn joined(
    current: &ContactDraft,
    card: &ContactDraft,
    current_wins: bool,
) -> Result<ContactDraft, InvalidField> {
    let (first, second) = if current_wins {
        (current, card)
    } else {
        (card, current)
    };
    let mut draft = first.clone();
    draft.complete_from(second);
    for kind in Kind::ALL {
        *draft.elements_mut(kind) = with_new(current.elements(kind).clone(), card.elements(kind));
    }
    draft.check_lengths(" with those of the card: remove some, and import again")?;
    Ok(draft)
}

/// Returns `stored` and the elements of `new` that it lacks. Elements are compared by content, so a
/// label that a user has changed stays.
fn with_new(mut stored: Vec<ElementDraft>, new: &[ElementDraft]) -> Vec<ElementDraft> {
    let mut free: Vec<&ElementDraft> = stored.iter().collect();
    let mut missing: Vec<&ElementDraft> = new.iter().collect();
    for same_label in [true, false] {
        missing.retain(|draft| {
            let like = free.iter().position(|element| {
                element.content == draft.content && (!same_label || element.label == draft.label)
            });
            like.map(|index| free.remove(index)).is_none()
        });
    }
    stored.extend(missing.into_iter().cloned());
    stored
}

/// Like [`import`], for a file with a single card. The card belongs to the contact with the same
/// id.
pub fn import_alone(
    entity: &Entity,
    card: &Card,
    stamp: WriteStamp<'_>,
) -> Result<ContactEdit, InvalidField> {
    let mut source = ImportedCards::default();
    source.add(&card.identity);
    let holder = CardOwner::new(card.identity.id.clone());
    import(entity, card, (&holder, &source), stamp)
}
