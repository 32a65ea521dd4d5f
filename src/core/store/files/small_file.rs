//! A file with one value and a checksum, for state of this node that is not replicated.
//!
//! It is replaced as a whole, but not synced to the disk. Both functions block.

use std::{fs, io, path::Path};

use grapevine_util::codec;
use serde::{Serialize, de::DeserializeOwned};

/// Returns `None` if the file is missing, is damaged, or has another format.
#[must_use]
pub fn read<T: DeserializeOwned>(path: &Path, format: u8) -> Option<T> {
    let bytes = fs::read(path).ok()?;
    let (content, checksum) = bytes.split_last_chunk()?;
    if crc32fast::hash(content) != u32::from_be_bytes(*checksum) {
        return None;
    }
    codec::decode_versioned(format, content).ok()
}

/// Creates or replaces the file.
pub fn write(path: &Path, format: u8, value: &impl Serialize) -> io::Result<()> {
    let mut bytes = codec::encode_versioned(format, value).map_err(io::Error::other)?;
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    let temporary = path.with_extension("new");
    fs::write(&temporary, bytes)?;
    fs::rename(temporary, path)
}
