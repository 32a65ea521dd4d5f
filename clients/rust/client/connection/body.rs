//! Request bodies: bytes in memory, or a file that is streamed. Both can be sent again.

use std::path::PathBuf;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use grapevine_util::clock::{SystemClock, WallClock as _};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use tokio::fs::File;
use tokio_util::io::ReaderStream;

use crate::error::{ClientError, Result};

/// The size of the chunks of a file.
const CHUNK_BYTES: usize = 64 * 1_024;

pub(crate) type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// The content of a request, from which each attempt makes a body.
#[derive(Clone, Debug)]
pub(crate) enum Payload {
    Bytes(Bytes),
    File(PathBuf),
    /// The JSON list of offline edits. Each attempt adds the current time, because a node would
    /// take an old one for a slow clock.
    Edits(String),
}

impl Payload {
    /// Returns the body for one attempt, and its size in bytes if that is known, or else 0.
    pub(crate) async fn open(&self) -> Result<(Body, u64)> {
        match self {
            Self::Bytes(bytes) => Ok(full_body(bytes.clone())),
            Self::Edits(edits) => {
                let now_ms = SystemClock.unix_ms();
                Ok(full_body(
                    format!(r#"{{"now":{now_ms},"edits":{edits}}}"#).into(),
                ))
            }
            Self::File(path) => {
                let file = File::open(path)
                    .await
                    .map_err(|source| ClientError::Source {
                        what: path.display().to_string(),
                        source,
                    })?;
                let bytes = file.metadata().await.map_or(0, |metadata| metadata.len());
                let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES);
                Ok((
                    StreamBody::new(chunks.map_ok(Frame::data)).boxed_unsync(),
                    bytes,
                ))
            }
        }
    }
}

fn full_body(bytes: Bytes) -> (Body, u64) {
    let length = bytes.len() as u64;
    (
        Full::new(bytes)
            .map_err(|never| match never {})
            .boxed_unsync(),
        length,
    )
}
