//! Imports a card into its contact.

use grapevine_crdt::raw::{CausalContext, Entity, FieldCell, FieldKey, LwwMapView, Rank};
use grapevine_model::merged;
use serde::{Deserialize, Serialize};

use super::{
    Card, CardForm,
    export::{export_card, export_draft},
    text_of,
    version::CardVersion,
};
use crate::{
    contact::{creation_time, read_draft},
    editing::{
        draft::{ContactDraft, check_scalar},
        edits::{Change, ContactEdit, WriteStamp, diff, draft_attributes, keep},
        merge::{NOTE, SINGLE, appended_note},
        moved_conflicts::keep_unchanged,
    },
    fields::{
        attributes::{
            ADDED_PREFIX, Attributes, EXPORTED, MERGED_PREFIX, NAME, REQUEST, SCALARS, SOURCE,
            stored_field,
        },
        name_parts::{NameParts, NamePartsExt as _},
        photo::view::{PHOTO, is_photo},
        raw_property::{MAX_RAW_BYTES, MAX_RAW_PROPERTIES, RAW_PREFIX, RawProperty},
        rules::InvalidField,
    },
    identity::{
        ContactPast, Evidence, ImportedCards,
        facts::{Facts, FieldId},
        past::{facts_of, has_only_old_values, is_outdated},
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
    /// Its earlier values. A row needs them only if the contact is gone.
    pub past: ContactPast,
}

impl CardOwner {
    /// The contact `id`, without a merge.
    #[must_use]
    pub fn new(id: String) -> Self {
        Self {
            id,
            merged: None,
            past: ContactPast::default(),
        }
    }

    /// The id that the card stands for: that of the merged contact, if there is one.
    #[must_use]
    pub fn card_id(&self) -> &str {
        self.merged.as_ref().unwrap_or(&self.id)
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
        former.extend(self.past.former());
        if let Some(exported) = &identity.exported
            && self.card_id() == identity.id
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

    /// Returns true if the contact is deleted, or if [`restore`] would change a field or the photo.
    #[must_use]
    pub fn edited_since(&self, entity: &Entity, card: &Card) -> bool {
        read_draft(entity).is_none_or(|current| {
            let update = self.restoration(entity, &current, card, false);
            let mut photos = card.raw.iter().filter(|raw| is_photo(raw)).peekable();
            let has_other_photo = if photos.peek().is_some() {
                let shown = facts_of(entity);
                !photos.all(|photo| shown.has_line(photo))
            } else {
                update.removable.list_len(FieldId::PHOTO) > 0
            };
            has_other_photo || update.apply(&current, &card.draft) != current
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
        if card.identity.mark_of(&self.id).is_some() {
            // Other files may leave out photos, but our export does not.
            removable.extend(&facts_of(entity).filter(|field, _| field == FieldId::PHOTO));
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
        let is_new_card = card.form != CardForm::Row && !record.has_text(&card.identity);
        let mut update = Update {
            base: match &record.facts {
                last if is_new_card => self.past.base(entity, last.as_ref(), card),
                Some(last) => last.clone(),
                None if stored_field(entity, SOURCE).is_none() => Facts::default(),
                None => self.past.removed_values(entity, card),
            },
            keeps_newer_lines: is_new_card,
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
/// since. Of any other card, only the values count that differ from the last imported card, from
/// its export, and from those that the contact has had (see [`ContactPast`]):
///
/// - Single values, such as the name, replace those of the contact. If the card belongs to a
///   contact that was merged into this one, they only fill empty fields. A replaced edit stays as a
///   conflict. If the contact consists of several cards, a note is appended.
/// - Phones, e-mail, web and postal addresses and groups are added.
/// - The properties that are kept for export replace those of the previous card with this `UID`,
///   but not those that were added since. Only another photo replaces a photo.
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
    if record.has_last(source) || owner.past.is_unedited_export(card) {
        return Ok((Vec::new(), Change::Unchanged));
    }
    let mut update = owner.update(&state, &record, card);
    let current = read_draft(&state);
    let is_card = card.form != CardForm::Row;
    let is_untraced = |name: &str| is_card && owner.past.is_untraced(&state, name);
    let has_base = update.is_from_spreadsheet || record.facts.is_some();
    let is_exported = card.identity.mark_of(owner.card_id()).is_some();
    let changes_nothing = if entity.is_visible() {
        update.keeps_newer_lines && is_outdated(card, &state, &update.base)
    } else if current.is_some() || owner.past.knows_export() {
        // An old file must not undo a deletion. Only a value that is certainly new does.
        let mut base = update.base.clone();
        for name in SCALARS.into_iter().filter(|name| is_untraced(name)) {
            let text = card.draft.scalar(name).unwrap_or_default();
            base.insert(FieldId::scalar(name), 0, text);
        }
        record.has_text(&card.identity)
            || (is_card && !has_base && !is_exported)
            || has_only_old_values(&card.draft, &base)
    } else {
        false
    };
    if changes_nothing {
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
    if current.is_none() {
        update = Update::default();
    }
    let (mut cells, change) = write(entity, card, (owner, source), &update, stamp)?;
    // For any other row, every replaced value would look like a conflict.
    if entity.is_visible() && (is_card || has_base) {
        // A card with the group of an import comes from an export, and not from the imported file.
        let has_group = card.draft.groups.iter().any(|name| is_default_group(name));
        let may_be_old = |name: &str| (!has_base || has_group) && !is_exported && is_untraced(name);
        keep_as_conflicts(entity, &update, may_be_old, &mut cells);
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
    let mut facts = Facts::from_card(&card.draft, &card.raw);
    // A line or a photo that is no news must not replace one that was set since.
    let is_new = |raw: &RawProperty| !update.base.has_line(raw);
    let has_new_photo = card.raw.iter().any(|raw| is_photo(raw) && is_new(raw));
    let stored = RawProperty::read_all(&state);
    let shown = Facts::from_card(&ContactDraft::default(), stored.iter().map(|(_, raw)| raw));
    let mut lines = Vec::new();
    for (index, raw) in card.raw.iter().enumerate() {
        let is_taken = if is_photo(raw) {
            has_new_photo
        } else {
            is_new(raw) || shown.has_line(raw)
        };
        if is_taken {
            target.extend([raw.encode_after(&card.raw[..index])]);
            lines.push(raw);
        }
    }
    if let Some(mark) = &card.identity.mark {
        facts.insert(FieldId::EXPORT, 0, &mark.to_text());
    }
    if let Some(version) = owner.past.export_record((&owner.id, &state), card) {
        target.insert(EXPORTED.to_owned(), version);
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
        &[REQUEST, SOURCE, EXPORTED, MERGED_PREFIX, ADDED_PREFIX],
    );
    // A CSV row cannot carry the other vCard properties, so the stored ones stay. They also stay if
    // they may come from another card.
    if card.form == CardForm::Row {
        keep(&state, &mut target, &[RAW_PREFIX]);
    } else if owner.merged.is_some()
        || source.has_others(&card.identity)
        || (card.identity.namesake.is_none() && !owner.record(&state).has_text(&card.identity))
    {
        merge_raw(&state, &lines, |_| true, &mut target);
    } else if update.keeps_newer_lines {
        merge_raw(&state, &lines, is_new, &mut target);
    }
    for (name, raw) in stored.iter().filter(|_| !has_new_photo) {
        if is_photo(raw) && !update.removable.has_line(raw) {
            keep(&state, &mut target, &[name]);
        }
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

/// The editor of a file has not seen the later edits of the contact. If `cells` replace one of
/// them, it stays as a conflict. Where the value of the file `may_be_old`, that is the conflict.
fn keep_as_conflicts(
    entity: &Entity,
    update: &Update,
    may_be_old: impl Fn(&str) -> bool,
    cells: &mut Vec<FieldCell>,
) {
    let current = read_draft(entity).unwrap_or_default();
    let is_edited = |name: &str, new: Option<&[u8]>| match current.scalar(name) {
        Some(text) => {
            new != Some(text.as_bytes())
                && !(name == NOTE && update.appends_note)
                && !update.base.contains(FieldId::scalar(name), text)
        }
        None if name == PHOTO => {
            let photo = LwwMapView::new(entity).get(PHOTO);
            let photo = photo.and_then(RawProperty::decode);
            photo.is_some_and(|photo| !update.base.has_line(&photo))
        }
        None => false,
    };
    let mut keeps_name = false;
    for FieldCell { field, cell } in &mut *cells {
        if let Some(name) = field.attribute()
            && is_edited(name, cell.bytes())
        {
            cell.seen = CausalContext::default();
            if may_be_old(name) {
                cell.rank = Rank::at(creation_time(entity).unwrap_or_default());
                keeps_name |= name == NAME;
            }
        }
    }
    if keeps_name || may_be_old(NameParts::FIELD) {
        cells.retain(|cell| cell.field.attribute() != Some(NameParts::FIELD));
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
    let import = write_of(&FieldKey::Attribute(SOURCE.into()));
    let mut imported = entity.clone();
    imported.retain(|key, _| write_of(key) == import);
    let draft = read_draft(&imported).unwrap_or_default();
    Facts::from_draft(&without_import_groups(entity, draft))
}

/// Keeps the stored export properties for which `stays` is true, as long as they and the `new` ones
/// are within the limits.
fn merge_raw(
    entity: &Entity,
    new: &[&RawProperty],
    stays: impl Fn(&RawProperty) -> bool,
    target: &mut Attributes,
) {
    let size = |raw: &RawProperty| raw.line.len();
    let mut bytes: usize = new.iter().copied().map(size).sum();
    let mut lines = new.len();
    let stored = RawProperty::read_all(entity).into_iter();
    for (name, raw) in stored.filter(|(_, raw)| stays(raw)) {
        let replaced = SINGLE.contains(&raw.property.as_str())
            && new.iter().any(|other| other.property == raw.property);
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
        let mut text = text_of(&export_draft(id, entity, &draft, version));
        if let Some((text, mark)) = text.as_mut().zip(card.identity.mark.as_ref()) {
            text.add_line(&mark.line(), None);
        }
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
