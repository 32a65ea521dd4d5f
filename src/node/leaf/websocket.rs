//! Connections between a leaf and a hub over a WebSocket, for networks that allow only HTTPS.
//!
//! The leaf dials with `connector`, and the hub accepts at `route`. On both sides, `stream` turns
//! the WebSocket into two byte streams. They carry the same encrypted bytes as the peer port, so
//! a proxy that ends TLS can neither read nor change them.

mod connector;
mod route;
mod stream;

pub(crate) use connector::PeerConnector;
pub(crate) use route::routes;
