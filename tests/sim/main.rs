//! The seeded simulation: the real engine and the real merge over stores in memory, with a network,
//! disks and clocks that fail.
//!
//! Everything follows from one number. A failed run prints how to repeat it:
//! `SEED=… cargo test --test sim`. `SEEDS=…` sets the number of seeds and `FROM=…` the first one.
//! `TRACE=1` prints every event, and `WATCH=collection/key` the history of one entity.
//!
//! The simulation checks the invariants of the design at every step. Each has a file under
//! `invariants`, with a test that the check finds a fault.
//!
//! `world` has the nodes and the network, `clients` write to them, and `reference` says what they
//! must show in the end. The tests are in `random` and `scenarios`.

mod bundles;
mod clients;
mod invariants;
mod model_check;
mod random;
mod reference;
mod scenarios;
mod scopes;
mod sharding;
mod world;
