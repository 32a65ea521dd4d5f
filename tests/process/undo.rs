//! The ways back from a mistake, with real nodes and the command line.

mod copy;
mod how_to;
mod recover;
mod wipe;
