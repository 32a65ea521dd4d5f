//! The writing task of a link: compresses and sends the chunks of the outbox, and keep-alives.

use std::sync::{Arc, atomic::Ordering};

use tokio::{
    io::AsyncWriteExt,
    time::{Instant, timeout, timeout_at},
};

use super::{
    FrameError, WriteHalf,
    chunk::{self, Kind},
    compression::Compressor,
    link_state::LinkState,
    outbox::Next,
};
use crate::mutex::lock;

/// A chunk is written in parts of this share of the send window. The peer can decrypt only a whole
/// part, and on a very slow link a whole chunk would look like silence.
const PARTS_OF_WINDOW: usize = 8;

/// Writes until the outbox is finished and empty, or the link is broken off. A failed write breaks
/// off the link.
pub(super) async fn run(mut writing: WriteHalf, link: Arc<LinkState>) {
    let written = write_chunks(&mut writing, &link);
    let result = link.closed.run_until_cancelled(written).await;
    link.outbox.finish();
    if let Some(Err(error)) = result {
        tracing::debug!(%error, "cannot write to a link");
        link.closed.cancel();
    }
}

async fn write_chunks(writing: &mut WriteHalf, link: &LinkState) -> Result<(), FrameError> {
    let stalled = || FrameError::Stalled(link.stalled_after);
    let mut plain = Vec::new();
    let mut chunk = Vec::new();
    // A second link to a peer carries nothing, and needs no memory for compression.
    let mut compressor = None;
    let mut written_at = Instant::now();
    loop {
        let kind = match link.outbox.next(&mut plain, &link.traffic) {
            Next::Send(kind) => kind,
            Next::Wait(Some(since)) if since.elapsed() > link.stalled_after => {
                return Err(stalled());
            }
            Next::Wait(_) => {
                let due = written_at + link.outbox.keep_alive_period();
                if timeout_at(due, link.outbox.changed.notified())
                    .await
                    .is_ok()
                {
                    continue;
                }
                Kind::Plain
            }
            Next::End => {
                let ended = timeout(link.stalled_after, writing.shutdown()).await;
                return Ok(ended.map_err(|_| stalled())??);
            }
        };
        let mut part_bytes = usize::MAX;
        if let Kind::Data(_) = kind {
            let window_log = link.window_log.load(Ordering::SeqCst);
            let compressor = match &mut compressor {
                Some(compressor) => compressor,
                None => compressor.insert(Compressor::new(link.compression, window_log)?),
            };
            chunk::encode(kind, compressor.compress(&plain)?, &mut chunk);
            part_bytes = link.outbox.record_sent(chunk.len()) / PARTS_OF_WINDOW;
            lock(&link.activity).sending = true;
        } else {
            chunk::encode(kind, &plain, &mut chunk);
        }
        for part in chunk.chunks(part_bytes) {
            let write = async {
                writing.write_all(part).await?;
                writing.flush().await
            };
            let written = timeout(link.stalled_after, write).await;
            written.map_err(|_| stalled())??;
        }
        link.traffic.counts().bytes_out += chunk.len() as u64;
        written_at = Instant::now();
    }
}
