//! Imports a card into its contact.

use grapevine_crdt::raw::{CausalContext, Entity, FieldCell, FieldKey, LwwMapView};
use grapevine_model::merged;
use serde::{Deserialize, Serialize};

use super::{
    Card, CardForm,
    export::{export_card, export_draft},
    text_of,
    version::CardVersion,
};
use crate::{
    contact::read_draft,
    editing::{
        draft::{ContactDraft, check_scalar},
        edits::{Change, ContactEdit, WriteStamp, diff, draft_attributes, keep},
        merge::{NOTE, SINGLE, appended_note},
        moved_conflicts::keep_unchanged,
    },
    fields::{
        attributes::{
            ADDED_PREFIX, Attributes, GROUP_PREFIX, MERGED_PREFIX, NAME, REQUEST, SCALARS, SOURCE,
            stored_field,
        },
        element::{Kind, short_id},
        photo::view::{is_photo, photos},
        raw_property::{MAX_RAW_BYTES, MAX_RAW_PROPERTIES, RAW_PREFIX, RawProperty},
        rules::InvalidField,
    },
    identity::{
        Evidence, ImportedCards,
        facts::{Facts, FieldId, values},
        person::Comparison,
        record::ImportRecord,
        update::Update,
    },
    undo::{import_id::is_default_group, import_mark::without_import_groups, trash::last_state},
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

    fn record(&self, entity: &Entity) -> ImportRecord {
        ImportRecord::read(entity, &self.attribute())
    }

    /// If `entity` was found by a serial number and a name, returns the id of the contact that was
    /// created with them. That contact may have been merged into `entity` since.
    #[must_use]
    pub fn original_id<'a>(&self, entity: &'a Entity) -> Option<&'a str> {
        let bytes = stored_field(entity, &self.attribute())?.winner().bytes()?;
        str::from_utf8(bytes)
            .ok()
            .filter(|id| uuid::Uuid::try_parse(id).is_ok())
    }

    /// Returns the reason why `card` belongs to the contact `entity`; `None` if it may be another
    /// person. `in_one_file` means that the contact got another card of the same file.
    #[must_use]
    pub fn evidence(&self, entity: &Entity, card: &Card, in_one_file: bool) -> Option<Evidence> {
        let record = self.record(entity);
        let identity = &card.identity;
        if record.has_text(identity) {
            return Some(Evidence::SameCard);
        }
        let mut former = record.facts.unwrap_or_default();
        if let Some(exported) = &identity.exported
            && *self.merged.as_ref().unwrap_or(&self.id) == identity.id
        {
            former.extend(&exported.all);
        }
        let current = &read_draft(&last_state(entity))?;
        Comparison {
            current,
            card: &card.draft,
            identity,
            former,
            in_one_file,
        }
        .evidence()
    }

    /// Returns true if the contact is deleted, or if [`restore`] would change one of its fields.
    #[must_use]
    pub fn edited_since(&self, entity: &Entity, card: &Card) -> bool {
        read_draft(entity).is_none_or(|current| {
            let update = self.restoration(entity, &current, card, false);
            update.apply(&current, &card.draft) != current
        })
    }

    /// Returns the rules that set the contact back to `card`. Nothing is removed from a contact
    /// that consists of several cards, or from a field that the file has no column for.
    fn restoration(
        &self,
        entity: &Entity,
        current: &ContactDraft,
        card: &Card,
        joins: bool,
    ) -> Update {
        let is_only_card = !joins && !has_merges(entity) && self.merged.is_none();
        let mut removable = Facts::from_draft(&without_import_groups(entity, current.clone()));
        if let Some(exported) = &card.identity.exported {
            // Unlike the imported file, our export has named the group of the import.
            removable.extend(
                &exported
                    .removable
                    .filter(|field, _| field == FieldId::GROUP),
            );
        }
        Update {
            removable: removable.filter(|field, _| is_only_card && card.identity.covers(field)),
            current_wins: self.merged.is_some(),
            is_from_spreadsheet: card.identity.exported.is_some(),
            appends_note: !is_only_card,
            ..Update::default()
        }
    }

    /// Returns the rules that apply only the values that the file has changed.
    fn update(&self, entity: &Entity, record: &ImportRecord, card: &Card) -> Update {
        let last = record.facts.clone();
        let mut update = Update {
            base: last.unwrap_or_else(|| removed_values(entity, &card.draft)),
            current_wins: self.merged.is_some() || record.has_text(&card.identity),
            ..Update::default()
        };
        if let Some(exported) = &card.identity.exported {
            let last = core::mem::replace(&mut update.base, exported.all.clone());
            if last.contains(FieldId::EXPORT, &exported.text) {
                update.base.extend(&last);
                update.corrections = last;
            }
            if !card.identity.covers(FieldId::scalar(NAME)) {
                update
                    .base
                    .insert(FieldId::scalar(NAME), 0, &card.draft.name);
            }
            update.removable = exported.removable.clone();
            update.is_from_spreadsheet = true;
        }
        if self.merged.is_none() && record.ends_with(&card.identity) {
            update.removable.extend(&imported_values(entity));
        }
        update
    }
}

