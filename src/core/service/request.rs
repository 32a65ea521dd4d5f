//! The context of a request: its caller, its session, its preconditions and its limits.

pub(crate) mod caller;
pub(crate) mod limits;
pub(crate) mod preconditions;
pub(crate) mod session;
pub(crate) mod tag;
