//! Changes of single entries of a contact: phone numbers, e-mail, web and postal addresses.

use grapevine_contacts::{
    Contact, ContactDraft, ElementDraft, ElementKind, Entry, Region, edits, entries,
};
use grapevine_crdt::FieldCell;
use grapevine_model::EntityId;
use grapevine_store::Edit;
use serde_json::Value;

use super::{
    Reply, Writer,
    contacts::{stamp, visible_contact},
};
use crate::{IDEMPOTENCY_KEY, Preconditions, ServiceError, Tag, address_book::contacts::no_entry};

/// A change of an entry.
#[derive(Debug)]
pub enum EntryCommand {
    /// Adds an entry at the end of its list. An entry with an id is added only once, even if the
    /// request is repeated.
    Add(ElementDraft),
    /// Replaces or adds the entry with the id of the draft.
    Put(ElementDraft),
    /// Changes the entry with this id, as a JSON merge patch (RFC 7396) says.
    Patch(String, Value),
    /// Deletes the entry with this id.
    Delete(String),
}

impl EntryCommand {
    pub(super) fn run(
        self,
        id: &EntityId,
        kind: ElementKind,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let region = writer.context.region;
        writer.write(id, |edit| {
            let contact = visible_contact(id, edit)?;
            let find_checked = |name: &str| {
                let current = find(&contact, kind, name);
                preconditions.check_write(|| current.as_ref().map(Tag::from_json).transpose())?;
                Ok::<_, ServiceError>(current)
            };
            let draft = match self {
                Self::Add(draft) => {
                    let entry_id = draft.id.as_deref();
                    if let Some(existing) = entry_id.and_then(|name| find(&contact, kind, name)) {
                        return Ok((Vec::new(), repeated(existing, &draft)?));
                    }
                    draft
                }
                Self::Put(draft) => {
                    find_checked(draft.id.as_deref().unwrap_or_default())?;
                    draft
                }
                Self::Patch(name, patch) => {
                    let current = find_checked(&name)?.ok_or_else(|| no_entry(kind))?;
                    ElementDraft::patched(kind, &current, &patch)?
                }
                Self::Delete(name) => {
                    find_checked(&name)?;
                    let mut target = ContactDraft::from(&contact);
                    if !target.remove_element(kind, &name) {
                        return Err(no_entry(kind));
                    }
                    let (cells, _) = edits::put(edit.entity, &target, stamp(edit, region));
                    return Ok((cells, Reply::Deleted));
                }
            };
            put(edit, &contact, (kind, draft), region)
        })
    }
}

fn find(contact: &Contact, kind: ElementKind, id: &str) -> Option<Entry> {
    let mut entries = entries(contact, kind).into_iter();
    entries.find(|entry| entry.id() == id)
}

/// Returns the cells that put an entry into `contact`, and a reply with the entry after these
/// cells.
fn put(
    edit: &Edit<'_>,
    contact: &Contact,
    (kind, draft): (ElementKind, ElementDraft),
    region: Option<Region>,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    let name = draft.id.clone();
    let mut target = ContactDraft::from(contact);
    target.put_element(kind, draft)?;
    let (cells, _) = edits::put(edit.entity, &target, stamp(edit, region));
    let after = edits::after(&contact.id, edit.entity, &cells);
    let stored = after.and_then(|after| match name {
        Some(name) => find(&after, kind, &name),
        None => entries(&after, kind).pop(),
    });
    let entry =
        stored.ok_or_else(|| ServiceError::internal("an entry is missing after it was written"))?;
    let is_new = find(contact, kind, entry.id()).is_none();
    Ok((cells, Reply::Entry { entry, is_new }))
}

/// Answers a request whose idempotency key has already created `entry`. Fails if the entry differs
/// from what the request asks for.
fn repeated(entry: Entry, draft: &ElementDraft) -> Result<Reply, ServiceError> {
    let current = ElementDraft::from(entry.clone());
    if (&current.label, &current.content) == (&draft.label, &draft.content) {
        let is_new = true;
        return Ok(Reply::Entry { entry, is_new });
    }
    let detail = "this key was used for another request, or the entry that it created has changed since; use a new key";
    Err(ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail))
}
