//! The link between a leaf and its hub: the requests of the leaf, its unsent writes, and the
//! WebSocket by which it can reach the hub's HTTP port.

pub(crate) mod hub_requests;
pub(crate) mod hub_server;
pub(crate) mod unsent;
pub(crate) mod websocket;
