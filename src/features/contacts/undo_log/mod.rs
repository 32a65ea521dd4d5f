//! The undo logs of imports: they say which contacts an import has changed, with hashes of their
//! values. The values themselves are in the history and in the trash.

mod file;
mod folder;
mod writer;

pub(crate) use file::{Changes, Record, read_changes};
pub(crate) use folder::{UndoLogs, with_logs};
pub(crate) use writer::LogWriter;
