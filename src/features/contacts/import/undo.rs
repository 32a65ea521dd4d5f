//! Lists the imports of this node, and undoes one.

use std::{fs::File, io, time::Duration};

use grapevine_api::{ImportUndoReport, KeptContact};
use grapevine_contacts_model::import_undo::{UndoEffect, UndoOutcome};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Collection, PartitionSet, Role};
use grapevine_service::{
    Caller, Page, PageBuilder, PageRequest, ServiceError, Session, Write, Writes,
};
use tokio::{sync::mpsc, time::timeout};
use uuid::Uuid;

use crate::{
    ContactCommand, ContactReply, Contacts,
    commands::{ImportUndo, contact_id},
    service::page_item,
    undo_log::{Changes, UndoLogs, read_changes, with_logs},
};

/// The maximum number of contacts in each list of the report of an undo.
const MAX_CONTACTS_REPORTED: usize = 20_000;
/// How long an undo waits for the end of its import, or of another undo of it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

impl Contacts {
    /// Lists the imports of this node that can be undone, the newest first.
    pub async fn list_imports(
        &self,
        caller: &Caller,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let mut page = PageBuilder::new(request.limit);
        for import in with_logs(&self.undo_logs, UndoLogs::list).await? {
            let is_next = request
                .after
                .as_ref()
                .is_none_or(|after| import.id < *after);
            if is_next && page.take(&import.id, || page_item(&import)).is_break() {
                break;
            }
        }
        page.finish()
    }

    /// Undoes an import of this node, and returns the report and the new session token. After an
    /// error, another call does the rest. After a success, it changes nothing.
    pub async fn undo_import(
        &self,
        caller: &Caller,
        session: Session,
        id: &str,
    ) -> Result<(ImportUndoReport, String), ServiceError> {
        let _permit = self.acquire_import(caller)?;
        let id = Uuid::try_parse(id).map_err(|_not_an_id| no_import())?;
        let audited = caller.begin(Role::Write, "contacts undo import");
        let guard = timeout(LOCK_TIMEOUT, self.undo_logs.lock(id)).await;
        let _guard = guard.map_err(|_elapsed| {
            ServiceError::conflict(
                None,
                "the import or its undo is still running; try again later",
            )
        })?;
        // An earlier attempt may have made some of the writes.
        self.confirm_later(caller, PartitionSet::USER)?;
        let mut written = Writes::default();
        let logs = &self.undo_logs;
        let report = if let Some(log) = with_logs(logs, move |logs| logs.open(id)).await? {
            let report = self
                .undo_changes(caller, &session, log, &mut written)
                .await?;
            with_logs(logs, move |logs| logs.finish(id, &report).map(|()| report)).await?
        } else {
            let earlier = with_logs(logs, move |logs| logs.report(id)).await?;
            ImportUndoReport {
                deleted: 0,
                reverted: 0,
                ..earlier.ok_or_else(no_import)?
            }
        };
        audited.end_with(true);
        Ok((report, self.token_after(caller, session, written).await?))
    }

    async fn undo_changes(
        &self,
        caller: &Caller,
        session: &Session,
        log: File,
        written: &mut Writes,
    ) -> Result<ImportUndoReport, ServiceError> {
        let now = Timestamp::from_unix_ms(self.now_ms());
        let history_since = self.store().history_limits().forgotten_before(now);
        let (sender, mut batches) = mpsc::channel::<Changes>(1);
        let read = with_logs(&self.undo_logs, move |_| {
            read_changes(&log, |batch| {
                sender.blocking_send(batch).map_err(io::Error::other)
            })
        });
        let write = async {
            let mut report = ImportUndoReport::default();
            while let Some(changes) = batches.recv().await {
                caller.check_valid()?;
                let mut ids = Vec::new();
                let mut writes = Vec::new();
                for (id, change) in changes {
                    let undo = Box::new(ImportUndo {
                        change,
                        history_since,
                    });
                    writes.push(Write::new(
                        contact_id(id.clone())?,
                        ContactCommand::UndoImport(undo),
                    ));
                    ids.push(id);
                }
                let replies = self.write_all(caller, session, writes, written).await?;
                for (id, reply) in ids.into_iter().zip(replies) {
                    let Some(ContactReply::ImportUndone(outcome)) = reply?.into_feature() else {
                        return Err(ServiceError::internal("an undo got another reply"));
                    };
                    add_outcome(&mut report, id, outcome);
                }
            }
            Ok(report)
        };
        let ((), report) = tokio::try_join!(read, write)?;
        // A membership from the history may have a former name of its group.
        self.update_copies(caller, Collection::Contacts).await?;
        Ok(report)
    }
}

fn add_outcome(report: &mut ImportUndoReport, id: String, outcome: UndoOutcome) {
    report.deleted += usize::from(outcome.effect == UndoEffect::Deleted);
    report.reverted += usize::from(outcome.effect == UndoEffect::Reverted);
    if outcome.fields.is_empty() {
        return;
    }
    let list = if outcome.effect == UndoEffect::Failed {
        &mut report.failed
    } else {
        &mut report.kept
    };
    if list.len() == MAX_CONTACTS_REPORTED {
        report.contacts_left_out += 1;
    } else {
        list.push(KeptContact {
            id,
            name: outcome.name,
            fields: outcome.fields.into_iter().collect(),
        });
    }
}

fn no_import() -> ServiceError {
    let detail = "this node has no import with this id; use the node that imported the file";
    ServiceError::NotFound(detail.to_owned())
}
