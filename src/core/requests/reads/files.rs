//! Reads a whole file, one part at a time.
//!
//! A file is a row of key-values that a record names (`docs/guides/local-copy.md`). Clients write and
//! read the parts as ordinary key-values. So rights, quotas, backups and shards know nothing of it.
//!
//! A response cannot explain an error after it has begun. So a node reads the file twice: it checks
//! all parts, and then sends them. It sends the last one only if the hash is still right.

use grapevine_api::FileInfo;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{
    Collection, EntityId, PartitionSet,
    file::{PART_BYTES, part_key, record_key},
    kv::KeyValue,
    map::Map,
};
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use crate::{Reads, Session, ViewSource};

/// The parts of a file. Reading one may block.
///
/// Invariant: the last part is returned only if the size and the hash of the file are right.
#[derive(Clone)]
pub struct FileContent {
    /// The description from the record.
    pub info: FileInfo,
    views: ViewSource,
    now_ms: u64,
    offset: u64,
    hash: Context,
}

impl Reads {
    /// Finds a file in `record`, or else in the record that it was attached to.
    pub async fn open_file(
        &self,
        caller: &Caller,
        session: &Session,
        key: String,
        record: Option<&str>,
    ) -> Result<FileContent, ServiceError> {
        let owner = record_key(&key).ok_or_else(|| {
            let detail = "there is no such file; the key of a file is <record>/~files/<id>";
            ServiceError::NotFound(detail.to_owned())
        })?;
        let record = EntityId::new(Collection::Maps, record.unwrap_or(owner))?;
        caller.rights().check(&record)?;
        caller
            .rights()
            .check_all(Collection::Kv, &format!("{key}/"))?;
        let needs = self
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        let views = self.view_source(needs);
        let now_ms = caller.clock.unix_ms();
        let mut audited = caller
            .audit()
            .begin_read("file")
            .with_key(Some(Collection::Kv), &key);
        let file = caller
            .long_read(move || {
                let entity = views.view()?.entity(&record)?.unwrap_or_default();
                let info = Map::read(&entity, now_ms)
                    .and_then(|map| FileInfo::find(&map.to_json().into(), &key))
                    .filter(|info| info.sha256.len() == 2 * SHA256_OUTPUT_LEN)
                    .ok_or_else(|| {
                        let record = record.key();
                        ServiceError::NotFound(format!(
                            "the record {record} does not name this file"
                        ))
                    })?;
                Ok(FileContent {
                    info,
                    views,
                    now_ms,
                    offset: 0,
                    hash: Context::new(&SHA256),
                })
            })
            .await;
        audited.add_items(file.is_ok().into());
        audited.record(file)
    }
}

impl FileContent {
    /// Reads all parts once, because a response cannot explain an error after it has begun.
    pub async fn verify(&self, caller: &Caller) -> Result<(), ServiceError> {
        let mut rest = self.clone();
        while rest.offset < rest.info.size {
            rest = caller
                .long_read(move || rest.read_part().map(|_| rest))
                .await?;
        }
        rest.check_hash()
    }

    fn read_part(&mut self) -> Result<Vec<u8>, ServiceError> {
        let part_bytes = PART_BYTES as u64;
        let number = self.offset / part_bytes;
        let id = EntityId::new(Collection::Kv, part_key(&self.info.file, number))?;
        let entity = self.views.view()?.entity(&id)?.unwrap_or_default();
        let part = KeyValue::read(&entity, self.now_ms).ok_or_else(|| {
            let detail = format!(
                "the file is incomplete: part {number:06} has not arrived yet, or was deleted"
            );
            ServiceError::conflict(None, detail)
        })?;
        let size = part_bytes.min(self.info.size - self.offset);
        if part.bytes.len() as u64 != size {
            return Err(mismatch("size"));
        }
        self.offset += size;
        self.hash.update(&part.bytes);
        if self.offset == self.info.size {
            self.check_hash()?;
        }
        Ok(part.bytes.into_owned())
    }

    fn check_hash(&self) -> Result<(), ServiceError> {
        if FileInfo::hash_text(self.hash.clone().finish().as_ref()) != self.info.sha256 {
            return Err(mismatch("sha256"));
        }
        Ok(())
    }
}

impl Iterator for FileContent {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.offset < self.info.size).then(|| self.read_part())
    }
}

fn mismatch(member: &str) -> ServiceError {
    let detail = format!("the file does not match `{member}` in its record; attach it again");
    ServiceError::conflict(None, detail)
}
