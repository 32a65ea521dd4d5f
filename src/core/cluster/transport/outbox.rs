//! The outbox: what waits to be sent over one link. It has a bounded queue for each lane, and cuts
//! their frames into chunks. The lanes take turns, as far as the send window allows.
//!
//! A full queue refuses frames, so nothing waits for a peer. Losing a frame is allowed:
//! anti-entropy finds the writes of a lost push, and a lost reply is requested again.
//!
//! An *offer* names the beginning of a page that arrived over an earlier connection: see `partial`.

use std::{collections::VecDeque, sync::Mutex, time::Duration};

use grapevine_sync::LARGE_FRAME_BYTES;
use tokio::{sync::Notify, time::Instant};

use super::{
    Frame, LENGTH_BYTES, LinkConfig, Traffic,
    chunk::{self, Kind, Lane, MAX_CHUNK_BYTES},
    partial::Prefix,
    window::{ACK_AFTER_BYTES, SendWindow},
};
use crate::mutex::lock;

/// If pushes wait this long and fill more than the send window, the link is too slow for them. They
/// are dropped, so that newer writes need not wait, and the peer pulls them.
const PUSHES_DROPPED_AFTER: Duration = Duration::from_secs(3);

/// A link is congested if more bytes of control messages wait.
const CONGESTED_BYTES: usize = 32 * 1024;

/// The frames of one lane.
#[derive(Debug, Default)]
struct Queue {
    /// Each frame with the time at which it was queued.
    frames: VecDeque<(Frame, Instant)>,
    /// How many bytes of the first frame are sent.
    offset: usize,
    bytes: usize,
    max_frames: usize,
    /// A frame that alone exceeds this still fits into an empty queue.
    max_bytes: usize,
}

impl Queue {
    fn new(max_frames: usize, max_bytes: usize) -> Self {
        Self {
            max_frames,
            max_bytes,
            ..Self::default()
        }
    }

    fn put(&mut self, frame: Frame) -> bool {
        let bytes = frame.bytes().len();
        let fits = self.frames.len() < self.max_frames
            && (self.frames.is_empty() || self.bytes + bytes <= self.max_bytes);
        if fits {
            self.bytes += bytes;
            self.frames.push_back((frame, Instant::now()));
        }
        fits
    }

    fn first(&self) -> Option<&[u8]> {
        self.frames.front().map(|(frame, _)| frame.bytes())
    }

    fn first_is_large(&self) -> bool {
        let is_large = |frame: &[u8]| frame.len() > LENGTH_BYTES + LARGE_FRAME_BYTES;
        self.first().is_some_and(is_large)
    }

    /// Appends at most `limit` bytes of the first frame to `plain`. Returns true if that ends the
    /// frame.
    fn take(&mut self, limit: usize, plain: &mut Vec<u8>) -> bool {
        let frame = self.first().unwrap_or_default();
        let length = frame.len();
        let end = frame.len().min(self.offset + limit);
        plain.extend_from_slice(&frame[self.offset..end]);
        self.offset = end;
        if end == length {
            self.frames.pop_front();
            self.bytes -= length;
            self.offset = 0;
        }
        end == length
    }

    /// Drops the frames that have not begun, if the oldest is too old and they have more than
    /// `max_bytes`. Returns their number.
    fn drop_late(&mut self, max_bytes: usize, now: Instant) -> usize {
        let begun = self.first().filter(|_| self.offset > 0).map(<[u8]>::len);
        let retained = usize::from(begun.is_some());
        let retained_bytes = begun.unwrap_or(0);
        let oldest = self.frames.get(retained);
        let is_late = oldest.is_some_and(|(_, at)| now.duration_since(*at) > PUSHES_DROPPED_AFTER);
        if !is_late || self.bytes - retained_bytes <= max_bytes {
            return 0;
        }
        self.bytes = retained_bytes;
        self.frames.drain(retained..).count()
    }
}

