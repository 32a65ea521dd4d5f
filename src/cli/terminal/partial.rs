//! A temporary file that replaces the target file when it is complete.
//!
//! The temporary file is in the same directory. Its name is random and must be new, so a planted
//! link is not followed. Only its owner can read it.

use std::{io, path::Path, time::Duration};

use anyhow::Context as _;
use grapevine_client::ClientError;
use indicatif::ProgressBar;
use tempfile::{Builder, NamedTempFile};
use tokio::{fs::File, io::AsyncSeekExt as _, time::sleep};

use super::progress;

/// The pause before a download that was cut off begins again.
const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// Creates a temporary file beside `destination`. [`NamedTempFile::persist`] moves it to
/// `destination`; dropping it removes it.
pub(crate) fn beside(destination: &Path) -> io::Result<NamedTempFile> {
    let directory = destination
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let mut prefix = destination.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    Builder::new()
        .prefix(&prefix)
        .suffix(".partial")
        .tempfile_in(directory.unwrap_or(Path::new(".")))
}

/// Lets `write` fill a temporary file beside `destination`, with a progress bar, and syncs it.
pub(crate) async fn download(
    destination: &Path,
    doing: &'static str,
    write: impl AsyncFn(&mut File, &ProgressBar) -> Result<(), ClientError>,
) -> anyhow::Result<NamedTempFile> {
    let cannot_write = || format!("cannot write {}", destination.display());
    let partial = beside(destination).with_context(cannot_write)?;
    let mut file = File::from_std(partial.reopen().with_context(cannot_write)?);
    let mut result = write(&mut file, &progress::growing(doing)).await;
    // A node cuts the response off when it finds damage. A moment later it has repaired that, or
    // can name it.
    if matches!(result, Err(ClientError::NoResponse { .. })) && file.stream_position().await? > 0 {
        sleep(RESTART_PAUSE).await;
        file.set_len(0).await.with_context(cannot_write)?;
        file.rewind().await.with_context(cannot_write)?;
        result = write(&mut file, &progress::growing(doing)).await;
    }
    result?;
    file.sync_all().await.with_context(cannot_write)?;
    Ok(partial)
}

/// Gives a complete file its name.
pub(crate) fn persist(partial: NamedTempFile, destination: &Path) -> anyhow::Result<()> {
    let moved = partial.persist(destination).map(drop);
    moved.with_context(|| format!("cannot write {}", destination.display()))
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write as _};

    use super::*;

    #[test]
    fn a_temporary_file_replaces_its_target_and_follows_no_link() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let destination = directory.path().join("a");
        let names = || {
            let entries = fs::read_dir(directory.path()).expect("the directory can be read");
            entries.count()
        };
        fs::write(&destination, "before").expect("the file is written");
        let mut half = beside(&destination).expect("the temporary file is created");
        half.write_all(b"half").expect("the file is written");
        assert_eq!(names(), 2);
        drop(half);
        assert_eq!(names(), 1);
        assert_eq!(fs::read(&destination).expect("the file exists"), b"before");
        #[cfg(unix)]
        {
            let victim = directory.path().join("victim");
            fs::rename(&destination, &victim).expect("the file is renamed");
            std::os::unix::fs::symlink(&victim, &destination).expect("the link is created");
            let mut whole = beside(&destination).expect("the temporary file is created");
            whole.write_all(b"whole").expect("the file is written");
            whole.persist(&destination).expect("the file is moved");
            assert_eq!(fs::read(&victim).expect("the file exists"), b"before");
            assert_eq!(fs::read(&destination).expect("the file exists"), b"whole");
            let mode = std::os::unix::fs::PermissionsExt::mode(
                &fs::metadata(&destination)
                    .expect("the file exists")
                    .permissions(),
            );
            assert_eq!(mode & 0o777, 0o600);
        }
    }
}
