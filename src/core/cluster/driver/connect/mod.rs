//! Opens connections: the `dialer` calls peers, `accept` takes their calls, and both sides run the
//! `handshake`.

pub(crate) mod accept;
pub(crate) mod call_links;
pub(crate) mod dialer;
pub(crate) mod handshake;
pub(crate) mod handshake_limit;
pub(crate) mod refusals;
