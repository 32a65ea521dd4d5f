//! The operations on contacts.

use bytes::Bytes;
use grapevine_api::{
    CardReport, Conflict, Contact, ContactBody, ContactChange, Duplicates, ExportFormat,
    GroupRename, ImportCounts, ImportInfo, ImportReport, ImportUndoReport, Photo,
};
use hyper::header;
use serde::Serialize;
use tokio::io::AsyncWrite;

use super::import::{ContactsFile, REPORT_TIMEOUT};
use crate::{
    client::Client,
    connection::{
        body::Payload,
        call::{Call, Condition, Tagged, escaped, retry_key},
    },
    error::Result,
    list::List,
};

/// The timeout for a node to write all members of a group.
pub(super) const GROUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(600);
const MERGE_PATCH: &str = "application/merge-patch+json";
/// The timeout for a node to import the cards of one request.
const IMPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(600);

/// The content of a photo.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PhotoBytes {
    /// The `Content-Type` of the response; `application/octet-stream` if it has none.
    pub media_type: String,
    /// The bytes of the image.
    pub bytes: Bytes,
}

/// The address book of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Contacts<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on contacts.
    #[must_use]
    pub fn contacts(&self) -> Contacts<'_> {
        Contacts(self)
    }
}

impl Contacts<'_> {
    /// Creates a contact. Retries do not create it twice.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn create(&self, contact: &ContactBody) -> Result<Contact> {
        let call = Call::post("/v1/contacts")
            .with_idempotency_key(&retry_key())?
            .json(contact)?;
        self.0.send(call).await?.json()
    }

    /// Returns the contact `id`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, id: &str) -> Result<Tagged<Contact>> {
        self.0.send(Call::get(path(id))).await?.tagged()
    }

    /// Creates or replaces the contact `id`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put(
        &self,
        id: &str,
        contact: &ContactBody,
        condition: &Condition,
    ) -> Result<Tagged<Contact>> {
        let call = Call::put(path(id))
            .json(contact)?
            .with_condition(condition)?;
        self.0.send(call).await?.tagged()
    }

    /// Changes some fields of the contact `id` with a JSON merge patch (RFC 7396).
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn patch(
        &self,
        id: &str,
        patch: &impl Serialize,
        condition: &Condition,
    ) -> Result<Tagged<Contact>> {
        let call = Call::patch(path(id))
            .json(patch)?
            .header(header::CONTENT_TYPE, MERGE_PATCH)?
            .with_condition(condition)?;
        self.0.send(call).await?.tagged()
    }

    /// Removes the contact `id`. A missing contact is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, id: &str) -> Result<()> {
        self.0.send(Call::delete(path(id))).await.map(drop)
    }

    /// Returns the photo of the contact `id`. If the nodes do not store one, the problem says why.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn photo(&self, id: &str) -> Result<Tagged<PhotoBytes>> {
        let response = self.0.send(Call::get(photo_path(id))).await?;
        Ok(response.tagged_bytes(|media_type, bytes| PhotoBytes { media_type, bytes }))
    }

    /// Sets or replaces the photo of the contact `id`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`NotFound`](crate::ProblemKind::NotFound) if a contact does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put_photo(
        &self,
        id: &str,
        media_type: &str,
        bytes: impl Into<Bytes>,
        condition: &Condition,
    ) -> Result<Tagged<Photo>> {
        let call = Call::put(photo_path(id))
            .body(media_type, Payload::Bytes(bytes.into()))?
            .with_condition(condition)?;
        self.0.send(call).await?.tagged()
    }

    /// Removes the photo of the contact `id`. A missing photo is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete_photo(&self, id: &str) -> Result<()> {
        self.0.send(Call::delete(photo_path(id))).await.map(drop)
    }

    /// Lists all contacts, sorted by name.
    #[must_use]
    pub fn list(&self) -> List<Contact> {
        self.find(None, None)
    }

    /// Lists the contacts, or only those in `group`. `by` is `name`, `family` or `given`; `locale`
    /// is the language for sorting, such as `sv` or `vi-VN`.
    #[must_use]
    pub fn sorted(
        &self,
        group: Option<&str>,
        by: Option<&str>,
        locale: Option<&str>,
    ) -> List<Contact> {
        let call = Call::get("/v1/contacts")
            .optional("group", group)
            .optional("sort", by)
            .optional("locale", locale);
        List::new(self.0, call)
    }

    /// Searches for contacts in which every word of `query` is the beginning of a word or number,
    /// best matches first. `group` limits the search to one group.
    #[must_use]
    pub fn find(&self, query: Option<&str>, group: Option<&str>) -> List<Contact> {
        let call = Call::get("/v1/contacts")
            .optional("q", query)
            .optional("group", group);
        List::new(self.0, call)
    }

    /// Exports all contacts, or only those in `group`, to `target`. Calls `progress` with the
    /// number of bytes so far. After an error, `target` holds an incomplete export.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Target`](crate::ClientError::Target) if the output cannot be written.
    /// [`Damaged`](crate::ProblemKind::Damaged) if it would lack damaged data.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn export(
        &self,
        format: ExportFormat,
        group: Option<&str>,
        target: &mut (impl AsyncWrite + Unpin + Send),
        mut progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        let call = Call::get("/v1/contacts/export")
            .parameter("format", format.name())
            .optional("group", group);
        self.0.download(&call, target, &mut progress).await
    }

    /// Lists possible duplicates.
    #[must_use]
    pub fn duplicates(&self) -> List<Duplicates> {
        List::new(self.0, Call::get("/v1/contacts/duplicates"))
    }

    /// Merges the contact `other` into the contact `id`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if a contact does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn merge(&self, id: &str, other: &str) -> Result<Contact> {
        let path = format!("{}/merge/{}", path(id), escaped(other));
        let call = Call::post(path).repeatable();
        self.0.send(call).await?.json()
    }

    /// Imports a file, and calls `report` with the result of each card or row as soon as it is
    /// known. Importing the same file again changes nothing, also after an error in the middle.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Source`](crate::ClientError::Source) if the file cannot be read.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn import_file(
        &self,
        file: ContactsFile,
        report: impl FnMut(CardReport) + Send,
    ) -> Result<ImportCounts> {
        file.import(self.0, report).await
    }

    /// Imports the cards of a small file (see `docs/interfaces/import.md`). Importing the same cards
    /// again changes nothing.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn import(
        &self,
        content_type: &str,
        cards: impl Into<Bytes>,
    ) -> Result<ImportReport> {
        let call = Call::post("/v1/contacts/import")
            .repeatable()
            .body(content_type, Payload::Bytes(cards.into()))?;
        self.0.send(call.timeout(IMPORT_TIMEOUT)).await?.json()
    }

    /// Lists the imports that can be undone, newest first.
    #[must_use]
    pub fn imports(&self) -> List<ImportInfo> {
        List::new(self.0, Call::get("/v1/imports"))
    }

    /// Moves the contacts that an import created to the trash. Those that somebody has changed
    /// since stay, and the report lists them.
    ///
    /// If cancelled, a part of the data may have been written. Call it again to undo the rest.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn undo_import(&self, id: &str) -> Result<ImportUndoReport> {
        let call = Call::post(format!("/v1/imports/{}/undo", escaped(id))).repeatable();
        self.0.send(call.timeout(REPORT_TIMEOUT)).await?.json()
    }

    /// Lists the changes of a contact that the node that answers remembers, newest first.
    #[must_use]
    pub fn history(&self, id: &str) -> List<ContactChange> {
        List::without_limit(self.0, Call::get(format!("{}/history", path(id))))
    }

    /// Undoes the last change that the node that answers remembers. Returns `None` if this removes
    /// the contact. The client does not retry this request, because a second undo would undo the
    /// first.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn undo(&self, id: &str, condition: &Condition) -> Result<Option<Tagged<Contact>>> {
        let call = Call::post(format!("{}/undo", path(id))).with_condition(condition)?;
        let response = self.0.send(call).await?;
        if response.body.is_empty() {
            return Ok(None);
        }
        response.tagged().map(Some)
    }

    /// Restores a removed contact.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn restore(&self, id: &str) -> Result<Tagged<Contact>> {
        let call = Call::post(format!("{}/restore", path(id))).repeatable();
        self.0.send(call).await?.tagged()
    }

    /// Lists the conflicts of one contact.
    #[must_use]
    pub fn conflicts_of(&self, id: &str) -> List<Conflict> {
        let call = Call::get(format!("{}/conflicts", path(id)));
        List::new(self.0, call)
    }

    /// Renames a group, with all its members.
    ///
    /// If cancelled, the group may have been renamed.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if another group has the name `to`.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn rename_group(&self, from: &str, to: &str) -> Result<()> {
        let rename = GroupRename {
            from: from.to_owned(),
            to: to.to_owned(),
        };
        let call = Call::post("/v1/groups/rename").json(&rename)?;
        self.0.send(call.timeout(GROUP_TIMEOUT)).await?;
        Ok(())
    }

    /// Lists the conflicts of all contacts.
    #[must_use]
    pub fn conflicts(&self) -> List<Conflict> {
        let call = Call::get("/v1/conflicts").parameter("collection", "contacts");
        List::new(self.0, call)
    }

    /// Settles a conflict with the value that had lost.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if a contact does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn choose(&self, id: &str, conflict: &str) -> Result<Contact> {
        self.settle(id, conflict, "choose").await
    }

    /// Settles a conflict with the current value.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if a contact does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn dismiss(&self, id: &str, conflict: &str) -> Result<Contact> {
        self.settle(id, conflict, "dismiss").await
    }

    async fn settle(&self, id: &str, conflict: &str, how: &str) -> Result<Contact> {
        let conflict = escaped(conflict);
        let path = format!("{}/conflicts/{conflict}/{how}", path(id));
        let call = Call::post(path);
        self.0.send(call).await?.json()
    }
}

fn path(id: &str) -> String {
    format!("/v1/contacts/{}", escaped(id))
}

fn photo_path(id: &str) -> String {
    format!("{}/photo", path(id))
}
