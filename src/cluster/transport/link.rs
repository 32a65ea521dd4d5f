//! A link: a connection with a task that writes frames and a receiver that reads them.

use std::{
    ops::AddAssign,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use grapevine_sync::{LARGE_FRAME_BYTES, MAX_FRAME_BYTES, MAX_LARGE_FRAMES_BYTES, Message};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Connection, Frame, FrameError, LENGTH_BYTES, ReadHalf, WriteHalf,
    frame::{announced, decode},
    outbox::{Bounds, Outbox, PushOutcome},
};

/// Maximum number of bytes of the first frame of a connection, while the peer is still unknown: 64
/// KiB.
pub const HELLO_MAX_BYTES: usize = 64 * 1024;

/// How many bytes are read or written at once. The buffer of an incoming frame also grows by this
/// much at a time.
const CHUNK_BYTES: usize = 64 * 1024;

/// How long a large frame may take to arrive. Other links may wait for its memory.
const LARGE_FRAME_WITHIN: Duration = Duration::from_secs(10 * 60);

/// The limits of a link.
#[derive(Clone, Debug)]
pub struct LinkConfig {
    /// After this time without a frame to send, the link sends a keep-alive.
    pub keep_alive_period: Duration,
    /// A peer that sent nothing for this long is disconnected.
    pub silent_after: Duration,
    /// A peer that read no byte for this long is disconnected.
    pub stalled_after: Duration,
    /// Maximum number of pushes in the queue.
    pub max_push_frames: usize,
    /// Maximum number of bytes of pushes in the queue.
    pub max_push_bytes: usize,
    /// Maximum number of replies in the queue.
    pub max_reply_frames: usize,
    /// Maximum number of bytes of replies in the queue.
    pub max_reply_bytes: usize,
    /// The memory for incoming frames of more than [`LARGE_FRAME_BYTES`]. All links whose settings
    /// are clones of each other share it.
    pub large: Arc<Semaphore>,
}

impl Default for LinkConfig {
    fn default() -> Self {
        Self {
            keep_alive_period: Duration::from_secs(3),
            silent_after: Duration::from_secs(12),
            stalled_after: Duration::from_secs(12),
            max_push_frames: 4_096,
            max_push_bytes: 8 * 1024 * 1024,
            max_reply_frames: 4_096,
            max_reply_bytes: 32 * 1024 * 1024,
            large: Arc::new(Semaphore::new(MAX_LARGE_FRAMES_BYTES)),
        }
    }
}

/// Counts of what links sent and received, since the start of the node.
#[derive(Debug, Default)]
pub struct Traffic(Mutex<TrafficTotals>);

/// [`Traffic`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    /// Bytes received, lengths and keep-alives included.
    pub bytes_in: u64,
    /// Bytes sent, lengths and keep-alives included.
    pub bytes_out: u64,
    /// Messages received.
    pub frames_in: u64,
    /// Messages sent.
    pub frames_out: u64,
    /// Pushes that were dropped because their lane was full or the peer was behind.
    pub pushes_dropped: u64,
    /// How often a peer fell behind.
    pub fell_behind: u64,
    /// Replies that were dropped because their lane was full.
    pub replies_dropped: u64,
}

impl AddAssign for TrafficTotals {
    fn add_assign(&mut self, more: Self) {
        self.bytes_in += more.bytes_in;
        self.bytes_out += more.bytes_out;
        self.frames_in += more.frames_in;
        self.frames_out += more.frames_out;
        self.pushes_dropped += more.pushes_dropped;
        self.fell_behind += more.fell_behind;
        self.replies_dropped += more.replies_dropped;
    }
}

impl Traffic {
    #[cfg(test)]
    pub(crate) fn received(&self, bytes: usize) {
        add(&mut self.counts().bytes_in, bytes);
    }

    /// Returns the current counts.
    #[must_use]
    pub fn totals(&self) -> TrafficTotals {
        *self.counts()
    }

    fn counts(&self) -> MutexGuard<'_, TrafficTotals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn add(count: &mut u64, amount: usize) {
    *count += u64::try_from(amount).unwrap_or(u64::MAX);
}

/// A connection that carries frames.
#[derive(Debug)]
pub struct Link {
    /// Sends frames.
    pub sender: LinkSender,
    /// Receives frames.
    pub receiver: LinkReceiver,
    /// The address of the other side, for logs.
    pub remote: String,
}

/// The sending side of a link. Cheap to clone. No method waits.
#[derive(Clone, Debug)]
pub struct LinkSender {
    outbox: Arc<Outbox>,
    broken: CancellationToken,
    traffic: Arc<Traffic>,
}

