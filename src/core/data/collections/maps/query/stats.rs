//! The work of queries on this node, for the metrics.

use std::fmt::Debug;

use grapevine_telemetry::metrics::Exposition;
use prometheus_client::metrics::counter::Counter;

/// Clones share their counters.
#[derive(Clone, Debug, Default)]
pub struct QueryStats {
    pub(super) pages: Counter,
    pub(super) index_rows: Counter,
    pub(super) scanned_maps: Counter,
}

impl QueryStats {
    /// Adds the metrics of the queries so far.
    pub fn measure(&self, out: &mut Exposition) {
        let help = "Pages of maps with a filter, an order or a count that this node has searched";
        out.count("grapevine_query_pages", help, self.pages.get());
        let help = "Rows of indexes that queries have read";
        out.count("grapevine_query_index_rows", help, self.index_rows.get());
        let help = "Maps that queries have read without an index";
        out.count(
            "grapevine_query_scanned_maps",
            help,
            self.scanned_maps.get(),
        );
    }
}
