//! A path that keeps leading to one file or directory, also if somebody renames or replaces it.
//!
//! Only Linux has such a path: that of an open file descriptor. Other systems use the original path.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use grapevine_platform::open_if_foreign;

pub(super) struct PinnedPath {
    path: PathBuf,
    _descriptor: Option<File>,
}

impl PinnedPath {
    /// Pins `path` if another user could redirect it while root uses it.
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        Ok(match open_if_foreign(path)? {
            Some(file) => Self::of_open_file(file, path),
            None => Self {
                path: path.to_owned(),
                _descriptor: None,
            },
        })
    }

    /// Pins `file`, which was opened at `path`.
    pub(super) fn of_open_file(file: File, path: &Path) -> Self {
        Self {
            path: descriptor_path(&file).unwrap_or_else(|| path.to_owned()),
            _descriptor: Some(file),
        }
    }

    /// Returns the path. It is valid as long as this value lives.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(target_os = "linux")]
fn descriptor_path(file: &File) -> Option<PathBuf> {
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
    Some(PathBuf::from(format!("/proc/self/fd/{descriptor}"))).filter(|path| path.exists())
}

#[cfg(not(target_os = "linux"))]
fn descriptor_path(_file: &File) -> Option<PathBuf> {
    None
}
