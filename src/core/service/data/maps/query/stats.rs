//! The work of queries on this node, for the metrics.

use grapevine_telemetry::metrics::Exposition;
use prometheus_client::metrics::counter::Counter;

/// Clones share their counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryStats {
    pub(super) pages: Counter,
    pub(super) index_rows: Counter,
    pub(super) scanned_maps: Counter,
}

impl QueryStats {
    pub(crate) fn measure(&self, out: &mut Exposition) {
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
