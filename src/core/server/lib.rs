//! Shared code of all protocol servers: they accept connections, speak TLS, limit connections
//! and memory, disconnect clients that read too slowly, and shut down without losing a response.
//!
//! This crate must not know what a request is.

mod accept;
mod arrival_deadline;
mod connections;
mod read_deadline;
mod request_memory;
mod response_memory;
mod socket;
mod tls;
mod validity;

pub use accept::DrainTimes;
pub use accept::{IncomingConnection, NegotiatedStream, Server, max_connections};
pub use arrival_deadline::ArrivalDeadline;
pub use connections::ConnectionPermit;
pub use read_deadline::ReadDeadline;
pub use request_memory::{AcquireFuture, OutOfRequestMemory, RequestMemory, Reservation};
pub use response_memory::{OutOfResponseMemory, PendingResponse, ResponseMemory};
pub use tls::{Tls, TlsError};
