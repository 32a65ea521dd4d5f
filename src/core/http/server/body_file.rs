//! Writes request bodies to a file, so that they may be larger than memory.

use std::{
    fs::{self, File},
    io::{Seek as _, Write as _},
    path::Path,
};

use axum::body::Body;
use grapevine_service::ServiceError;
use uuid::Uuid;

use crate::{problem::Problem, request::body};

/// How errors name the file.
const BODY_FILE: &str = "the request body to a temporary file";

/// Writes `body`, of at most `max_bytes` bytes, to a file in `directory` and returns the file. The
/// file is deleted when it is closed. `what` is the first part of its name.
pub async fn spool(
    directory: &Path,
    mut body: Body,
    what: &str,
    max_bytes: u64,
) -> Result<File, Problem> {
    let path = directory.join(format!("{what}-{}.partial", Uuid::now_v7()));
    let opened = File::options()
        .create_new(true)
        .read(true)
        .write(true)
        .open(&path);
    let mut file = opened.map_err(|error| ServiceError::file(BODY_FILE, &error))?;
    // Some systems cannot delete an open file. It then stays on disk and only takes space.
    if let Err(error) = fs::remove_file(&path) {
        tracing::warn!(%error, path = %path.display(), "cannot delete the file of a request body; delete it by hand");
    }
    let mut bytes: u64 = 0;
    while let Some(chunk) = body::next(&mut body).await? {
        bytes = bytes.saturating_add(chunk.len() as u64);
        if bytes > max_bytes {
            let detail = format!("the body must have at most {max_bytes} bytes");
            body::drain(&mut body).await;
            return Err(Problem::too_large(detail).about("body"));
        }
        let write = move || file.write_all(&chunk).map(|()| file);
        let written = tokio::task::spawn_blocking(write).await;
        let written = written.map_err(|error| Problem::internal(&error))?;
        file = match written {
            Ok(file) => file,
            Err(error) => {
                body::drain(&mut body).await;
                return Err(ServiceError::file(BODY_FILE, &error).into());
            }
        };
    }
    file.rewind().map_err(|error| Problem::internal(&error))?;
    Ok(file)
}
