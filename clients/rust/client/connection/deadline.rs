//! The time limits of the client. They count silence, so that large requests and responses can
//! cross a slow link.
//!
//! The client sees each part of a response arrive. It cannot see an upload arrive, because buffers
//! on the way take megabytes at once. So an upload gets the time that it needs on a slow link.
//! Meanwhile, TCP notices a node that is gone or takes nothing.

use std::{
    future::Future,
    pin::pin,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout, timeout_at};

use super::body::Body;
use crate::error::root_cause;

/// The speed of the slowest link on which every upload has enough time: 64 kbit/s.
const SLOW_BYTES_PER_MS: u64 = 8;
/// A smaller request needs no time of its own, and takes none from others.
const MIN_UPLOAD_BYTES: u64 = 1_024;

/// The uploads of a client that are in progress. They share the link.
#[derive(Debug, Default)]
pub(crate) struct Uploads(AtomicU32);

/// Counts one upload until it is dropped.
struct UploadGuard<'a>(&'a Uploads);

impl Uploads {
    /// Runs `request`, which sends `bytes` bytes and then waits at most `limit` for the response to
    /// begin. Returns `None` if the time is over.
    pub(crate) async fn run<F: Future>(
        &self,
        bytes: u64,
        limit: Duration,
        request: F,
    ) -> Option<F::Output> {
        if bytes < MIN_UPLOAD_BYTES {
            return timeout(limit, request).await.ok();
        }
        let mut sharing = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        let _counted = UploadGuard(self);
        let began = Instant::now();
        let mut request = pin!(request);
        loop {
            let sending = Duration::from_millis(bytes / SLOW_BYTES_PER_MS) * sharing;
            if let Ok(output) = timeout_at(began + sending + limit, request.as_mut()).await {
                return Some(output);
            }
            let now_sharing = self.0.load(Ordering::Relaxed);
            if now_sharing <= sharing {
                return None;
            }
            sharing = now_sharing;
        }
    }
}

impl Drop for UploadGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the next bytes of a response, or `None` at its end. The error says why nothing came
/// within `silence`.
pub(crate) async fn next_chunk(
    body: &mut Body,
    silence: Duration,
) -> Result<Option<Bytes>, String> {
    let frame = timeout(silence, body.frame()).await;
    let frame = frame.map_err(|_| format!("the answer stopped for {silence:?}"))?;
    let frame = frame.transpose().map_err(|error| root_cause(&error))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}
