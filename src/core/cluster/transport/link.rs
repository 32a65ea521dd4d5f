//! A link: a connection with a task that writes frames and a receiver that reads them.

use std::{
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use grapevine_sync::engine::Activity;
use tokio_util::sync::CancellationToken;

use super::{
    Connection, Frame, LinkReceiver, Traffic,
    chunk::Lane,
    compression::{SHORT_WINDOW_LOG, WINDOW_LOG},
    config::LinkConfig,
    link_state::LinkState,
    outbox::Outbox,
    writer,
};
use crate::mutex::lock;

/// A connection that carries frames.
#[derive(Debug)]
pub struct Link {
    /// Sends frames.
    pub sender: LinkSender,
    /// Receives frames. It also reads the acknowledgements without which the sender stops.
    pub receiver: LinkReceiver,
    /// The address of the other side, for logs.
    pub remote: String,
}

/// The sending side of a link. Cheap to clone. Only [`Self::ended`] waits.
#[derive(Clone, Debug)]
pub struct LinkSender(Arc<LinkState>);

impl Link {
    /// Starts the writing task of `connection`. Only short frames are received until
    /// [`LinkReceiver::trust`].
    #[must_use]
    pub fn open(connection: Connection, config: &LinkConfig, traffic: Arc<Traffic>) -> Self {
        let state = Arc::new(LinkState {
            outbox: Outbox::new(config),
            closed: CancellationToken::new(),
            traffic,
            stalled_after: config.stalled_after,
            compression: config.compression,
            window_log: WINDOW_LOG.into(),
            activity: Mutex::default(),
        });
        tokio::spawn(writer::run(connection.writing, Arc::clone(&state)));
        Self {
            receiver: LinkReceiver::new(connection.reading, config, Arc::clone(&state)),
            sender: LinkSender(state),
            remote: connection.remote,
        }
    }
}

#[expect(
    clippy::must_use_candidate,
    reason = "a sender may ignore that a frame is lost"
)]
impl LinkSender {
    /// Queues a push. Returns false if it was dropped. If the link is too slow for the pushes, the
    /// peer falls behind, and all further pushes are dropped until [`Self::resume_pushes`].
    pub fn push(&self, frame: Frame) -> bool {
        self.0.outbox.push(frame, &self.0.traffic)
    }

    /// Queues a control message. Returns false if its lane was full and it was dropped.
    pub fn send_control(&self, frame: Frame) -> bool {
        self.put(Lane::Control, frame)
    }

    /// Queues a page. Returns false if its lane was full and it was dropped.
    pub fn send_page(&self, frame: Frame) -> bool {
        self.put(Lane::Page, frame)
    }

    fn put(&self, lane: Lane, frame: Frame) -> bool {
        let is_queued = self.0.outbox.put(lane, frame);
        self.0.traffic.counts().replies_dropped += u64::from(!is_queued);
        is_queued
    }

    /// Notes that the peer has asked for what it lacks, or has the same data. It gets pushes again
    /// once the queued ones are sent.
    pub fn resume_pushes(&self) {
        self.0.outbox.resume_pushes();
    }

    /// Returns true once each time the peer has missed pushes and does not know it yet.
    pub fn take_lagged(&self) -> bool {
        self.0.outbox.take_lagged()
    }

    /// Returns what the link has done since the last call.
    pub fn take_activity(&self) -> Activity {
        let is_waiting = self.waiting_bytes() > 0;
        let mut current = lock(&self.0.activity);
        let activity = *current;
        current.page = false;
        current.sending = false;
        Activity {
            sending: activity.sending && is_waiting,
            congested: self.0.outbox.is_congested(),
            ..activity
        }
    }

    /// Returns the number of bytes in the queues.
    pub fn waiting_bytes(&self) -> usize {
        self.0.outbox.bytes()
    }

    /// Returns the number of bytes that have arrived on the link, keep-alives included.
    pub fn received_bytes(&self) -> u64 {
        self.0.traffic.totals().bytes_in
    }

    /// Compresses with a short history, which saves memory at both ends. It has an effect only
    /// before the first compressed frame.
    pub(crate) fn use_short_history(&self) {
        self.0.window_log.store(SHORT_WINDOW_LOG, Ordering::SeqCst);
    }

    /// Sends a keep-alive after `period` without anything to send.
    pub fn set_keep_alive_period(&self, period: Duration) {
        self.0.outbox.set_keep_alive_period(period);
    }

    /// Accepts no more frames. The queued ones are still sent, then this direction is closed.
    /// Receiving goes on.
    pub fn finish(&self) {
        self.0.outbox.finish();
    }

    /// Waits until the link has ended.
    pub async fn ended(&self) {
        self.0.closed.cancelled().await;
    }

    /// Closes both directions at once.
    pub fn abort(&self) {
        self.0.outbox.finish();
        self.0.closed.cancel();
    }
}