/// The state of the pushes to the peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pushes {
    #[default]
    Sent,
    /// The peer missed a push. It has to ask for what it lacks, and pushes are useless until then.
    Behind,
    /// The same, and [`Outbox::take_lagged`] has reported it.
    BehindReported,
}

/// The next action of the writing task.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Send a chunk of this kind.
    Send(Kind),
    /// Wait. If the send window is full, it has been full since this time.
    Wait(Option<Instant>),
    /// Close this direction.
    End,
}

#[derive(Debug, Default)]
struct State {
    queues: [Queue; Lane::ALL.len()],
    /// The index of the lane that sent the last chunk.
    turn: usize,
    /// False until the first frame is sent. The peer accepts no compressed data before it.
    introduced: bool,
    finished: bool,
    pushes: Pushes,
    window: SendWindow,
    /// The number of bytes that arrived since our last acknowledgement.
    unacknowledged: usize,
    /// Our offer, until it is sent.
    our_offer: Option<Prefix>,
    /// The peer's offer, until a page matches it.
    their_offer: Option<Prefix>,
    keep_alive_period: Duration,
}

/// The queues, and the signal that wakes the writing task.
#[derive(Debug)]
pub(super) struct Outbox {
    state: Mutex<State>,
    pub(super) changed: Notify,
}

impl Outbox {
    pub(super) fn new(config: &LinkConfig) -> Self {
        let queue = |lane| match lane {
            Lane::Push => Queue::new(config.max_push_frames, config.max_push_bytes),
            Lane::Control | Lane::Page => {
                Queue::new(config.max_reply_frames, config.max_reply_bytes)
            }
        };
        let state = State {
            queues: Lane::ALL.map(queue),
            keep_alive_period: config.keep_alive_period,
            ..State::default()
        };
        Self {
            state: Mutex::new(state),
            changed: Notify::new(),
        }
    }

    /// Queues a push, unless the peer is behind. Returns false if it was dropped.
    pub(super) fn push(&self, frame: Frame, traffic: &Traffic) -> bool {
        self.change(|state| {
            let is_open = !state.finished && state.pushes == Pushes::Sent;
            let taken = is_open && state.queues[Lane::Push as usize].put(frame);
            if !taken {
                state.drop_pushes(1, traffic);
            }
            taken
        })
    }

    /// Queues another frame. Returns false if it was dropped.
    pub(super) fn put(&self, lane: Lane, frame: Frame) -> bool {
        self.change(|state| !state.finished && state.queues[lane as usize].put(frame))
    }

    /// Notes that the peer has asked for what it lacks, or has the same data. If it has received
    /// all queued pushes, it is no longer behind.
    pub(super) fn resume_pushes(&self) {
        let mut state = lock(&self.state);
        if state.queues[Lane::Push as usize].frames.is_empty() {
            state.pushes = Pushes::Sent;
        }
    }

    /// Returns true once each time the peer has fallen behind, when the queued pushes are sent.
    pub(super) fn take_lagged(&self) -> bool {
        let mut state = lock(&self.state);
        let is_due =
            state.pushes == Pushes::Behind && state.queues[Lane::Push as usize].frames.is_empty();
        if is_due {
            state.pushes = Pushes::BehindReported;
        }
        is_due
    }

    /// Returns the number of bytes in all queues.
    pub(super) fn bytes(&self) -> usize {
        lock(&self.state)
            .queues
            .iter()
            .map(|queue| queue.bytes)
            .sum()
    }

    pub(super) fn is_congested(&self) -> bool {
        lock(&self.state).queues[Lane::Control as usize].bytes > CONGESTED_BYTES
    }

    /// Accepts no more frames. The queued ones are still sent.
    pub(super) fn finish(&self) {
        self.change(|state| state.finished = true);
    }

    pub(super) fn keep_alive_period(&self) -> Duration {
        lock(&self.state).keep_alive_period
    }

    pub(super) fn set_keep_alive_period(&self, period: Duration) {
        self.change(|state| state.keep_alive_period = period);
    }

