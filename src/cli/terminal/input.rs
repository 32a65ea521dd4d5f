//! Reads the files that the command line names.

use std::{
    fs::File,
    io::{self, BufReader, Read as _},
    path::Path,
};

use anyhow::{Context as _, bail};
use tokio::task::spawn_blocking;

/// Maximum number of bytes that are read from a file or standard input. The limit of a node is
/// lower.
const MAX_READ_BYTES: u64 = 64 * 1_024 * 1_024;

/// Opens a file. The error names it.
pub(crate) fn open(file: &Path) -> anyhow::Result<BufReader<File>> {
    let opened = File::open(file).map(BufReader::new);
    opened.with_context(|| format!("cannot read {}", file.display()))
}

/// Returns the bytes of an argument, or standard input if it is `-`.
pub(crate) async fn argument(text: String) -> anyhow::Result<Vec<u8>> {
    if text == "-" {
        return read(Path::new("-")).await;
    }
    Ok(text.into_bytes())
}

/// Reads a whole file, or standard input if `file` is `-`.
pub(crate) async fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let source = file.to_owned();
    let reading = spawn_blocking(move || {
        let mut bytes = Vec::new();
        let limit = MAX_READ_BYTES + 1;
        if source.as_os_str() == "-" {
            io::stdin().lock().take(limit).read_to_end(&mut bytes)?;
        } else {
            File::open(source)?.take(limit).read_to_end(&mut bytes)?;
        }
        Ok::<_, io::Error>(bytes)
    });
    let bytes = reading
        .await?
        .with_context(|| format!("cannot read {}", file.display()))?;
    if bytes.len() as u64 > MAX_READ_BYTES {
        bail!(
            "{} is too large: the limit is {MAX_READ_BYTES} bytes",
            file.display()
        );
    }
    Ok(bytes)
}
