//! Compares the commands with a reference model of the merge rules.

mod cluster;
mod histories;
mod node;
mod records;
mod reference;
