//! The deadline for a request that is arriving. It counts silence, so that a large request can
//! cross a slow link.
//!
//! A request holds memory while it arrives. So single bytes do not extend the deadline, and clients
//! that anybody could be get no extension at all.

use std::time::Duration;

use tokio::time::Instant;

/// The least that a request must grow in each period.
const LEAST_GROWTH_BYTES: u64 = 4 * 1_024;

/// The time by which more of a request must have arrived.
#[derive(Clone, Copy, Debug)]
pub struct ArrivalDeadline {
    period: Duration,
    is_public: bool,
    at: Instant,
    /// The size of the request when the period began.
    bytes: u64,
}

impl ArrivalDeadline {
    /// Begins the first period.
    #[must_use]
    pub fn new(period: Duration, is_public: bool) -> Self {
        Self {
            period,
            is_public,
            at: Instant::now() + period,
            bytes: 0,
        }
    }

    /// Notes that the request now has `bytes` bytes. If it has grown enough, a new period begins.
    pub fn note_size(&mut self, bytes: u64) {
        if !self.is_public && bytes.saturating_sub(self.bytes) >= LEAST_GROWTH_BYTES {
            self.at = Instant::now() + self.period;
            self.bytes = bytes;
        }
    }

    /// Returns the end of the current period.
    #[must_use]
    pub const fn at(&self) -> Instant {
        self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enough_bytes_of_a_known_client_extend_the_deadline() {
        for (is_public, bytes, is_extended) in [
            (false, LEAST_GROWTH_BYTES, true),
            (false, LEAST_GROWTH_BYTES - 1, false),
            (true, 1 << 20, false),
        ] {
            let mut deadline = ArrivalDeadline::new(Duration::from_secs(60), is_public);
            let now = Instant::now();
            deadline.at = now;
            deadline.note_size(bytes);
            assert_eq!(deadline.at() > now, is_extended, "{is_public} {bytes}");
        }
    }
}
