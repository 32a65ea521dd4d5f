//! The open links to peers. Each has a `session`, which sends `inbound` events to the event loop.

pub(crate) mod accounts;
pub(crate) mod inbound;
pub(crate) mod peers;
pub(crate) mod session;
pub(crate) mod tcp_fallback;
