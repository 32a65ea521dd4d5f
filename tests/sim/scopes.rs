//! Leaves with a scope (invariant 44), here called shops.
//!
//! `chain` is the world, with the writes and the faults that happen in it. `model` says what the
//! nodes must show in the end. `random` runs random histories, and `rules` has one schedule for
//! each rule.

mod chain;
mod model;
mod random;
mod rules;
