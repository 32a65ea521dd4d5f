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
    /// `None` once the text is written.
    file: Option<File>,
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
            file: Some(file),
        })
    }

    /// Writes the text and a line break.
    pub(crate) fn write(mut self, text: &str) -> anyhow::Result<()> {
        let mut file = self.file.take().expect("only this method takes the file");
        let written = writeln!(file, "{}", text.trim_end());
        written
            .and_then(|()| file.sync_all())
            .with_context(|| format!("cannot write {}", self.path.display()))
    }
}

/// Removes the file if there was nothing to write.
impl Drop for NewFile {
    fn drop(&mut self) {
        if self.file.is_some() {
            let _stays_empty = fs::remove_file(&self.path);
        }
    }
}
