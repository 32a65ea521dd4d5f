//! The operations on files. Each part has its own request, so a transfer survives the loss of a
//! node.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use grapevine_api::{FileInfo, PruneFilesBody, PruneFilesReport};
use hyper::{body::Bytes, header};
use ring::digest::{Context, SHA256};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use uuid::Uuid;

use super::{kv, maps};
use crate::{
    client::Client,
    connection::{body::Payload, call::Call},
    error::{ClientError, Result},
    problem::ProblemKind,
};

/// The size of every part except the last.
const PART_BYTES: u64 = 256 * 1_024;
/// So many parts are on their way at once. With one, each would wait for a round trip.
const PARALLEL_PARTS: usize = 4;
/// A node reads all files and records to find the unused files.
const PRUNE_TIMEOUT: Duration = Duration::from_hours(1);

/// The operations on the files of records. A record is a map.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a>(&'a Client);

impl Client {
    /// Returns the operations on files.
    #[must_use]
    pub fn files(&self) -> Files<'_> {
        Files(self)
    }
}

impl Files<'_> {
    /// Stores `content` as a new file, and then adds it to the object in `field` of `record`.
    ///
    /// If cancelled, the change may still happen. Unused parts stay until [`Self::prune`].
    ///
    /// # Errors
    /// [`ClientError::MissingRecord`] if the record does not exist.
    /// [`ClientError::Request`] if the field has a value that is no object.
    /// [`ClientError::Source`] if `content` cannot be read.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn attach(
        &self,
        record: &str,
        field: &str,
        media_type: &str,
        name: Option<&str>,
        content: impl AsyncRead + Unpin,
    ) -> Result<FileInfo> {
        let missing = || ClientError::MissingRecord(record.to_owned());
        let fields = self.0.maps().get(record).await?.ok_or_else(missing)?.value;
        if fields.get(field).is_some_and(|value| !value.is_object()) {
            let detail = format!("the field {field} is no object; choose another one for files");
            return Err(ClientError::Request(detail));
        }
        let id = Uuid::now_v7().to_string();
        let mut info = FileInfo {
            file: format!("{record}/~files/{id}"),
            size: 0,
            media_type: media_type.to_owned(),
            sha256: String::new(),
            name: name.map(str::to_owned),
        };
        let attach = async {
            self.upload(&mut info, content).await?;
            let call =
                Call::patch(maps::path(record, "")).json(&json!({field: {id.as_str(): &info}}))?;
            // The record may have been deleted during the upload.
            self.0
                .send(call.minimal().header(header::IF_MATCH, "*")?)
                .await
        };
        match attach.await {
            Ok(_) => Ok(info),
            Err(error) if error.is(ProblemKind::PreconditionFailed) => Err(missing()),
            Err(error) if error.is(ProblemKind::QuotaExceeded) => {
                // These parts would leave no space for smaller writes.
                for key in part_keys(&info) {
                    self.0.kv().delete(&key).await?;
                }
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the description of the file `key` in `record`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`ClientError::MissingFile`] if the record does not exist, or does not name the file.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn info(&self, record: &str, key: &str) -> Result<FileInfo> {
        let fields = self.0.maps().get(record).await?;
        fields
            .and_then(|fields| FileInfo::find(&fields.value.into(), key))
            .ok_or_else(|| ClientError::MissingFile(record.to_owned()))
    }

    /// Writes a file to `target`, and checks its size and hash.
    ///
    /// If it is cancelled or fails, discard the bytes that `target` has received.
    ///
    /// # Errors
    /// [`ClientError::IncompleteFile`] if a part is missing.
    /// [`ClientError::CorruptFile`] if the content does not match `info`.
    /// [`ClientError::Target`] if `target` cannot be written.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn download(
        &self,
        info: &FileInfo,
        mut target: impl AsyncWrite + Unpin,
    ) -> Result<()> {
        let target_error = |source| ClientError::Target { source };
        let mut hash = Context::new(&SHA256);
        let mut remaining = info.size;
        let mut keys = part_keys(info);
        while remaining > 0 {
            let requests = keys.by_ref().take(PARALLEL_PARTS).map(|key| self.part(key));
            for bytes in try_join_all(requests).await? {
                if bytes.len() as u64 != remaining.min(PART_BYTES) {
                    return Err(ClientError::CorruptFile(info.file.clone()));
                }
                remaining -= bytes.len() as u64;
                hash.update(&bytes);
                target.write_all(&bytes).await.map_err(target_error)?;
            }
        }
        if FileInfo::hash_text(hash.finish().as_ref()) != info.sha256 {
            return Err(ClientError::CorruptFile(info.file.clone()));
        }
        target.flush().await.map_err(target_error)
    }

    /// Deletes the old files that no record or conflict names. It needs the role `admin`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotConverged`](ProblemKind::NotConverged) if a member may have writes that the node lacks.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn prune(&self, body: &PruneFilesBody) -> Result<PruneFilesReport> {
        let call = Call::post("/v1/admin/files/prune").json(body)?;
        self.0.send(call.timeout(PRUNE_TIMEOUT)).await?.json()
    }

    async fn part(&self, key: String) -> Result<Bytes> {
        let part = self.0.kv().get(&key).await?;
        Ok(part.ok_or(ClientError::IncompleteFile(key))?.value.bytes)
    }

    /// Stores the parts, and fills in the size and the hash.
    async fn upload(&self, info: &mut FileInfo, mut content: impl AsyncRead + Unpin) -> Result<()> {
        let mut hash = Context::new(&SHA256);
        let mut requests = Vec::new();
        while info.size.is_multiple_of(PART_BYTES) {
            let mut part = Vec::new();
            let read = (&mut content).take(PART_BYTES).read_to_end(&mut part).await;
            let size = read.map_err(|source| ClientError::Source {
                what: "the file".to_owned(),
                source,
            })?;
            if size == 0 {
                break;
            }
            hash.update(&part);
            let call = Call::put(kv::path(&part_key(info, info.size / PART_BYTES)))
                .body("application/octet-stream", Payload::Bytes(part.into()))?;
            requests.push(call);
            info.size += size as u64;
            if requests.len() == PARALLEL_PARTS {
                self.send_all(std::mem::take(&mut requests)).await?;
            }
        }
        self.send_all(requests).await?;
        info.sha256 = FileInfo::hash_text(hash.finish().as_ref());
        Ok(())
    }

    /// Waits for all responses even after an error, so that no part arrives after the clean-up.
    async fn send_all(&self, calls: Vec<Call>) -> Result<()> {
        let responses = join_all(calls.into_iter().map(|call| self.0.send(call))).await;
        responses
            .into_iter()
            .try_for_each(|response| response.map(drop))
    }
}

fn part_keys(info: &FileInfo) -> impl Iterator<Item = String> {
    (0..info.size.div_ceil(PART_BYTES)).map(|number| part_key(info, number))
}

fn part_key(info: &FileInfo, number: u64) -> String {
    format!("{}/{number:06}", info.file)
}
