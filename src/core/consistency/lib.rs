//! The two ways in which a client asks for consistency: session tokens and write concerns.
//!
//! Both clients and nodes use these types. They are a crate of their own so that the client does
//! not need the data model, and the store does not need the HTTP API.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod session;
mod write_concern;

pub use write_concern::{InvalidWriteConcern, WriteConcern};
