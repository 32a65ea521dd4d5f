//! `grapevine dev`: a small cluster in one process, with a playground to try things out.
//!
//! `command` starts the nodes of `cluster`, and prints the `welcome`. The page and the terminal
//! then change the cluster through `control`.

mod cluster;
mod command;
mod control;
mod options;
mod welcome;

pub(super) use command::Dev;
