//! The writer thread, and what waits for it.

pub(in crate::store) mod batch;
pub(in crate::store) mod commit;
pub(in crate::store) mod publication;
pub(in crate::store) mod queued_write;
pub(in crate::store) mod writer;
pub(super) mod writer_thread;
