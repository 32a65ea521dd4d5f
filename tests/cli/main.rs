//! The `grapevine` program: its settings, its commands, their output and their exit codes.

use grapevine_test_support as support;

mod certificates;
mod closed;
mod commands;
mod config;
mod conflicts;
mod contacts;
mod dev;
mod dump;
mod following;
mod guidance;
mod import_undo;
mod invitations;
mod join;
#[cfg(unix)]
mod man;
mod manual;
mod map_files;
mod reference;
mod serve;
#[cfg(unix)]
mod streams;
mod stress;
mod values;
