//! Opens connections: the `dialer` calls peers, `accept` takes their calls, and both sides run the
//! `handshake`. An `applicant` has an invitation, and its connection carries only the join.

pub(crate) mod accept;
pub(crate) mod addresses;
pub(crate) mod applicant;
pub(crate) mod call_links;
pub(crate) mod credentials;
pub(crate) mod dialer;
pub(crate) mod handshake;
pub(crate) mod handshake_limit;
pub(crate) mod leaf_links;
pub(crate) mod refusals;
