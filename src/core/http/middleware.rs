//! The layers around the handlers, from the outermost to the innermost:
//!
//! 1. [`observe`] gives the request its id, measures it, and adds the common headers of a response.
//!    It also implements CORS.
//! 2. [`enforce_policy`] admits the client, limits time and memory, and waits for the write concern.
//!    Each route has its own instance of this layer.

mod authorization;
pub(crate) mod compression;
mod enforce;
mod limits;
pub(crate) mod observe;
mod write_concern;
pub(crate) mod write_headers;

pub(crate) use authorization::Admission;
pub(crate) use enforce::{RouteGuard, enforce_policy};
pub(crate) use observe::observe;
