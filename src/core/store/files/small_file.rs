//! A file with one value and a checksum, for state of this node that is not replicated.
//!
//! It is replaced as a whole, but not synced to the disk. All functions block.

use std::{fs, io, path::Path};

use grapevine_util::codec;
use serde::{Serialize, de::DeserializeOwned};

/// Returns `None` if the file is missing, is damaged, or has another format.
#[must_use]
pub fn read<T: DeserializeOwned>(path: &Path, format: u8) -> Option<T> {
    read_with(path, |bytes| {
        let (content, checksum) = bytes.split_last_chunk()?;
        if crc32fast::hash(content) != u32::from_be_bytes(*checksum) {
            return None;
        }
        codec::decode_versioned(format, content).ok()
    })
}

/// Reads a file of any encoding, without which the node can run. If it cannot be read or parsed,
/// it is renamed to `NAME.unreadable`, so that the next write does not destroy it (invariant 50).
#[must_use]
pub fn read_with<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Option<T>) -> Option<T> {
    let value = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        bytes => bytes.ok().and_then(|bytes| parse(&bytes)),
    };
    if value.is_none() {
        let aside = path.with_extension("unreadable");
        let name = path.display();
        match fs::rename(path, &aside) {
            Ok(()) => tracing::warn!("cannot read {name}; it is now {}", aside.display()),
            Err(error) => tracing::warn!(%error, "cannot read or rename {name}"),
        }
    }
    value
}

/// Creates or replaces the file.
pub fn write(path: &Path, format: u8, value: &impl Serialize) -> io::Result<()> {
    let mut bytes = codec::encode_versioned(format, value).map_err(io::Error::other)?;
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    let temporary = path.with_extension("new");
    fs::write(&temporary, bytes)?;
    fs::rename(temporary, path)
}
