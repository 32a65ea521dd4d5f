//! Keeps counters exact, and their idempotency records within their time and space.
//!
//! `keyed_request` writes the [records](grapevine_model::IdempotencyRecord). In each
//! round, every node reads their indexes (`plan`). Then it corrects the counters whose requests
//! several replicas have counted, and deletes its old records (`keys`). A read that waits for a
//! value computes the correction itself (`corrected`). `aging` finds old records without a clock.

mod aging;
mod corrected;
pub(crate) mod keyed_request;
mod keys;
mod plan;

pub(crate) use corrected::with_corrections;
pub use keys::{IdempotencyKeys, StableVectors};
pub use plan::RecordPlan;
