//! The state that the sender, the receiver and the writing task of a link share.

use std::{
    sync::{Arc, Mutex, atomic::AtomicU32},
    time::Duration,
};

use grapevine_sync::engine::Activity;
use tokio_util::sync::CancellationToken;

use super::{Traffic, outbox::Outbox};

/// The shared state of the two sides and the writing task of a link.
#[derive(Debug)]
pub(super) struct LinkState {
    pub(super) outbox: Outbox,
    pub(super) closed: CancellationToken,
    pub(super) traffic: Arc<Traffic>,
    pub(super) stalled_after: Duration,
    pub(super) compression: bool,
    /// The logarithm of the length of the history for compression.
    pub(super) window_log: AtomicU32,
    pub(super) activity: Mutex<Activity>,
}
