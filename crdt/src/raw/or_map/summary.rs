//! What a large entity remembers about itself as a map.

use std::collections::BTreeMap;

use super::Generation;

/// The results that need a view of the whole map.
#[derive(Clone, Debug)]
pub(crate) struct MapSummary {
    pub(super) latest: Option<Generation>,
    pub(super) clean_up_times: BTreeMap<u64, usize>,
}
