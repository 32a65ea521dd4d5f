//! A new file that only its owner can read, for secrets. An existing file is never replaced.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

/// A file that was created for a secret. It is opened first, so that no secret is made that cannot
/// be saved.
#[derive(Debug)]
pub(crate) struct NewFile {
    path: PathBuf,
    file: File,
}

impl NewFile {
    /// Creates the file. The process's umask keeps other users out.
    pub(crate) fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create_new(path).with_context(|| {
            let advice = if path.exists() {
                "; choose a new name"
            } else {
                ""
            };
            format!("cannot create {}{advice}", path.display())
        })?;
        Ok(Self {
            path: path.to_owned(),
            file,
        })
    }

    /// Writes the text and a line break.
    pub(crate) fn write(mut self, text: &str) -> anyhow::Result<()> {
        let written = writeln!(self.file, "{}", text.trim_end());
        written
            .and_then(|()| self.file.sync_all())
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Removes the file, because there is nothing to write.
    pub(crate) fn discard(self) {
        let _stays_empty = fs::remove_file(&self.path);
    }
}