/// The receiving side of a link. Dropping it closes the link.
pub struct LinkReceiver {
    reading: ReadHalf,
    buffer: BytesMut,
    limit: usize,
    silent_after: Duration,
    large: Arc<Semaphore>,
    /// The memory reserved for the large frame that is arriving, and the time of the reservation.
    permit: Option<(OwnedSemaphorePermit, Instant)>,
    broken: CancellationToken,
    traffic: Arc<Traffic>,
    _breaks: DropGuard,
}

/// A message and its size.
#[derive(Debug)]
pub struct Received {
    /// The message.
    pub message: Message,
    /// The size of its frame without the length.
    pub bytes: usize,
}

impl Link {
    /// Starts the writing task of `connection`. Received frames are limited to [`HELLO_MAX_BYTES`]
    /// until [`LinkReceiver::trust`].
    #[must_use]
    pub fn open(connection: Connection, config: &LinkConfig, traffic: Arc<Traffic>) -> Self {
        let Connection {
            reading,
            writing,
            remote,
        } = connection;
        let outbox = Arc::new(Outbox::new(
            Bounds {
                frames: config.max_push_frames,
                bytes: config.max_push_bytes,
            },
            Bounds {
                frames: config.max_reply_frames,
                bytes: config.max_reply_bytes,
            },
        ));
        let broken = CancellationToken::new();
        let writer = Writer {
            writing,
            outbox: Arc::clone(&outbox),
            keep_alive_period: config.keep_alive_period,
            stalled_after: config.stalled_after,
            traffic: Arc::clone(&traffic),
        };
        tokio::spawn(writer.run(broken.clone()));
        Self {
            sender: LinkSender {
                outbox,
                broken: broken.clone(),
                traffic: Arc::clone(&traffic),
            },
            receiver: LinkReceiver {
                reading,
                buffer: BytesMut::new(),
                limit: HELLO_MAX_BYTES,
                silent_after: config.silent_after,
                large: Arc::clone(&config.large),
                permit: None,
                broken: broken.clone(),
                traffic,
                _breaks: broken.drop_guard(),
            },
            remote,
        }
    }
}

impl LinkSender {
    /// Queues a push, which goes before all replies. Returns false if it was dropped. If the lane
    /// is full, the peer falls behind, and all further pushes are dropped until
    /// [`Self::resume_pushes`].
    pub fn push(&self, frame: Frame) -> bool {
        match self.outbox.push(frame) {
            PushOutcome::Taken => return true,
            PushOutcome::FellBehind => {
                add(&mut self.traffic.counts().fell_behind, 1);
                add(&mut self.traffic.counts().pushes_dropped, 1);
            }
            PushOutcome::Dropped => add(&mut self.traffic.counts().pushes_dropped, 1),
        }
        false
    }

    /// Notes that the peer has asked for what it lacks, or has the same data. It gets pushes again
    /// once the queued ones are sent.
    pub fn resume_pushes(&self) {
        self.outbox.resume_pushes();
    }

    /// Returns the number of bytes in the queue.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.outbox.bytes()
    }

    /// Queues a reply. Returns false if the lane was full and the reply was dropped.
    pub fn reply(&self, frame: Frame) -> bool {
        let taken = self.outbox.reply(frame);
        add(
            &mut self.traffic.counts().replies_dropped,
            usize::from(!taken),
        );
        taken
    }

    /// Accepts no more frames. The queued ones are still sent, then this direction is closed.
    /// Receiving goes on.
    pub fn finish(&self) {
        self.outbox.finish();
    }

    /// Waits until the link has ended.
    pub async fn ended(&self) {
        self.broken.cancelled().await;
    }

    /// Closes both directions at once.
    pub fn break_off(&self) {
        self.outbox.finish();
        self.broken.cancel();
    }
}

impl LinkReceiver {
    /// Accepts frames of up to [`MAX_FRAME_BYTES`] from now on, because the peer is known.
    pub const fn trust(&mut self) {
        self.limit = MAX_FRAME_BYTES;
    }

    /// Ends the link when nothing arrives for `silence`.
    pub(crate) const fn end_after(&mut self, silence: Duration) {
        self.silent_after = silence;
    }

