//! Members and evictions.

pub(super) mod absence;
pub(super) mod bundles;
pub(super) mod evictions;
pub(super) mod quorum;