    /// Records that a data chunk of the peer has arrived.
    pub(super) fn record_received(&self, bytes: usize) {
        let mut state = lock(&self.state);
        state.unacknowledged += bytes;
        if state.unacknowledged >= ACK_AFTER_BYTES {
            self.changed.notify_one();
        }
    }

    /// Records a data chunk for the peer. Returns the size of the send window.
    pub(super) fn record_sent(&self, bytes: usize) -> usize {
        let window = &mut lock(&self.state).window;
        let now = Instant::now();
        window.record_sent(bytes, now);
        window.bytes(now)
    }

    pub(super) fn record_ack(&self, bytes: usize) {
        self.change(|state| state.window.record_ack(bytes, Instant::now()));
    }

    pub(super) fn offer(&self, prefix: Prefix) {
        self.change(|state| state.our_offer = Some(prefix));
    }

    pub(super) fn record_offer(&self, prefix: Prefix) {
        lock(&self.state).their_offer = Some(prefix);
    }

    /// Decides the next chunk, and puts its payload into `plain`, not compressed.
    pub(super) fn next(&self, plain: &mut Vec<u8>, traffic: &Traffic) -> Next {
        plain.clear();
        lock(&self.state).next(plain, traffic)
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut lock(&self.state));
        self.changed.notify_one();
        result
    }
}

impl State {
    fn drop_pushes(&mut self, count: usize, traffic: &Traffic) {
        let mut totals = traffic.counts();
        totals.pushes_dropped += count as u64;
        if self.pushes == Pushes::Sent && !self.finished {
            self.pushes = Pushes::Behind;
            totals.fell_behind += 1;
        }
    }

    fn next(&mut self, plain: &mut Vec<u8>, traffic: &Traffic) -> Next {
        let control = &mut self.queues[Lane::Control as usize];
        if let Some(first) = control.first()
            && !std::mem::replace(&mut self.introduced, true)
            && first.len() <= MAX_CHUNK_BYTES
        {
            control.take(MAX_CHUNK_BYTES, plain);
            plain.drain(..LENGTH_BYTES);
            traffic.counts().frames_out += 1;
            return Next::Send(Kind::Plain);
        }
        if self.unacknowledged >= ACK_AFTER_BYTES {
            plain.extend(chunk::encode_number(self.unacknowledged));
            self.unacknowledged = 0;
            return Next::Send(Kind::Ack);
        }
        if let Some(offer) = self.our_offer.take() {
            plain.extend(offer.encode());
            return Next::Send(Kind::Offer);
        }
        let now = Instant::now();
        let window = self.window.bytes(now);
        let dropped = self.queues[Lane::Push as usize].drop_late(window, now);
        if dropped > 0 {
            self.drop_pushes(dropped, traffic);
        }
        let lanes = (1..=Lane::ALL.len()).map(|step| (self.turn + step) % Lane::ALL.len());
        let Some(lane) = lanes
            .map(|at| Lane::ALL[at])
            .find(|lane| self.may_send(*lane))
        else {
            return if self.finished {
                Next::End
            } else {
                Next::Wait(None)
            };
        };
        // A node that stops cannot wait for acknowledgements.
        if !self.window.is_open(now) && !self.finished {
            return Next::Wait(self.window.last_sent());
        }
        if lane == Lane::Page && self.resume(plain) {
            return Next::Send(Kind::Resume);
        }
        self.turn = lane as usize;
        traffic.counts().frames_out += self.take_chunk(lane, window, plain);
        Next::Send(Kind::Data(lane))
    }

    /// Returns true if the lane has bytes to send. Only one lane at a time sends a large frame: a
    /// receiver that reserved memory for one and waited for more could wait for ever.
    fn may_send(&self, lane: Lane) -> bool {
        let queue = &self.queues[lane as usize];
        let sends_large = |queue: &Queue| queue.offset > 0 && queue.first_is_large();
        let must_wait =
            queue.offset == 0 && queue.first_is_large() && self.queues.iter().any(sends_large);
        !queue.frames.is_empty() && !must_wait
    }

