//! `grapevine stress`: writes as fast as the cluster accepts, and checks that no acknowledged write
//! is missing.
//!
//! Every connection writes to one node. It records which writes were acknowledged and which got no
//! answer. At the end, every node must show all acknowledged writes: the value of a counter is at
//! least the acknowledged increments, and at most those plus the unanswered ones; a key holds the
//! last acknowledged value, or one that got no answer. The command does not stop nodes. It writes
//! under its own names and removes them afterwards.

mod command;
mod kind;
mod ledger;
mod load;
mod report;
mod verify;

pub(super) use command::Stress;
