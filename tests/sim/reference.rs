//! The reference model: what the nodes must show, computed without the code under test.

mod conflicts;
pub(crate) mod counts;
pub(crate) mod history;
pub(crate) mod oracle;
pub(crate) mod partition_contents;
pub(crate) mod writer_context;
