//! The state of the parts of the engine.
//!
//! Each file has the data of one part, and the methods that need nothing else. What the part does
//! in a step involves other parts too. That is in the file of the same name one level up.

pub(crate) mod evictions;
pub(crate) mod gc;
pub(crate) mod history;
pub(crate) mod leaves;
pub(crate) mod pauses;
pub(crate) mod progress;
pub(crate) mod pulls;
pub(crate) mod rejoin;
pub(crate) mod relay;
pub(crate) mod repair;
pub(crate) mod reports;
pub(crate) mod shards;
pub(crate) mod tickets;
