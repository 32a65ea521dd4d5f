//! The receiving side of a link: reads chunks, and puts the frames of each lane together.

use std::{sync::Arc, time::Duration};

use bytes::{Buf, BytesMut};
use grapevine_sync::{LARGE_FRAME_BYTES, Message};
use grapevine_util::codec::decode;
use tokio::{
    io::AsyncReadExt,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};

use super::{
    FrameError, LENGTH_BYTES, LinkConfig, PartialPage, ReadHalf,
    chunk::{self, HEADER_BYTES, Kind, Lane, MAX_CHUNK_BYTES},
    compression::Decompressor,
    frame::announced,
    link_state::LinkState,
    partial::Prefix,
};
use crate::mutex::lock;

/// A message and its size.
#[derive(Debug)]
pub struct Received {
    /// The decoded content of one frame from the peer.
    pub message: Message,
    /// The size of its frame without the length, not compressed.
    pub bytes: usize,
}

/// The large frame that is arriving.
struct LargeFrame {
    lane: Lane,
    /// The time of its last chunk.
    progress: Instant,
    _memory: OwnedSemaphorePermit,
}

/// The receiving side of a link. Dropping it closes the link.
pub struct LinkReceiver {
    reading: ReadHalf,
    link: Arc<LinkState>,
    /// Bytes from the connection that are not a whole chunk yet.
    chunks: BytesMut,
    /// For each lane, the bytes that are not a whole frame yet.
    lanes: [BytesMut; Lane::ALL.len()],
    /// It is created for the first data chunk.
    decompressor: Option<Decompressor>,
    is_trusted: bool,
    silent_after: Duration,
    large_memory: Arc<Semaphore>,
    large: Option<LargeFrame>,
    offered: Option<PartialPage>,
}

impl LinkReceiver {
    pub(super) fn new(reading: ReadHalf, config: &LinkConfig, link: Arc<LinkState>) -> Self {
        Self {
            reading,
            link,
            chunks: BytesMut::new(),
            lanes: Default::default(),
            decompressor: None,
            is_trusted: false,
            silent_after: config.silent_after,
            large_memory: Arc::clone(&config.large),
            large: None,
            offered: None,
        }
    }

    /// Accepts compressed chunks, and so frames of any allowed size, because the peer is known.
    pub const fn trust(&mut self) {
        self.is_trusted = true;
    }

    /// Ends the link when nothing arrives for `silence`.
    pub(crate) const fn end_after(&mut self, silence: Duration) {
        self.silent_after = silence;
    }

    /// Tells the peer that it need not send these bytes of a page again.
    pub fn offer(&mut self, partial: PartialPage) {
        self.link.outbox.offer(Prefix::new(&partial));
        self.offered = Some(partial);
    }

    /// Closes the link. Returns the page that was cut off, or else the unused offer.
    #[must_use]
    pub fn into_partial(mut self) -> Option<PartialPage> {
        let page = self.lanes[Lane::Page as usize].get(LENGTH_BYTES..);
        page.and_then(PartialPage::new).or(self.offered.take())
    }

    /// Returns the next message, or `None` if the peer closed its side between two frames or the
    /// link was broken off. After an error, no more messages follow.
    ///
    /// Cancel safe.
    pub async fn receive(&mut self) -> Result<Option<Received>, FrameError> {
        loop {
            let mut received = self.take_frame()?;
            if received.is_none() {
                if !self.reserve_memory().await? {
                    return Ok(None);
                }
                match chunk::header(&self.chunks)? {
                    Some((kind, bytes)) if self.chunks.len() >= HEADER_BYTES + bytes => {
                        received = self.take_chunk(kind, bytes)?;
                    }
                    Some(_) | None if self.read().await? => {}
                    Some(_) | None => return Ok(None),
                }
            }
            if received.is_some() {
                self.link.traffic.counts().frames_in += 1;
                return Ok(received);
            }
        }
    }

    /// Reads more bytes. Returns false at the end of the link.
    async fn read(&mut self) -> Result<bool, FrameError> {
        self.note_arriving();
        self.chunks.reserve(MAX_CHUNK_BYTES);
        let read = timeout(self.silent_after, self.reading.read_buf(&mut self.chunks));
        let Some(read) = self.link.closed.run_until_cancelled(read).await else {
            return Ok(false);
        };
        let read = read.map_err(|_| FrameError::Silent(self.silent_after))??;
        self.link.traffic.counts().bytes_in += read as u64;
        let is_inside = !self.chunks.is_empty() || self.lanes.iter().any(|lane| !lane.is_empty());
        if read == 0 && is_inside {
            return Err(FrameError::Torn);
        }
        Ok(read > 0)
    }

