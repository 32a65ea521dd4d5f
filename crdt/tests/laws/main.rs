//! The laws of the CRDTs as properties, checked on histories that real replicas could have had.
//!
//! `world` generates the histories. `truth` computes, from explicit sets of dots, what each replica
//! must show. Each other file has the laws of one thing.

mod clean_up;
mod clock;
mod context;
mod counter;
mod entity;
mod fence;
mod field;
mod garbage_collection;
mod map;
mod removal;
mod truth;
mod validation;
mod vector;
mod world;

use proptest::test_runner::Config;

/// Sets the number of histories for each property. A failure prints the smallest history that shows
/// it, which becomes a named test. So no seed file is kept.
fn cases(cases: u32) -> Config {
    Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    }
}
