//! The counts of calls between coordinators and replicas, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use grapevine_telemetry::metrics::Exposition;

/// A count since the start of the node.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }
}

/// The counts of calls on one node.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    pub(crate) sent: Count,
    pub(crate) failed: Count,
    pub(crate) read_rounds: Count,
    pub(crate) forwarded_writes: Count,
}

impl CallCounts {
    pub(crate) fn measure(&self, out: &mut Exposition) {
        for (name, help, count) in [
            (
                "grapevine_calls",
                "Calls to other nodes, apart from those for leases",
                &self.sent,
            ),
            (
                "grapevine_calls_failed",
                "Those calls that got no response",
                &self.failed,
            ),
            (
                "grapevine_read_rounds",
                "Rounds of calls that fetched rows from replicas",
                &self.read_rounds,
            ),
            (
                "grapevine_forwarded_writes",
                "Writes that this node got as a replica",
                &self.forwarded_writes,
            ),
        ] {
            out.count(name, help, count.0.load(Ordering::Relaxed));
        }
    }
}