    fn note_arriving(&self) {
        let kind = chunk::header(&self.chunks).ok().flatten();
        let is_arriving = |lane| {
            !self.lanes[lane as usize].is_empty()
                || kind.is_some_and(|(kind, _)| kind == Kind::Data(lane))
        };
        let mut activity = lock(&self.link.activity);
        activity.page |=
            is_arriving(Lane::Page) || is_arriving(Lane::Control) || self.large.is_some();
        activity.push = is_arriving(Lane::Push);
    }

    /// Handles the chunk at the start of the buffer. Returns its message, if it is a plain one.
    fn take_chunk(&mut self, kind: Kind, bytes: usize) -> Result<Option<Received>, FrameError> {
        let chunk = self.chunks.split_to(HEADER_BYTES + bytes);
        let payload = &chunk[HEADER_BYTES..];
        match kind {
            Kind::Plain if bytes == 0 => {}
            Kind::Plain => {
                let message = decode(payload)?;
                return Ok(Some(Received { message, bytes }));
            }
            _ if !self.is_trusted => return Err(FrameError::Chunk("it comes before the hello")),
            Kind::Data(lane) => {
                let decompressor = match &mut self.decompressor {
                    Some(decompressor) => decompressor,
                    None => self.decompressor.insert(Decompressor::new()?),
                };
                self.lanes[lane as usize].extend_from_slice(decompressor.decompress(payload)?);
                self.link.outbox.record_received(chunk.len());
                if let Some(large) = self.large.as_mut().filter(|large| large.lane == lane) {
                    large.progress = Instant::now();
                }
            }
            Kind::Ack => self.link.outbox.record_ack(chunk::decode_number(payload)?),
            Kind::Offer => self.link.outbox.record_offer(Prefix::decode(payload)?),
            Kind::Resume => {
                let length = chunk::decode_number(payload)?;
                let page = &mut self.lanes[Lane::Page as usize];
                let fits = |partial: &PartialPage| page.is_empty() && partial.0.len() < length;
                let partial = self.offered.take().filter(fits);
                let partial = partial.ok_or(FrameError::Chunk("it resumes no offered page"))?;
                page.extend_from_slice(payload);
                page.extend_from_slice(&partial.0);
            }
        }
        Ok(None)
    }

    /// Takes a frame of which all bytes have arrived.
    fn take_frame(&mut self) -> Result<Option<Received>, FrameError> {
        for lane in Lane::ALL {
            let buffer = &mut self.lanes[lane as usize];
            while let Some(bytes) = announced(buffer)?
                && let Some(body) = buffer.get(LENGTH_BYTES..LENGTH_BYTES + bytes)
            {
                let message = (bytes > 0).then(|| decode(body)).transpose()?;
                buffer.advance(LENGTH_BYTES + bytes);
                if self.large.take_if(|large| large.lane == lane).is_some() {
                    // Frees the memory of the large frame.
                    *buffer = BytesMut::from(&buffer[..]);
                }
                if let Some(message) = message {
                    return Ok(Some(Received { message, bytes }));
                }
            }
        }
        Ok(None)
    }

    /// If a large frame has begun, waits until there is memory for it. Returns false if the link
    /// was broken off.
    async fn reserve_memory(&mut self) -> Result<bool, FrameError> {
        for lane in Lane::ALL {
            let coming = announced(&self.lanes[lane as usize])?;
            let Some(bytes) = coming.filter(|bytes| *bytes > LARGE_FRAME_BYTES) else {
                continue;
            };
            match &self.large {
                Some(large) if large.lane != lane => {
                    return Err(FrameError::Chunk("it begins a second large frame"));
                }
                // Other links may wait for its memory.
                Some(large) if large.progress.elapsed() > self.link.stalled_after => {
                    return Err(FrameError::Silent(self.link.stalled_after));
                }
                Some(_) => {}
                None => {
                    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                    let memory = Arc::clone(&self.large_memory).acquire_many_owned(bytes);
                    let Some(Ok(memory)) = self.link.closed.run_until_cancelled(memory).await
                    else {
                        return Ok(false);
                    };
                    self.large = Some(LargeFrame {
                        lane,
                        progress: Instant::now(),
                        _memory: memory,
                    });
                }
            }
        }
        Ok(true)
    }
}

impl Drop for LinkReceiver {
    fn drop(&mut self) {
        self.link.closed.cancel();
    }
}

impl std::fmt::Debug for LinkReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkReceiver").finish_non_exhaustive()
    }
}
