//! The open links to peers. Each has a `session`, whose events reach the event loop in `inbound`.

pub(crate) mod accounts;
mod inbound;
pub(crate) mod peers;
pub(crate) mod session;
pub(crate) mod tcp_fallback;
