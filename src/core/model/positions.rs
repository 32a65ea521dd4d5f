//! Texts that clients keep: positions, session tokens, and versions of entities; and the
//! checkpoints behind them.

pub(crate) mod checkpoint;
pub(crate) mod cut;
pub(crate) mod entity_version;
pub(crate) mod position;
