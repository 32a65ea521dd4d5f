//! The trash: lists deleted contacts and groups, and restores them.

use grapevine_api::{RestoreResult, TrashEntry};
use grapevine_contacts_model::{
    ContactQuery, ContactTerms, read_contact,
    trash::{Deletion, before_deletion},
};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{Collection, EntityId, PartitionSet, Role, rfc3339};
use grapevine_service::{
    Caller, MAX_PAGE_LIMIT, NodeNames, Page, PageBuilder, PageRequest, Receipts, ServiceError,
    Session, Write,
};

use crate::{
    ContactCommand, ContactReply, Contacts,
    commands::contact_id,
    search::list_trash,
    service::{begin_book_read, page_item, read_query},
};

/// The maximum number of contacts and groups that one request restores by the time of deletion.
const MAX_RESTORED_PER_REQUEST: usize = 500;

/// The entries to restore from the trash.
#[derive(Clone, Debug)]
pub enum TrashSelection {
    /// These contacts and groups.
    Ids(Vec<EntityId>),
    /// All that was deleted at this time or later, except merged contacts.
    Since {
        /// The earliest time of deletion.
        since: Timestamp,
        /// The `next` of the previous result.
        after: Option<String>,
    },
}

impl Contacts {
    /// Returns how long deletions are remembered now, in seconds.
    #[must_use]
    pub fn trash_retention_s(&self) -> u64 {
        let view = self.local.checkpoints.positions().view();
        self.local
            .checkpoints
            .effective_retention(&view.state)
            .position_ttl_ms
            / 1_000
    }

    /// Lists what was deleted at `since` or later and matches `search`, the latest deletion first.
    pub async fn trash(
        &self,
        caller: &Caller,
        session: &Session,
        (search, since): (&str, Timestamp),
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let query = read_query(search)?;
        let reader = self.reads.read(caller, session).await?;
        let names = NodeNames::read(&self.local, caller).await?;
        let item = move |id: &str, entity: &Entity, deletion: Deletion| {
            let entity = before_deletion(entity);
            if !matches(&query, &entity, &deletion.name) {
                return Ok(None);
            }
            let entry = TrashEntry {
                id: id.to_owned(),
                name: deletion.name,
                deleted_at: rfc3339(deletion.at),
                node: names.get(deletion.by),
                author: deletion.author,
                merged_into: deletion.merged_into,
                contact: read_contact(id, &entity),
            };
            page_item(&entry)
        };
        let audited = begin_book_read(caller, "trash");
        let page = reader.page(request.limit, move |reader| {
            let page = PageBuilder::new(request.limit);
            let after = request.after.as_deref();
            list_trash(&reader.view, since, after, page, &item)
        });
        audited.record_page(page.await)
    }

    /// Restores contacts and groups, and returns the result and the new session token. A contact
    /// that is not deleted stays unchanged, so the request can be repeated.
    pub async fn restore_from_trash(
        &self,
        caller: &Caller,
        session: Session,
        selection: TrashSelection,
    ) -> Result<(RestoreResult, String), ServiceError> {
        caller.rights().require(Role::Write)?;
        let command = match selection {
            TrashSelection::Ids(_) => ContactCommand::RestoreDeleted,
            TrashSelection::Since { since, .. } => ContactCommand::RestoreSince(since),
        };
        // An earlier attempt may have restored what is no longer in the trash.
        self.confirmations
            .confirm_later(caller, PartitionSet::USER)?;
        let (ids, next) = self.select_deleted(caller, &session, selection).await?;
        let writes = ids.into_iter().map(|id| Write::new(id, command.clone()));
        let mut written = Receipts::default();
        let replies = self
            .writes
            .write_all(caller, &session, writes.collect(), &mut written)
            .await?;
        let mut result = RestoreResult {
            next,
            ..RestoreResult::default()
        };
        for reply in replies {
            if let Some(ContactReply::Restored { contacts, groups }) = reply?.as_feature() {
                result.contacts += contacts;
                result.groups += groups;
            }
        }
        self.recoveries
            .update_copies(caller, Collection::Contacts)
            .await?;
        Ok((
            result,
            self.sessions.token_after(caller, session, written).await?,
        ))
    }

    /// Returns the ids that one request restores, and the cursor of the rest.
    async fn select_deleted(
        &self,
        caller: &Caller,
        session: &Session,
        selection: TrashSelection,
    ) -> Result<(Vec<EntityId>, Option<String>), ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let reader = self.reads.read(caller, session).await?;
        reader
            .page(MAX_RESTORED_PER_REQUEST, move |reader| match &selection {
                TrashSelection::Ids(ids) => {
                    if ids.len() > MAX_PAGE_LIMIT {
                        let detail = format!("ids must have at most {MAX_PAGE_LIMIT} items");
                        return Err(ServiceError::malformed("ids", detail));
                    }
                    let mut missing = None;
                    for id in ids {
                        let entity = reader.entity(id)?;
                        if !entity.is_visible() && Deletion::from_entity(&entity).is_none() {
                            missing.get_or_insert(id);
                        }
                    }
                    if let Some(id) = missing {
                        let detail = format!("{} is not in the trash", id.key());
                        return Err(ServiceError::NotFound(detail));
                    }
                    Ok((ids.clone(), None))
                }
                TrashSelection::Since { since, after } => {
                    let page = PageBuilder::new(MAX_RESTORED_PER_REQUEST);
                    let key = |id: &str, _: &Entity, deletion: Deletion| {
                        let is_selected = deletion.merged_into.is_none();
                        Ok(is_selected.then(|| id.as_bytes().to_vec()))
                    };
                    let page = list_trash(&reader.view, *since, after.as_deref(), page, &key)?;
                    let keys = page.items.iter().map(|key| String::from_utf8_lossy(key));
                    let ids = keys.map(|key| contact_id(key.into_owned()));
                    Ok((ids.collect::<Result<_, _>>()?, page.next))
                }
            })
            .await
    }
}

/// Returns true if `query` is empty or finds `entity`. A group is found by its `name`.
fn matches(query: &ContactQuery, entity: &Entity, name: &str) -> bool {
    let terms =
        || ContactTerms::from_entity(entity).unwrap_or_else(|| ContactTerms::from_name(name));
    query.readings().is_empty() || query.finds(&terms()).is_some()
}