fn has_merges(entity: &Entity) -> bool {
    LwwMapView::new(entity)
        .iter()
        .any(|(name, _)| name.starts_with(ADDED_PREFIX))
}

/// Imports `card` into the contact `owner`. `source` lists the cards of this import that belong to
/// the contact so far.
///
/// A card that the contact got before changes nothing, even if the contact was edited or deleted
/// since. Of any other card, only the values count that differ from the last imported card:
///
/// - Single values, such as the name, replace those of the contact. If the card belongs to a
///   contact that was merged into this one, they only fill empty fields. A replaced edit stays as a
///   conflict. If the contact consists of several cards, a note is appended.
/// - Phones, e-mail, web and postal addresses and groups are added.
/// - The properties that are kept for export replace those of the previous card with this `UID`.
///   Only another photo replaces a photo.
///
/// Values are removed in two cases, unless somebody has edited them since: if a row of our own
/// export has lost them, and if the same text was read before in another charset or column map.
pub fn import(
    entity: &Entity,
    card: &Card,
    (owner, source): (&CardOwner, &ImportedCards),
    stamp: WriteStamp<'_>,
) -> Result<ContactEdit, InvalidField> {
    let state = last_state(entity);
    let record = owner.record(&state);
    let mut update = owner.update(&state, &record, card);
    let current = read_draft(&state);
    let is_old = |(field, _, text): &(FieldId, usize, String)| {
        update.base.contains(*field, text) || (*field == FieldId::GROUP && is_default_group(text))
    };
    // A repeated import must not undo a deletion. Only a card with a new value brings the contact
    // back.
    let stays_deleted = current.is_some()
        && !entity.is_visible()
        && (record.has_text(&card.identity) || values(&card.draft).iter().all(is_old));
    if record.has_last(source) || stays_deleted {
        return Ok((Vec::new(), Change::Unchanged));
    }
    if let Some(current) = &current
        && let Some(note) = &current.note
    {
        let has_other_text = !update.base.contains(FieldId::scalar(NOTE), note);
        let is_joined = has_merges(&state)
            || (record.facts.is_some() && appended_note(current, &card.draft).is_none());
        // The note may have text from a merged contact or from another card. Replacing the note
        // would lose that text, so we append.
        update.appends_note = owner.merged.is_some()
            || source.has_others(&card.identity)
            || (has_other_text && is_joined && !update.is_from_spreadsheet);
    }
    // Only an export or an earlier import shows which values were edited since. Without them, every
    // replaced value would look like a conflict.
    let has_base = update.is_from_spreadsheet || record.facts.is_some();
    let (mut cells, change) = write(entity, card, (owner, source), &update, stamp)?;
    if let Some(current) = current.filter(|_| has_base && entity.is_visible()) {
        keep_as_conflicts(&current, &update, &mut cells);
    }
    Ok((cells, change))
}

/// Like [`import`], but takes back the edits and the deletion of the contact. A merge stays.
pub fn restore(
    entity: &Entity,
    card: &Card,
    (owner, source): (&CardOwner, &ImportedCards),
    stamp: WriteStamp<'_>,
) -> Result<ContactEdit, InvalidField> {
    let state = last_state(entity);
    let current = read_draft(&state).unwrap_or_default();
    let update = owner.restoration(&state, &current, card, source.has_others(&card.identity));
    write(entity, card, (owner, source), &update, stamp)
}

