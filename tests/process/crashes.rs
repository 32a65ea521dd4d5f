//! Nodes and connections that end in the middle of their work.

mod cancellation;
mod drain;
mod kill;
mod positions;
mod restart;
mod torn;
mod write_concern;
