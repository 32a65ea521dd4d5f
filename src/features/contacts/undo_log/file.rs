//! The undo log of one import: a header, and a record for each batch of changes.
//!
//! A batch is durable here before its contacts are written, so the log covers an import that a
//! crash has interrupted. Each record has a length and a checksum. Every function blocks.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
};

use grapevine_contacts_model::import_undo::ImportChange;
use grapevine_model::short_hash;
use grapevine_store::integrity::{checked, with_checksum};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const FORMAT: u8 = 1;
/// The header is written again after each batch. It fits one sector of a disk.
const HEADER_BYTES: u64 = 512;
/// The maximum number of characters of a file name in the header. A longer one is cut.
const MAX_NAME_CHARS: usize = 100;
/// Smaller batches are joined for an undo, so that they share a commit.
const MIN_CHANGES_AT_ONCE: usize = 256;

/// Changes, each with the id of its contact.
pub(crate) type Changes = Vec<(String, ImportChange)>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) name: Option<String>,
    pub(crate) created: usize,
    pub(crate) updated: usize,
    /// A record that cannot be read is damaged if it begins before this offset. After it, a crash
    /// has torn the record, and its contacts were not written.
    synced_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    /// The changes that the next batch will make.
    Planned(Changes),
    /// Replaces the record before it, for example because a contact has changed since the plan.
    Corrected(Changes),
}

/// Appends `record` to the log at `path`, and makes it durable. Creates the log if it is missing.
pub(crate) fn append(path: &Path, name: Option<&str>, record: &Record) -> io::Result<()> {
    let mut options = File::options();
    let mut file = options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let length = file.metadata()?.len();
    let mut header = match length {
        0 => Header {
            name: name.map(|name| name.chars().take(MAX_NAME_CHARS).collect()),
            created: 0,
            updated: 0,
            synced_bytes: 0,
        },
        _ => read_frame(&file)?,
    };
    if let Record::Planned(changes) = record {
        let created = changes.iter().filter(|(_, change)| change.is_new()).count();
        header.created += created;
        header.updated += changes.len() - created;
    }
    write_frame(&file, 0, &header)?;
    write_frame(&file, length.max(HEADER_BYTES), record)?;
    file.sync_data()?;
    if let Some(directory) = path.parent().filter(|_| length == 0) {
        File::open(directory)?.sync_all()?;
    }
    header.synced_bytes = file.stream_position()?;
    write_frame(&file, 0, &header)
}

/// Calls `visit` with batches that have one change for each contact of the log, also if the import
/// has changed the contact several times. Checks the whole log first.
pub(crate) fn read_changes(
    file: &File,
    mut visit: impl FnMut(Changes) -> io::Result<()>,
) -> io::Result<()> {
    let mut remaining = BTreeMap::<u128, u32>::new();
    read_batches(file, |changes| {
        for (id, _) in changes {
            *remaining.entry(short_hash(id.as_bytes())).or_default() += 1;
        }
        Ok(())
    })?;
    let mut incomplete = BTreeMap::<String, ImportChange>::new();
    let mut complete = Vec::new();
    read_batches(file, |changes| {
        for (id, mut change) in changes {
            if let Some(mut earlier) = incomplete.remove(&id) {
                earlier.extend(&change);
                change = earlier;
            }
            match remaining.get_mut(&short_hash(id.as_bytes())) {
                Some(count) if *count > 1 => {
                    *count -= 1;
                    incomplete.insert(id, change);
                }
                Some(_) | None => complete.push((id, change)),
            }
        }
        if complete.len() >= MIN_CHANGES_AT_ONCE {
            visit(std::mem::take(&mut complete))?;
        }
        Ok(())
    })?;
    visit(complete)
}

fn read_batches(
    mut file: &File,
    mut visit: impl FnMut(Changes) -> io::Result<()>,
) -> io::Result<()> {
    file.rewind()?;
    let header: Header = read_frame(file)?;
    file.seek(SeekFrom::Start(HEADER_BYTES))?;
    let mut batch = Vec::new();
    loop {
        let offset = file.stream_position()?;
        match read_frame(file) {
            Ok(Record::Planned(next)) => visit(std::mem::replace(&mut batch, next))?,
            Ok(Record::Corrected(changes)) => batch = changes,
            Err(error) if offset < header.synced_bytes => return Err(error),
            Err(_end) => return visit(batch),
        }
    }
}

pub(crate) fn write_frame(mut file: &File, offset: u64, value: &impl Serialize) -> io::Result<()> {
    let bytes = codec::encode_versioned(FORMAT, value).map_err(io::Error::other)?;
    let bytes = with_checksum("imports", &[], &bytes);
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(&[&length.to_be_bytes(), &bytes[..]].concat())
}

/// Reads the value at the position of `file`.
pub(crate) fn read_frame<T: DeserializeOwned>(mut file: &File) -> io::Result<T> {
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let mut bytes = Vec::new();
    file.take(u32::from_be_bytes(length).into())
        .read_to_end(&mut bytes)?;
    let bytes = checked("imports", &[], &bytes).map_err(io::Error::other)?;
    codec::decode_versioned(FORMAT, bytes).map_err(io::Error::other)
}