fn write(
    entity: &Entity,
    card: &Card,
    (owner, source): (&CardOwner, &ImportedCards),
    update: &Update,
    stamp: WriteStamp<'_>,
) -> Result<ContactEdit, InvalidField> {
    let state = last_state(entity);
    let updated = read_draft(&state).map(|current| update.apply(&current, &card.draft));
    let draft = updated.as_ref().unwrap_or(&card.draft);
    draft.check_lengths(" with those of the card: remove some, and import again")?;
    if update.appends_note
        && let Some(note) = &draft.note
    {
        check_scalar(NOTE, note)
            .map_err(|detail| InvalidField::new(NOTE, format!("{detail} with that of the card")))?;
    }
    let mut target = draft_attributes(entity, draft, stamp.region);
    let mut facts = Facts::from_draft(&card.draft);
    // A photo that the last import already had must not replace a photo that was set since.
    let mut has_new_photo = false;
    for photo in card.raw.iter().filter(|raw| is_photo(raw)) {
        let hash = short_id(&[&photo.line], 0);
        has_new_photo |= !update.base.contains(FieldId::PHOTO, &hash);
        facts.insert(FieldId::PHOTO, 0, &hash);
    }
    for (index, raw) in card.raw.iter().enumerate() {
        if has_new_photo || !is_photo(raw) {
            target.extend([raw.encode_after(&card.raw[..index])]);
        }
    }
    if let Some(exported) = &card.identity.exported {
        facts.insert(FieldId::EXPORT, 0, &exported.text);
    }
    target.insert(
        owner.attribute(),
        owner.record(&state).encode_with(source, &facts),
    );
    for (alias, value) in card.identity.aliases(&owner.id) {
        target.insert(format!("{MERGED_PREFIX}{alias}"), value.into());
    }
    keep(
        &state,
        &mut target,
        &[REQUEST, SOURCE, MERGED_PREFIX, ADDED_PREFIX],
    );
    // A CSV row cannot carry the other vCard properties, so the stored ones stay. They also stay if
    // they may come from another card.
    if card.form == CardForm::Row {
        keep(&state, &mut target, &[RAW_PREFIX]);
    } else if owner.merged.is_some()
        || source.has_others(&card.identity)
        || (card.identity.namesake.is_none() && !owner.record(&state).has_text(&card.identity))
    {
        merge_raw(&state, card, &mut target);
    }
    for photo in photos(&state).filter(|_| !has_new_photo) {
        keep(&state, &mut target, &[&photo]);
    }
    let (mut cells, change) = diff(entity, target, stamp);
    if !entity.is_visible() {
        keep_unchanged(entity, &mut cells, &state);
    }
    // An import of our own export can change only bookkeeping. That is not worth a write.
    if change == Change::Updated && is_same_for_users(&owner.id, entity, &cells, card) {
        return Ok((Vec::new(), Change::Unchanged));
    }
    Ok((cells, change))
}

/// The editor of a file has not seen the later edits of the contact. If `cells` replace
/// one of them, it stays as a conflict.
fn keep_as_conflicts(current: &ContactDraft, update: &Update, cells: &mut [FieldCell]) {
    for FieldCell { field, cell } in cells {
        if let Some(name) = field.attribute()
            && let Some(text) = current.scalar(name)
            && cell.bytes() != Some(text.as_bytes())
            && !(name == NOTE && update.appends_note)
            && !update.base.contains(FieldId::scalar(name), text)
        {
            cell.seen = CausalContext::default();
        }
    }
}

/// Returns the values that the last import wrote, and that nobody has edited since.
fn imported_values(entity: &Entity) -> Facts {
    // A restore from the trash writes all cells under one dot, with their old times.
    let write_of = |key: &FieldKey| {
        entity
            .field(key)
            .map(|field| (field.winner().dot, field.winner().rank))
    };
    let import = write_of(&FieldKey::Attribute(SOURCE.to_owned()));
    let mut imported = entity.clone();
    imported.retain(|key, _| write_of(key) == import);
    let draft = read_draft(&imported).unwrap_or_default();
    Facts::from_draft(&without_import_groups(entity, draft))
}

/// Returns the values of `card` that the contact has had, as far as its cells show. They stand in
/// for the values of the last card if the record lacks them.
fn removed_values(entity: &Entity, card: &ContactDraft) -> Facts {
    if stored_field(entity, SOURCE).is_none() {
        return Facts::default();
    }
    let mut former = card.clone();
    former.name_parts = None;
    for name in SCALARS {
        if stored_field(entity, name).is_none_or(|field| field.winner().bytes().is_some()) {
            former.set_scalar(name, None);
        }
    }
    let has_had = |name: String| stored_field(entity, &name).is_some();
    former
        .groups
        .retain(|name| has_had(format!("{GROUP_PREFIX}{name}")));
    for kind in Kind::ALL {
        let elements = former.elements_mut(kind);
        elements
            .retain(|new| has_had(kind.attribute(&short_id(&[kind.prefix(), &new.content], 0))));
    }
    Facts::from_draft(&former)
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

/// Whether `cells` change nothing that a user can see, neither in the contact nor in its export.
fn is_same_for_users(id: &str, entity: &Entity, cells: &[FieldCell], card: &Card) -> bool {
    if let CardForm::Card(Some(version)) = card.form
        && let Some(mut draft) = read_draft(entity)
    {
        // Our export may have passed through another cluster, whose import gave it another group.
        draft.groups.retain(|name| !is_default_group(name));
        let groups = card
            .draft
            .groups
            .iter()
            .filter(|name| is_default_group(name));
        draft.groups.extend(groups.cloned());
        let text = text_of(&export_draft(id, entity, &draft, version));
        if text.is_some_and(|text| card.identity.is_of(text)) {
            return true;
        }
    }
    let text = |entity: &Entity| text_of(&export_card(id, entity, CardVersion::V4)?);
    text(entity) == text(&merged(entity, cells))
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
