//! Bundles: the data of a node as a file, for a node without a network connection.

use std::path::Path;

use bytes::Bytes;
use grapevine_api::{
    BackupStatus, BundleImported, BundleToken, ExportBody, FILE_KEY_HEADER, RecoveryOptions,
    RecoveryReport,
};
use hyper::header::HeaderName;
use tokio::io::AsyncWrite;

use crate::{
    client::Client,
    connection::{body::Payload, call::Call},
    error::Result,
};

const MEDIA_TYPE: &str = "application/vnd.grapevine.bundle";
/// The timeout for a node to check and apply a file.
const IMPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3_600);

/// The operations on bundles.
#[derive(Clone, Copy, Debug)]
pub struct Bundles<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on bundles and backups.
    #[must_use]
    pub fn bundles(&self) -> Bundles<'_> {
        Bundles(self)
    }
}

impl Bundles<'_> {
    /// Returns a token that names all data of the node.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn token(&self) -> Result<String> {
        let response = self.0.send(Call::get("/v1/bundle/token")).await?;
        let BundleToken { token } = response.json()?;
        Ok(token)
    }

    /// Writes the data of the node to `file`, or only the data that is newer than the token
    /// `since`. Calls `progress` with the number of bytes so far. Does not check or sync the file.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Target`](crate::ClientError::Target) if the output cannot be written.
    /// [`Damaged`](crate::ProblemKind::Damaged) if it would lack damaged data.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn export(
        &self,
        since: Option<&str>,
        file: &mut (impl AsyncWrite + Unpin + Send),
        progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        self.export_for(None, since, file, progress).await
    }

    /// Like [`Self::export`], for the leaf with the name `recipient`. The token of a leaf names it
    /// too.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the leaf is unknown or locked out.
    /// Also those of [`Self::export`], and the [common errors](crate::ClientError#common-errors).
    pub async fn export_for(
        &self,
        recipient: Option<&str>,
        since: Option<&str>,
        file: &mut (impl AsyncWrite + Unpin + Send),
        mut progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        let recipient = recipient.map(str::to_owned);
        let since = since.map(str::to_owned);
        let call = Call::post("/v1/bundle/export")
            .repeatable()
            .json(&ExportBody { since, recipient })?;
        self.0.download(&call, file, &mut progress).await
    }

    /// Writes a consistent backup of all data of the node to `file`. Otherwise like
    /// [`Self::export`].
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Target`](crate::ClientError::Target) if the output cannot be written.
    /// [`Damaged`](crate::ProblemKind::Damaged) if it would lack damaged data.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn backup(
        &self,
        file: &mut (impl AsyncWrite + Unpin + Send),
        mut progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        self.0
            .download(&Call::get("/v1/backup"), file, &mut progress)
            .await
    }

    /// Asks the node whether its backup would be complete.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn backup_status(&self) -> Result<BackupStatus> {
        self.0.send(Call::get("/v1/backup/status")).await?.json()
    }

    /// Tells the node that its last backup is saved, so that its metric counts it. Use a client of
    /// one node.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if that backup was incomplete.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn confirm_backup(&self) -> Result<()> {
        let call = Call::post("/v1/backup/confirm").repeatable();
        self.0.send(call).await.map(drop)
    }

    /// Writes what `backup` has and the node lacks, as new writes. The client does not retry this
    /// request: a node that lacks the writes of the first try would add to counters again.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the node cannot accept this file.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn recover(
        &self,
        backup: impl Into<Bytes>,
        options: &RecoveryOptions,
    ) -> Result<RecoveryReport> {
        self.send_backup(Payload::Bytes(backup.into()), options)
            .await
    }

    /// Like [`Self::recover`], from a file.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Source`](crate::ClientError::Source) if the file cannot be read.
    /// [`Conflict`](crate::ProblemKind::Conflict) if the node cannot accept this file.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn recover_file(
        &self,
        file: &Path,
        options: &RecoveryOptions,
    ) -> Result<RecoveryReport> {
        self.send_backup(Payload::File(file.to_owned()), options)
            .await
    }

    async fn send_backup(
        &self,
        backup: Payload,
        options: &RecoveryOptions,
    ) -> Result<RecoveryReport> {
        let collections = Some(options.collections.join(",")).filter(|names| !names.is_empty());
        let call = Call::post("/v1/recover")
            .body(MEDIA_TYPE, backup)?
            .optional("collection", collections.as_deref())
            .parameter("prefix", &options.prefix)
            .parameter("overwrite", options.overwrite)
            .parameter("dry_run", options.dry_run)
            .parameter("foreign", options.foreign);
        self.0.send(call.timeout(IMPORT_TIMEOUT)).await?.json()
    }

    /// Imports a file into the node and returns its response. Importing the same file again changes
    /// nothing.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Source`](crate::ClientError::Source) if the file cannot be read.
    /// [`Conflict`](crate::ProblemKind::Conflict) if the node cannot accept this file.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn import(&self, file: &Path) -> Result<BundleImported> {
        self.import_with_key(file, None).await
    }

    /// Like [`Self::import`]. With the `key` of a file whose secret the node does not have, it
    /// imports the data, but no access tokens and members.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// [`Source`](crate::ClientError::Source) if the file cannot be read.
    /// [`Conflict`](crate::ProblemKind::Conflict) if the node cannot accept this file.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn import_with_key(&self, file: &Path, key: Option<&str>) -> Result<BundleImported> {
        self.send_bundle(Call::post("/v1/bundle"), file, key).await
    }

    /// Like [`Self::import`], but also takes the own writes of a leaf that is locked out. A thief
    /// of that leaf can make such a file.
    ///
    /// If cancelled, a part of the data may have been written.
    ///
    /// # Errors
    /// Those of [`Self::import`], and the [common errors](crate::ClientError#common-errors).
    pub async fn import_locked_out(&self, file: &Path) -> Result<BundleImported> {
        let call = Call::post("/v1/bundle").parameter("locked_out", true);
        self.send_bundle(call, file, None).await
    }

    async fn send_bundle(
        &self,
        call: Call,
        file: &Path,
        key: Option<&str>,
    ) -> Result<BundleImported> {
        let mut call = call
            .repeatable()
            .body(MEDIA_TYPE, Payload::File(file.to_owned()))?;
        if let Some(key) = key {
            call = call.header(HeaderName::from_static(FILE_KEY_HEADER), key)?;
        }
        call.timeout = Some(IMPORT_TIMEOUT);
        self.0.send(call).await?.json()
    }
}
