//! The calls between the services of two nodes. Sharding and features use them, and so does write
//! concern, also without a layout. [`grapevine_cluster::calls`] carries them.
//!
//! The `router` has the connections, and knows the layout if there is one. `request` adds the clock
//! to a call and shortens its vectors. `call` sends it, and `server` registers the handlers.

mod call;
mod counts;
mod request;
mod router;
mod server;
mod suspects;

pub use call::Calls;
pub use request::ServiceCall;
pub(crate) use router::{Router, Routes};
pub(crate) use suspects::RECONNECT_WITHIN;
