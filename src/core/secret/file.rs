//! Reads the files that the user names. Each can be a pipe, a device, or `-` for standard input.
//! Writes files with secrets.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read, Write as _},
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use grapevine_platform::{create_private_directory, create_private_file, sync_directory};
use zeroize::Zeroizing;

fn is_stdin(path: &Path) -> bool {
    matches!(path.to_str(), Some("-" | "/dev/stdin" | "/dev/fd/0"))
}

/// Returns true if `path` can be read only once.
#[must_use]
pub fn is_stream(path: &Path) -> bool {
    is_stdin(path) || path.metadata().is_ok_and(|metadata| !metadata.is_file())
}

/// Opens a file or a stream. Standard input opens only once, because a second reader would take it
/// for an empty file.
pub fn open_input(path: &Path) -> io::Result<Box<dyn Read>> {
    static IS_STDIN_USED: AtomicBool = AtomicBool::new(false);
    if !is_stdin(path) {
        return Ok(Box::new(File::open(path)?));
    }
    if IS_STDIN_USED.swap(true, Ordering::Relaxed) {
        return Err(io::Error::other(
            "only one file can come from standard input",
        ));
    }
    Ok(Box::new(io::stdin()))
}

/// Reads a text file that may contain a secret. Fails if it has more than `max_bytes`.
///
/// A node reads such files periodically. So a stream counts as a file that never changes: later
/// calls return its first content.
pub fn read_bounded_bytes(path: &Path, max_bytes: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    static STREAMS: Mutex<BTreeMap<PathBuf, Zeroizing<Vec<u8>>>> = Mutex::new(BTreeMap::new());
    let streams = || STREAMS.lock().expect("no holder of the lock panics");
    let is_stream = is_stream(path);
    if is_stream && let Some(bytes) = streams().get(path) {
        return Ok(bytes.clone());
    }
    let mut bytes = Zeroizing::new(Vec::new());
    open_input(path)?
        .take(max_bytes + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        let message = format!("the file has more than {max_bytes} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let bytes = to_plain_utf8(&bytes);
    if is_stream {
        streams().insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

/// Removes a byte order mark, and converts UTF-16. Notepad and PowerShell write such files.
fn to_plain_utf8(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(match bytes {
        [0xff, 0xfe, rest @ ..] => {
            let units = rest.as_chunks().0.iter().copied().map(u16::from_le_bytes);
            String::from_utf16_lossy(&Zeroizing::new(units.collect::<Vec<_>>())).into_bytes()
        }
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => rest.to_vec(),
    })
}

/// Like [`read_bounded_bytes`], but fails if the text is not valid.
pub fn read_bounded(path: &Path, max_bytes: u64) -> io::Result<Zeroizing<String>> {
    io::read_to_string(read_bounded_bytes(path, max_bytes)?.as_slice()).map(Zeroizing::new)
}

/// Creates or replaces a file that only its owner can read. After a crash, the file has either its
/// old or its new content. It creates a missing directory.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    create_private_directory(&path.with_file_name(""))?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let _absent = fs::remove_file(&temporary);
    let mut file = create_private_file(Path::new(&temporary))?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    // After `sudo` has become the owner of the file, it may no longer pass the absolute path.
    if let Some(directory) = Path::new(".").join(path).parent() {
        sync_directory(directory)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_of_windows_are_read() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("secret");
        for bytes in [
            "aé".as_bytes(),
            "\u{feff}aé".as_bytes(),
            b"\xff\xfea\0\xe9\0",
        ] {
            fs::write(&path, bytes)?;
            assert_eq!(*read_bounded(&path, 100)?, "aé");
        }
        Ok(())
    }
}
