//! The seeded simulation: the real engine and the real merge over stores in memory, with a network,
//! disks and clocks that fail.
//!
//! Everything follows from one number. A failed run prints how to repeat it:
//! `SEED=… cargo test --test sim`. `SEEDS=…` sets the number of seeds and `FROM=…` the first one.
//! `TRACE=1` prints every event, and `WATCH=collection/key` the history of one entity.
//!
//! The simulation checks the invariants of the design at every step. Each has a file under
//! `invariants`, with a test that the check finds a fault.

mod barrier;
mod bundles;
mod client;
mod conflicts;
mod counts;
mod directed;
mod directed_absence;
mod directed_bundles;
mod directed_gc;
mod directed_offline_client;
mod directed_past;
mod directed_quorum;
mod directed_records;
mod directed_votes;
mod fault;
mod fleet;
mod history;
mod id_handover;
mod invariants;
mod leaves;
mod links;
mod member_list;
mod model_check;
mod nemesis;
mod network;
mod node;
mod offline_client;
mod oracle;
mod own_edits;
mod partition_contents;
mod positions;
mod random;
mod records;
mod rules;
mod settings;
mod sharding;
mod stage;
mod values;
mod watch;
mod world;
mod writer;
mod writer_context;
