//! The command line: one file a command.
//!
//! Exit codes: 0 success, or stopped by Ctrl-C or SIGTERM; 1 failed to start, failed while running,
//! or a node answered with an error; 2 wrong command line or setting, and nothing was opened; 3 no
//! node could be reached; 4 the result of a write is unknown.
//!
//! Results go to standard output, everything else goes to standard error. An error is one line with
//! its causes. This crate does not know how a node works: it starts and stops nodes, and talks to
//! running nodes through the client.

#![cfg_attr(
    not(feature = "contacts"),
    allow(dead_code, reason = "only the commands for contacts use some helpers")
)]

mod access;
mod arguments;
mod backup;
mod cluster;
mod command;
#[cfg(feature = "contacts")]
mod contacts;
mod data;
mod dev;
mod help;
mod init;
mod lease;
mod local_node;
mod lock;
mod nodes;
mod serve;
mod store;
mod stress;
mod table_file;
mod terminal;

pub use command::{command, run};