    /// Skips the beginning of the next page if the peer has it. Returns true then.
    fn resume(&mut self, plain: &mut Vec<u8>) -> bool {
        let pages = &mut self.queues[Lane::Page as usize];
        let Some(frame) = pages.first().filter(|_| pages.offset == 0) else {
            return false;
        };
        let (length, message) = frame.split_at(LENGTH_BYTES);
        let Some(prefix) = self.their_offer.take_if(|offer| offer.begins(message)) else {
            return false;
        };
        plain.extend_from_slice(length);
        pages.offset = LENGTH_BYTES + prefix.bytes;
        true
    }

    /// Takes the next bytes of a lane. Returns how many frames they complete.
    fn take_chunk(&mut self, lane: Lane, window: usize, plain: &mut Vec<u8>) -> u64 {
        let limit = match lane {
            // Long control messages compress very well.
            Lane::Control => MAX_CHUNK_BYTES,
            Lane::Push | Lane::Page => MAX_CHUNK_BYTES.min(window / 4),
        };
        // Each page is compared with the offer before it begins. After a large frame, another lane
        // may begin one.
        let is_single = (lane == Lane::Page && self.their_offer.is_some())
            || self.queues[lane as usize].first_is_large();
        let mut frames = 0;
        while plain.len() < limit && self.may_send(lane) && !(is_single && frames > 0) {
            frames += u64::from(self.queues[lane as usize].take(limit - plain.len(), plain));
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use grapevine_sync::Message;

    use super::*;

    fn frame(bytes: usize) -> Frame {
        let message = vec![7; bytes].into();
        Frame::encode(&Message::Call { message }).expect("a short message")
    }

    #[test]
    fn the_lanes_take_turns() {
        let outbox = Outbox::new(&LinkConfig::default());
        let traffic = Traffic::default();
        assert!(outbox.put(Lane::Page, frame(100_000)));
        assert!(outbox.push(frame(100_000), &traffic));
        let sent = [(); 4].map(|()| outbox.next(&mut Vec::new(), &traffic));
        let lanes = [Lane::Push, Lane::Page, Lane::Push, Lane::Page];
        assert_eq!(sent, lanes.map(|lane| Next::Send(Kind::Data(lane))));
    }

    #[test]
    fn a_peer_that_fell_behind_gets_no_push_until_it_has_asked() {
        let config = LinkConfig {
            max_push_frames: 2,
            ..LinkConfig::default()
        };
        let outbox = Outbox::new(&config);
        let traffic = Traffic::default();
        let push = || outbox.push(frame(10), &traffic);
        assert_eq!([push(), push(), push()], [true, true, false]);
        // A request that the peer sent before it received all pushes does not count.
        outbox.resume_pushes();
        assert!(!push() && !outbox.take_lagged());
        outbox.next(&mut Vec::new(), &traffic);
        assert!(!push());
        assert!(outbox.take_lagged() && !outbox.take_lagged());
        outbox.resume_pushes();
        assert!(push());
        assert_eq!(traffic.totals().fell_behind, 1);
    }

    #[test]
    fn late_pushes_are_dropped_only_if_they_exceed_the_window() {
        let mut queue = Queue::new(10, usize::MAX);
        for _ in 0..3 {
            queue.put(frame(1_000));
        }
        queue.take(10, &mut Vec::new());
        let late = Instant::now() + 2 * PUSHES_DROPPED_AFTER;
        assert_eq!(queue.drop_late(100, queue.frames[1].1), 0);
        assert_eq!(queue.drop_late(2_500, late), 0);
        assert_eq!(queue.drop_late(1_500, late), 2, "the first has begun");
        assert!(queue.take(2_000, &mut Vec::new()));
        assert_eq!(queue.bytes, 0);
    }
}
