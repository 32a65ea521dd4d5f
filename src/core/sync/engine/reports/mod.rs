//! Reports: each node tells the others which writes and which links it has.

pub(super) mod barrier;
pub(super) mod known_vector;
pub(super) mod leaves;
pub(super) mod newest;
pub(super) mod progress;
pub(super) mod relay;
pub(super) mod reporter;
pub(super) mod snapshot;
pub(super) mod topology;
