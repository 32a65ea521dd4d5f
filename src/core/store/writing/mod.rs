//! The writer thread, and what waits for it.

pub(crate) mod batch;
pub(crate) mod handover;
pub(crate) mod publication;
pub(crate) mod queued_write;
pub(crate) mod writer;
mod writer_recovery;
pub(super) mod writer_thread;
