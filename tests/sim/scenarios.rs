//! Directed schedules: dangerous situations that random runs may miss. `stage` has their shared
//! steps.

mod absence;
mod barrier;
mod bulk;
mod bundle_sites;
mod confirmed_time;
mod damage;
mod damaged_counters;
mod failover;
mod fleet;
mod gc;
mod idempotency_records;
mod leaf_keys;
mod leaves;
mod links;
mod long_voyages;
mod lost_past;
mod lost_writers;
mod offline_edits;
mod positions;
mod quorum;
pub(crate) mod rules;
mod stage;
pub(crate) mod transfers;
mod votes;
