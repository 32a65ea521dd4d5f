//! Exports contacts as vCards or CSV.
//!
//! Contacts are in the order of their ids. Writes may go on meanwhile: a contact that exists all
//! the time is exported exactly once. No snapshot is held between two chunks, so a slow client
//! costs nothing.

use std::{collections::BTreeSet, mem, ops::ControlFlow};

use grapevine_api::ExportFormat;
use grapevine_contacts_model::{
    CardVersion, ContactQuery, ContactTerms,
    csv::{csv_header, export_row},
    marked_card,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionSet};
use grapevine_service::{AuditEntry, Caller, ServiceError, Session, ViewSource};
use grapevine_store::Listing;

use crate::{
    Contacts,
    service::{begin_book_read, read_query},
};

/// A chunk ends after the contact with which it reaches this size.
const CHUNK_BYTES: usize = 256 * 1_024;
/// The maximum number of entities, hidden ones included, that are read from one snapshot.
const MAX_SCANNED_AT_ONCE: usize = 10_000;

/// A running export: an iterator over the chunks of the file. Making one may block. A chunk is
/// empty if the contacts that were read for it are not exported.
pub struct Export {
    source: ViewSource,
    format: ExportFormat,
    query: ContactQuery,
    group: Option<String>,
    /// The contacts that are left, if only some are exported.
    ids: Option<BTreeSet<EntityId>>,
    /// The text that is not returned yet.
    chunk: Vec<u8>,
    /// The last exported contact.
    after: Option<String>,
    has_ended: bool,
    caller: Caller,
    /// The entry for the whole file. With `ids`, each contact has its own instead.
    audited: AuditEntry,
}

impl Contacts {
    /// Exports all contacts, or those that the search `search` finds, or those of `group`, or
    /// those with `ids`.
    pub async fn export_contacts(
        &self,
        caller: &Caller,
        session: &Session,
        format: ExportFormat,
        search: &str,
        group: Option<String>,
        ids: Option<BTreeSet<EntityId>>,
    ) -> Result<Export, ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let query = read_query(search)?;
        let needs = self
            .reads
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        Ok(Export {
            audited: match ids {
                Some(_) => AuditEntry::default(),
                None => begin_book_read(caller, "export"),
            },
            caller: caller.clone(),
            source: self.reads.view_source(needs).for_caller(caller),
            format,
            query,
            group,
            ids,
            chunk: match format {
                ExportFormat::VCard3 | ExportFormat::VCard4 => Vec::new(),
                ExportFormat::Csv => csv_header(),
            },
            after: None,
            has_ended: false,
        })
    }
}

impl Export {
    fn includes(&self, entity: &Entity) -> bool {
        let is_search = !self.query.readings().is_empty();
        if !is_search && self.group.is_none() {
            return entity.is_visible();
        }
        ContactTerms::from_entity(entity).is_some_and(|terms| {
            let group = self.group.as_ref();
            (!is_search || self.query.finds(&terms).is_some())
                && group.is_none_or(|group| terms.groups.contains(group))
        })
    }

    fn write(&mut self, id: &EntityId, entity: &Entity) {
        let card = |version| marked_card(id.key(), entity, version).map(String::into_bytes);
        let text = match self.format {
            ExportFormat::VCard3 => card(CardVersion::V3),
            ExportFormat::VCard4 => card(CardVersion::V4),
            ExportFormat::Csv => export_row(id.key(), entity),
        };
        self.audited.add_items(text.is_some().into());
        self.chunk.extend(text.unwrap_or_default());
    }

    /// Reads contacts from one snapshot until there is a chunk or the scan limit is reached.
    fn read_some(&mut self) -> Result<(), ServiceError> {
        if let Some(ids) = &mut self.ids {
            let next = ids.pop_first();
            self.has_ended = next.is_none();
            if let Some(id) = next
                && let Some(entity) = self.source.view()?.entity(&id)?
                && self.includes(&entity)
            {
                self.write(&id, &entity);
                self.caller
                    .audit()
                    .begin_read("export")
                    .with_entity(&id)
                    .end_read(1);
            }
            return Ok(());
        }
        let after = self.after.take();
        let listing = Listing::new(Collection::Contacts, "", after.as_deref());
        let mut scanned = 0;
        self.source.view()?.list(&listing, &mut |id, entity| {
            if self.includes(&entity) {
                self.write(&id, &entity);
            }
            scanned += 1;
            if self.chunk.len() < CHUNK_BYTES && scanned < MAX_SCANNED_AT_ONCE {
                return ControlFlow::Continue(());
            }
            self.after = Some(id.key().to_owned());
            ControlFlow::Break(())
        })?;
        self.has_ended = self.after.is_none();
        Ok(())
    }
}

impl Iterator for Export {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        let read = self.read_some().inspect_err(|_| self.has_ended = true);
        if self.has_ended {
            // The log has the entry before the client has the end of the file.
            self.audited.add_items(0);
            mem::take(&mut self.audited).end(&read);
        }
        Some(read.map(|()| mem::take(&mut self.chunk)))
    }
}