    /// Returns the next message, or `None` if the peer closed its side between two frames or the
    /// link was broken off. After an error, no more messages follow.
    ///
    /// Cancel safe.
    pub async fn receive(&mut self) -> Result<Option<Received>, FrameError> {
        loop {
            if let Some(received) = self.take_message()? {
                return Ok(Some(received));
            }
            if !self.acquire_permit().await? {
                return Ok(None);
            }
            self.buffer.reserve(CHUNK_BYTES);
            let room = self.reading.read_buf(&mut self.buffer);
            let read = tokio::select! {
                () = self.broken.cancelled() => return Ok(None),
                read = timeout(self.silent_after, room) => read,
            };
            let read = read.map_err(|_| FrameError::Silent(self.silent_after))??;
            add(&mut self.traffic.counts().bytes_in, read);
            if read == 0 {
                return if self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(FrameError::Torn)
                };
            }
        }
    }

    /// If the next frame is large, waits until there is memory for it. Returns false if the link
    /// was broken off.
    async fn acquire_permit(&mut self) -> Result<bool, FrameError> {
        let coming = announced(&self.buffer, self.limit)?;
        let Some(bytes) = coming.filter(|bytes| *bytes > LARGE_FRAME_BYTES) else {
            if self.permit.take().is_some() {
                // Frees the memory of the large frame.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            return Ok(true);
        };
        if let Some((_, since)) = &self.permit {
            if since.elapsed() > LARGE_FRAME_WITHIN {
                return Err(FrameError::Silent(LARGE_FRAME_WITHIN));
            }
            return Ok(true);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.large).acquire_many_owned(bytes);
        let permit = self.broken.run_until_cancelled(permit).await;
        self.permit = permit
            .and_then(Result::ok)
            .map(|permit| (permit, Instant::now()));
        Ok(self.permit.is_some())
    }

    /// Takes the message at the start of the buffer, if all of it has arrived.
    fn take_message(&mut self) -> Result<Option<Received>, FrameError> {
        while let Some(bytes) = announced(&self.buffer, self.limit)? {
            if bytes == 0 {
                self.buffer.advance(LENGTH_BYTES);
                continue;
            }
            let Some(body) = self.buffer.get(LENGTH_BYTES..LENGTH_BYTES + bytes) else {
                return Ok(None);
            };
            let message = decode(body)?;
            self.buffer.advance(LENGTH_BYTES + bytes);
            add(&mut self.traffic.counts().frames_in, 1);
            return Ok(Some(Received { message, bytes }));
        }
        Ok(None)
    }
}

impl std::fmt::Debug for LinkReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkReceiver")
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}

/// The writing task of a link.
struct Writer {
    writing: WriteHalf,
    outbox: Arc<Outbox>,
    keep_alive_period: Duration,
    stalled_after: Duration,
    traffic: Arc<Traffic>,
}

impl Writer {
    /// Writes until the outbox is finished and empty, or the link is broken off. A failed write
    /// breaks off the link.
    async fn run(mut self, broken: CancellationToken) {
        let result = tokio::select! {
            () = broken.cancelled() => Ok(()),
            result = self.write_all() => result,
        };
        self.outbox.finish();
        if let Err(error) = result {
            tracing::debug!(%error, "cannot write to a link");
            broken.cancel();
        }
        if broken.is_cancelled() {
            return;
        }
        let ended = timeout(self.stalled_after, self.writing.shutdown()).await;
        if !matches!(ended, Ok(Ok(()))) {
            broken.cancel();
        }
    }

    /// Writes small queued frames together.
    async fn write_all(&mut self) -> Result<(), FrameError> {
        let mut batch = Vec::with_capacity(CHUNK_BYTES);
        let mut ahead = None;
        loop {
            let frame = match ahead.take() {
                Some(frame) => frame,
                None => match timeout(self.keep_alive_period, self.outbox.next()).await {
                    Ok(Some(frame)) => frame,
                    Ok(None) => return Ok(()),
                    Err(_idle) => {
                        self.write(Frame::keep_alive().bytes()).await?;
                        continue;
                    }
                },
            };
            let mut frames = 1;
            batch.clear();
            batch.extend_from_slice(&frame.bytes()[..frame.bytes().len().min(CHUNK_BYTES)]);
            let rest = &frame.bytes()[batch.len()..];
            while rest.is_empty()
                && let Some(frame) = self.outbox.try_next()
            {
                if batch.len() + frame.bytes().len() > CHUNK_BYTES {
                    ahead = Some(frame);
                    break;
                }
                batch.extend_from_slice(frame.bytes());
                frames += 1;
            }
            self.write(&batch).await?;
            self.write(rest).await?;
            add(&mut self.traffic.counts().frames_out, frames);
        }
    }

    /// Writes all of `bytes`. Each partial write has a timeout.
    async fn write(&mut self, mut bytes: &[u8]) -> Result<(), FrameError> {
        while !bytes.is_empty() {
            let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
            let written = timeout(self.stalled_after, self.writing.write(chunk))
                .await
                .map_err(|_| FrameError::Stalled(self.stalled_after))??;
            if written == 0 {
                return Err(FrameError::Torn);
            }
            add(&mut self.traffic.counts().bytes_out, written);
            bytes = &bytes[written..];
        }
        timeout(self.stalled_after, self.writing.flush())
            .await
            .map_err(|_| FrameError::Stalled(self.stalled_after))??;
        Ok(())
    }
}
