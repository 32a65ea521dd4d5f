//! Typed requests between nodes. Sharding and features use them, and so does write concern, also
//! without a layout.
//!
//! The `router` has the connections, and knows the layout if there is one. `call` sends a request,
//! and `server` runs the requests of other nodes. `encoding` decodes the commands in them.

mod call;
mod counts;
mod encoding;
mod failure;
mod router;
mod server;
mod suspects;

pub use call::{Call, CallKind};
pub use failure::CallFailure;
pub(crate) use router::{Router, Routes};
pub use server::FeatureCalls;
pub(crate) use suspects::RECONNECT_WITHIN;
