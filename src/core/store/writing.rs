//! The writer thread, and what waits for it.

pub(crate) mod batch;
mod disk_failure;
pub(crate) mod handover;
mod pacing;
pub(crate) mod publication;
pub(crate) mod queued_write;
pub(crate) mod writer;
pub(super) mod writer_thread;
