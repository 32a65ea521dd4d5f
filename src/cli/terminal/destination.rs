//! Writes the files that the command line names.
//!
//! A regular file is written under a temporary name, and gets its own name when it is complete.
//! Only its owner can read it. A pipe, a device and `-` (standard output) are written directly. A
//! symbolic link stays, and its target gets the data.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use grapevine_platform::{create_private_file, is_planted, is_stdout, stdout};
use tempfile::{Builder, TempPath};

use crate::local_node::switch_to_owner;

/// Maximum length of a chain of symbolic links, as in Linux.
const MAX_LINKS: usize = 40;

/// An open output. Without [`Self::finish`], a regular file stays as it was.
pub(crate) struct Destination {
    name: String,
    file: File,
    kind: Kind,
}

enum Kind {
    Stdout,
    Stream,
    Regular {
        /// `None` once the file is complete.
        partial: Option<TempPath>,
        /// The name that `partial` gets; `None` if it has its name already.
        target: Option<PathBuf>,
    },
}

impl Destination {
    /// Opens an output that replaces an existing file. Under `sudo`, the process first becomes the
    /// user who owns the directory. So read the files that only root can open before this call.
    pub(crate) fn create(path: &Path) -> anyhow::Result<Self> {
        if path.as_os_str() != "-" {
            switch_to_owner(directory(path))?;
        }
        let opened = Self::open(path, |target| {
            let mut prefix = target.file_name().unwrap_or_default().to_owned();
            prefix.push(".");
            let partial = Builder::new()
                .prefix(&prefix)
                .suffix(".partial")
                .make_in(directory(&target), create_private_file)?;
            let (file, partial) = partial.into_parts();
            Ok((
                file,
                Kind::Regular {
                    partial: Some(partial),
                    target: Some(target),
                },
            ))
        });
        opened.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Opens an output for a secret, and refuses an existing file. Call it first, so that no secret
    /// is made that cannot be saved.
    pub(crate) fn create_new(path: &Path) -> anyhow::Result<Self> {
        let opened = Self::open(path, |target| {
            let file = create_private_file(&target)?;
            let partial = Some(TempPath::try_from_path(target)?);
            Ok((
                file,
                Kind::Regular {
                    partial,
                    target: None,
                },
            ))
        });
        let advice = if path.is_file() {
            "; choose a new name"
        } else {
            ""
        };
        opened.with_context(|| format!("cannot create {}{advice}", path.display()))
    }

    fn open(
        path: &Path,
        create: impl FnOnce(PathBuf) -> io::Result<(File, Kind)>,
    ) -> io::Result<Self> {
        let name = path.display().to_string();
        if path.as_os_str() == "-" {
            return Ok(Self {
                name: "to standard output".to_owned(),
                file: stdout()?,
                kind: Kind::Stdout,
            });
        }
        let (file, kind) = if let Some(target) = regular_file(path)? {
            create(target)?
        } else if is_stdout(path)? {
            (stdout()?, Kind::Stdout)
        } else {
            // The shell may have opened a descriptor with `>>`.
            let file = File::options()
                .write(true)
                .append(path.is_file())
                .open(path)?;
            (file, Kind::Stream)
        };
        Ok(Self { name, file, kind })
    }

    pub(crate) const fn file(&self) -> &File {
        &self.file
    }

    pub(crate) const fn is_stdout(&self) -> bool {
        matches!(self.kind, Kind::Stdout)
    }

    /// Returns true if nobody reads the data before [`Self::finish`] has made it durable.
    pub(crate) const fn is_regular_file(&self) -> bool {
        matches!(self.kind, Kind::Regular { .. })
    }

    /// Adds the name of the output to the error of a write.
    pub(crate) fn error(&self, error: io::Error) -> anyhow::Error {
        anyhow::Error::new(error).context(format!("cannot write {}", self.name))
    }

    /// Writes the whole content, and finishes.
    pub(crate) fn save(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.file()
            .write_all(bytes)
            .map_err(|error| self.error(error))?;
        self.finish()
    }

    /// Like [`Self::save`], for a text that gets a line break at its end.
    pub(crate) fn save_text(&mut self, text: &str) -> anyhow::Result<()> {
        writeln!(self.file(), "{}", text.trim_end()).map_err(|error| self.error(error))?;
        self.finish()
    }

    /// Syncs the data, and gives a regular file its name.
    pub(crate) fn finish(&mut self) -> anyhow::Result<()> {
        self.persist().map_err(|error| self.error(error))
    }

    fn persist(&mut self) -> io::Result<()> {
        let Kind::Regular { partial, target } = &mut self.kind else {
            return Ok(());
        };
        self.file.sync_all()?;
        match (partial.take(), target) {
            (Some(partial), Some(target)) => {
                partial.persist(&*target)?;
                // A directory may be unreadable, and some network file systems cannot sync one.
                let _unsupported = grapevine_platform::sync_directory(directory(target));
            }
            (Some(partial), None) => drop(partial.keep()?),
            (None, _) => {}
        }
        Ok(())
    }
}

/// Follows symbolic links to a regular or new file. Returns `None` for a stream.
fn regular_file(path: &Path) -> io::Result<Option<PathBuf>> {
    let mut path = path.to_owned();
    for _ in 0..=MAX_LINKS {
        let directory = directory(&path).canonicalize()?;
        // The owner of an open descriptor would not see a file that replaces its own.
        if directory == Path::new("/dev/fd") || directory.starts_with("/proc") {
            return Ok(None);
        }
        let entry = match path.symlink_metadata() {
            Ok(entry) if entry.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Ok(entry) if !entry.is_file() => entry,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => return Ok(Some(path)),
        };
        if is_planted(&entry, &directory.metadata()?) {
            return Err(io::Error::other(
                "it is a link or a pipe of another user; choose another name",
            ));
        }
        if !entry.is_symlink() {
            return Ok(None);
        }
        path = directory.join(fs::read_link(&path)?);
    }
    Err(io::Error::other("there are too many symbolic links"))
}

fn directory(path: &Path) -> &Path {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}
