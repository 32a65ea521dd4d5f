//! Reads the files that the command line names. Each can be a pipe, a device, or `-`.

use std::{
    fs::File,
    io::{self, BufReader, Read, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use grapevine_secret::{is_stream, open_input};
use tempfile::{NamedTempFile, TempPath};
use tokio::task::spawn_blocking;

/// Maximum number of bytes that are read from a file or standard input. The limit of a node is
/// lower.
const MAX_READ_BYTES: u64 = 64 * 1_024 * 1_024;
const NO_COPY: &str = "cannot store a temporary copy; set TMPDIR to a directory with enough room";

/// A large input that a command reads several times, for example to check it before it writes.
pub(crate) struct Input {
    /// The name for messages.
    pub(crate) name: String,
    /// A regular file with the content.
    path: PathBuf,
    /// The copy of a stream. `path` may be the name of this descriptor.
    _copy: Option<File>,
    _temporary: Option<TempPath>,
}

impl Input {
    /// Copies a stream to a temporary file. `check` reads the stream meanwhile, and must fail or
    /// reach its end. So an endless stream of other data does not fill the disk.
    pub(crate) async fn new(
        path: &Path,
        check: fn(&mut dyn Read) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let name = name(path);
        let path = path.to_owned();
        if !is_stream(&path) {
            return Ok(Self {
                name,
                path,
                _copy: None,
                _temporary: None,
            });
        }
        let source = path.clone();
        Self::generate(&path, move |copy| {
            let source = open_input(&source)?;
            check(&mut Tee { source, copy })
        })
        .await
    }

    /// Lets `write` make the content of the input `path`, in a temporary file.
    pub(crate) async fn generate(
        path: &Path,
        write: impl FnOnce(&File) -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let name = name(path);
        let copying = spawn_blocking(move || {
            let (copy, temporary) = NamedTempFile::new().context(NO_COPY)?.into_parts();
            let path = descriptor_path(&copy).unwrap_or_else(|| temporary.to_path_buf());
            // This deletes the name, unless `path` needs it. A file without a name disappears even
            // if the process is killed.
            let temporary = Some(temporary).filter(|name| **name == *path);
            write(&copy)?;
            anyhow::Ok((path, copy, temporary))
        });
        let (path, copy, temporary) = copying
            .await?
            .with_context(|| format!("cannot read {name}"))?;
        Ok(Self {
            name,
            path,
            _copy: Some(copy),
            _temporary: temporary,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens the content at its beginning.
    pub(crate) fn open(&self) -> anyhow::Result<BufReader<File>> {
        let opened = File::open(self.path()).map(BufReader::new);
        opened.with_context(|| format!("cannot read {}", self.name))
    }
}

/// Returns a path that leads to an open file even after its name is deleted. Only Linux has one.
#[cfg(target_os = "linux")]
fn descriptor_path(file: &File) -> Option<PathBuf> {
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
    Some(PathBuf::from(format!("/proc/self/fd/{descriptor}"))).filter(|path| path.exists())
}

#[cfg(not(target_os = "linux"))]
fn descriptor_path(_file: &File) -> Option<PathBuf> {
    None
}

struct Tee<'a> {
    source: Box<dyn Read>,
    copy: &'a File,
}

impl Read for Tee<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        match self.copy.write_all(&buffer[..count]) {
            Ok(()) => Ok(count),
            Err(error) => Err(io::Error::other(format!("{NO_COPY}: {error}"))),
        }
    }
}

fn name(path: &Path) -> String {
    if path.as_os_str() == "-" {
        return "standard input".to_owned();
    }
    path.display().to_string()
}

/// Returns the last component of `path`, unless it is a stream.
pub(crate) fn file_name(path: &Path) -> Option<&str> {
    path.file_name().filter(|_| !is_stream(path))?.to_str()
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
        open_input(&source)?.take(limit).read_to_end(&mut bytes)?;
        Ok::<_, io::Error>(bytes)
    });
    let bytes = reading
        .await?
        .with_context(|| format!("cannot read {}", name(file)))?;
    if bytes.len() as u64 > MAX_READ_BYTES {
        bail!(
            "{} is too large: the limit is {MAX_READ_BYTES} bytes",
            name(file)
        );
    }
    Ok(bytes)
}
