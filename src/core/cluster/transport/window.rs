//! The send window: how many bytes may be on their way to the peer.
//!
//! Sockets, modems and proxies have queues that hold minutes of a slow link. A new write would wait
//! behind all of that, and a broken connection would lose it. So the peer acknowledges what it
//! receives, and the window is what the peer has acknowledged in the last one and a half round
//! trips and a second. That keeps the link busy, and its queue about a second long. While the link
//! has no queue, the window about doubles with each round trip.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// The window of an idle link.
const MIN_WINDOW_BYTES: usize = 16 * 1024;

/// A receiver acknowledges when it has got this many bytes. So short messages cost no more packets.
pub(super) const ACK_AFTER_BYTES: usize = MIN_WINDOW_BYTES / 2;

/// How long the queue of the link may be, beyond its round trip.
const QUEUE_DELAY: Duration = Duration::from_secs(1);

/// Acknowledgements within this time are counted as one, so that there is a bounded number of them.
const ACK_RESOLUTION: Duration = Duration::from_millis(10);

/// The round trip is assumed to be no longer than this.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct SendWindow {
    /// The time and the size of each chunk that is not acknowledged, oldest first.
    in_flight: VecDeque<(Instant, usize)>,
    in_flight_bytes: usize,
    /// The time and the size of the recent acknowledgements, oldest first.
    acks: VecDeque<(Instant, usize)>,
    acked_bytes: usize,
    min_round_trip: Option<Duration>,
}

impl SendWindow {
    /// Returns the size of the window in bytes.
    pub(super) fn bytes(&mut self, now: Instant) -> usize {
        let period = self.min_round_trip.unwrap_or_default() * 3 / 2 + QUEUE_DELAY;
        while let Some(&(at, bytes)) = self.acks.front()
            && now.duration_since(at) > period
        {
            self.acks.pop_front();
            self.acked_bytes -= bytes;
        }
        MIN_WINDOW_BYTES + self.acked_bytes
    }

    /// Returns true if another chunk may be sent.
    pub(super) fn is_open(&mut self, now: Instant) -> bool {
        self.in_flight_bytes < self.bytes(now)
    }

    /// Returns when the newest chunk that is not acknowledged was sent.
    pub(super) fn last_sent(&self) -> Option<Instant> {
        self.in_flight.back().map(|(at, _)| *at)
    }

    pub(super) fn record_sent(&mut self, bytes: usize, now: Instant) {
        self.in_flight.push_back((now, bytes));
        self.in_flight_bytes += bytes;
    }

    /// Records an acknowledgement. Bytes that were not sent do not count.
    pub(super) fn record_ack(&mut self, bytes: usize, now: Instant) {
        let mut acked = 0;
        while let Some(&(sent_at, size)) = self.in_flight.front()
            && acked + size <= bytes
        {
            self.in_flight.pop_front();
            acked += size;
            let least = self.min_round_trip.unwrap_or(MAX_ROUND_TRIP);
            self.min_round_trip = Some(least.min(now.duration_since(sent_at)));
        }
        self.in_flight_bytes -= acked;
        self.acked_bytes += acked;
        match self.acks.back_mut() {
            Some((at, sum)) if now.duration_since(*at) < ACK_RESOLUTION => *sum += acked,
            Some(_) | None => self.acks.push_back((now, acked)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends for a minute over a link with an unlimited queue. Returns the used share of the link,
    /// and the longest wait in its queue.
    fn simulate(bytes_per_second: u32, round_trip: Duration) -> (f64, Duration) {
        const CHUNK: u32 = 8 * 1024;
        let start = Instant::now();
        let mut window = SendWindow::default();
        let transmission = Duration::from_secs(CHUNK.into()) / bytes_per_second;
        let mut now = start;
        let mut idle_at = start;
        let mut acks = VecDeque::new();
        let mut busy = Duration::ZERO;
        let mut longest = Duration::ZERO;
        while now < start + Duration::from_secs(60) {
            while window.is_open(now) {
                window.record_sent(CHUNK as usize, now);
                longest = longest.max(idle_at.duration_since(now));
                idle_at = idle_at.max(now) + transmission;
                acks.push_back(idle_at + round_trip);
            }
            now = acks.pop_front().expect("the window is full");
            window.record_ack(CHUNK as usize, now);
            busy += transmission;
        }
        (busy.div_duration_f64(now - start), longest)
    }

    #[test]
    fn the_window_keeps_every_link_busy_and_its_queue_short() {
        for (bytes_per_second, round_trip_ms) in [
            (16_000, 600),
            (125_000, 600),
            (125_000, 1),
            (2_000_000, 300),
        ] {
            let (used, wait) = simulate(bytes_per_second, Duration::from_millis(round_trip_ms));
            let link = format!("{bytes_per_second} B/s, {round_trip_ms} ms: {used}, {wait:?}");
            assert!(used > 0.9 && wait < Duration::from_millis(3_500), "{link}");
        }
    }
}
