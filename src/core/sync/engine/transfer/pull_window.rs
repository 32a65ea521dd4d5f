//! The pull window: how many partitions are pulled from a peer at the same time.
//!
//! Too few leave the link idle for a round trip after each page. Too many fill a queue at the peer,
//! behind which an urgent page has to wait. So the window grows while pages come quickly, and
//! shrinks while they wait. Bulk data has a window of its own, because its pages are mostly full.

/// The window of a new connection.
const FIRST_PULLS: usize = 8;

/// With fewer pulls, the link would be idle after a lost packet.
const MIN_PULLS: usize = 3;

/// Maximum number of pages of bulk data on their way from one peer.
const MAX_BULK_PAGES: usize = 16;

/// A smaller page of bulk data is quick on a slow link too, so it does not widen the window.
const FULL_PAGE_BYTES: usize = 128 * 1024;

/// How much longer than the quickest response a page may take, in milliseconds.
const MAX_QUEUE_MS: u64 = 1_500;

#[derive(Debug)]
pub(crate) struct PullWindow {
    pulls: usize,
    bulk_pages: usize,
    /// The time of the quickest response, in milliseconds.
    round_trip_ms: Option<u64>,
}

impl Default for PullWindow {
    fn default() -> Self {
        Self {
            pulls: FIRST_PULLS,
            bulk_pages: 1,
            round_trip_ms: None,
        }
    }
}

impl PullWindow {
    pub(crate) const fn pulls(&self) -> usize {
        self.pulls
    }

    pub(crate) const fn bulk_pages(&self) -> usize {
        self.bulk_pages
    }

    /// Records how long a page of bulk data took.
    pub(crate) fn record_bulk_page(&mut self, took_ms: u64, bytes: usize) {
        self.bulk_pages = if took_ms > self.round_trip_ms() + MAX_QUEUE_MS {
            self.bulk_pages.div_ceil(2)
        } else {
            MAX_BULK_PAGES.min(self.bulk_pages + usize::from(bytes >= FULL_PAGE_BYTES))
        };
    }

    /// Returns the time of the quickest response in milliseconds; 0 before the first.
    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms.unwrap_or_default()
    }

    /// Records how long the peer took to respond to any request.
    pub(crate) fn record_response(&mut self, took_ms: u64) {
        self.round_trip_ms = Some(
            self.round_trip_ms
                .map_or(took_ms, |before_ms| before_ms.min(took_ms)),
        );
    }

    /// Records how long a page took. The window grows up to `max_pulls`.
    pub(crate) fn record_page(&mut self, took_ms: u64, max_pulls: usize) {
        self.record_response(took_ms);
        self.pulls = if took_ms > self.round_trip_ms() + MAX_QUEUE_MS {
            (self.pulls - 1).max(MIN_PULLS)
        } else {
            (self.pulls + 1).min(max_pulls.max(MIN_PULLS))
        };
    }
}
