//! Background work that deletes what is no longer needed, or builds indexes. `worker` has the code
//! that all of it shares. All ages go by the confirmed clock of the store (invariant 41).

pub(crate) mod checkpoints;
pub(crate) mod deletion_space;
pub(crate) mod duplicates;
pub(crate) mod expiry;
pub(crate) mod hold;
pub(crate) mod idempotency;
pub(crate) mod indexes;
pub(crate) mod retention;
pub(crate) mod worker;
