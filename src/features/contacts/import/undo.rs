//! Lists imports, and undoes one. Both need only the marks in the contacts, so they work on any
//! node: see [`import_mark`](grapevine_contacts_model::import_mark).

use grapevine_api::{ImportUndoReport, KeptContact};
use grapevine_contacts_model::ImportId;
use grapevine_model::{Collection, PartitionSet, Role};
use grapevine_service::{Caller, Page, PageRequest, Receipts, Reply, ServiceError, Session, Write};
use uuid::Uuid;

use crate::{
    ContactCommand, ContactReply, Contacts,
    commands::contact_id,
    search::{has_import, imported_contacts, list_imports},
    service::begin_book_read,
};

/// The maximum number of contacts that the report of an undo lists.
const MAX_CONTACTS_REPORTED: usize = 20_000;
/// The number of contacts that an undo writes at once. Other writes can run between two batches.
const CONTACTS_PER_BATCH: usize = 512;

impl Contacts {
    /// Lists the imports that still have contacts, the newest first.
    pub async fn list_imports(
        &self,
        caller: &Caller,
        session: &Session,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.rights().check_all(Collection::Contacts, "")?;
        let reader = self.reads.read(caller, session).await?;
        let audited = begin_book_read(caller, "imports");
        let page = caller.long_read(move || {
            let after = request.after.as_deref();
            let (imports, next) = list_imports(&reader.view, after, request.limit)?;
            let items: Result<_, _> = imports.iter().map(serde_json::to_vec).collect();
            let items = items.map_err(ServiceError::internal)?;
            Ok(Page { items, next })
        });
        audited.record_page(page.await)
    }

    /// Moves the contacts that an import created to the trash, unless somebody has changed them.
    /// Returns the report and the new session token. After an error, another call does the rest.
    pub async fn undo_import(
        &self,
        caller: &Caller,
        session: Session,
        id: &str,
    ) -> Result<(ImportUndoReport, String), ServiceError> {
        let _permit = self.acquire_import(caller)?;
        let import = self.find_import(caller, &session, id).await?;
        let audited = caller.audit().begin(Role::Write, "contacts undo import");
        // An earlier attempt may have made some of the writes.
        self.confirmations
            .confirm_later(caller, PartitionSet::USER)?;
        let mut report = ImportUndoReport::default();
        let mut written = Receipts::default();
        let mut after = String::new();
        loop {
            caller.rights().check_valid()?;
            let reader = self.reads.read(caller, &session).await?;
            let read = move || imported_contacts(&reader.view, import, &after, CONTACTS_PER_BATCH);
            let ids = caller.long_read(move || Ok(read()?)).await?;
            after = match ids.last() {
                Some(last) => last.clone(),
                None => break,
            };
            let mut writes = Vec::new();
            for id in &ids {
                let command = ContactCommand::UndoImport(import);
                writes.push(Write::new(contact_id(id.clone())?, command));
            }
            let replies = self
                .writes
                .write_all(caller, &session, writes, &mut written)
                .await?;
            for (id, reply) in ids.into_iter().zip(replies) {
                add_reply(&mut report, id, reply?);
            }
        }
        audited.end_with(true);
        Ok((
            report,
            self.sessions.token_after(caller, session, written).await?,
        ))
    }

    async fn find_import(
        &self,
        caller: &Caller,
        session: &Session,
        id: &str,
    ) -> Result<ImportId, ServiceError> {
        let reader = self.reads.read(caller, session).await?;
        if let Ok(import) = Uuid::try_parse(id).map(ImportId::from)
            && caller
                .long_read(move || Ok(has_import(&reader.view, import)?))
                .await?
        {
            return Ok(import);
        }
        let detail = "no contact comes from an import with this id; see the list of imports";
        Err(ServiceError::NotFound(detail.to_owned()))
    }
}

fn add_reply(report: &mut ImportUndoReport, id: String, reply: Reply) {
    let Some(ContactReply::Kept { name }) = reply.into_feature() else {
        report.deleted += 1;
        return;
    };
    if report.kept.len() == MAX_CONTACTS_REPORTED {
        report.contacts_left_out += 1;
    } else {
        report.kept.push(KeptContact { id, name });
    }
}
