//! The limits of a link.

use std::{sync::Arc, time::Duration};

use grapevine_sync::MAX_LARGE_FRAMES_BYTES;
use tokio::sync::Semaphore;

/// The limits of a link.
#[derive(Clone, Debug)]
pub struct LinkConfig {
    /// After this time without anything to send, the link sends a keep-alive.
    pub keep_alive_period: Duration,
    /// A peer that sent nothing for this long is disconnected.
    pub silent_after: Duration,
    /// A peer that sends keep-alives but reads nothing, or does not go on with a large frame, is
    /// disconnected after this time.
    pub stalled_after: Duration,
    /// False if the size of what the link sends must not depend on its content.
    pub compression: bool,
    /// Maximum number of pushes in the queue.
    pub max_push_frames: usize,
    /// Maximum number of bytes of pushes in the queue.
    pub max_push_bytes: usize,
    /// Maximum number of pages in the queue, and of other replies.
    pub max_reply_frames: usize,
    /// Maximum number of bytes of pages in the queue, and of other replies.
    pub max_reply_bytes: usize,
    /// The memory for incoming frames of more than
    /// [`LARGE_FRAME_BYTES`](grapevine_sync::LARGE_FRAME_BYTES). All links whose settings are clones
    /// of each other share it.
    pub large: Arc<Semaphore>,
}

impl Default for LinkConfig {
    fn default() -> Self {
        Self {
            keep_alive_period: Duration::from_secs(3),
            silent_after: Duration::from_secs(12),
            stalled_after: Duration::from_mins(5),
            compression: true,
            max_push_frames: 4_096,
            max_push_bytes: 8 * 1024 * 1024,
            max_reply_frames: 4_096,
            max_reply_bytes: 32 * 1024 * 1024,
            large: Arc::new(Semaphore::new(MAX_LARGE_FRAMES_BYTES)),
        }
    }
}
