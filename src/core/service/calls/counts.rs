//! The counts of calls between coordinators and replicas, for the metrics.

use grapevine_telemetry::metrics::Exposition;
use prometheus_client::metrics::counter::Counter;

/// The counts of calls on one node.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    pub(crate) sent: Counter,
    pub(crate) failed: Counter,
    pub(crate) read_rounds: Counter,
    pub(crate) forwarded_writes: Counter,
}

impl CallCounts {
    pub(crate) fn measure(&self, out: &mut Exposition) {
        let help = "Calls to other nodes, apart from those for leases";
        out.count("grapevine_calls", help, self.sent.get());
        let help = "Those calls that got no response";
        out.count("grapevine_calls_failed", help, self.failed.get());
        let help = "Rounds of calls that fetched rows from replicas";
        out.count("grapevine_read_rounds", help, self.read_rounds.get());
        let help = "Writes that this node got as a replica";
        out.count(
            "grapevine_forwarded_writes",
            help,
            self.forwarded_writes.get(),
        );
    }
}
