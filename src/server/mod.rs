//! What the servers of all protocols share: they accept connections, speak TLS, limit connections and memory,
//! disconnect clients that read too slowly, and shut down without losing an answer.
//!
//! This module must not know what a request is.

mod accepting;
mod connections;
mod read_deadline;
mod request_memory;
mod response_memory;
mod socket;
mod tls;

pub use accepting::DrainTimes;
pub(crate) use accepting::{Accepted, Opened, Server, max_connections};
pub(crate) use connections::Place;
#[cfg(test)]
pub(crate) use read_deadline::ReadDeadline;
pub(crate) use request_memory::{OutOfRequestMemory, RequestMemory, Reservation, Waiting};
pub(crate) use response_memory::{Answers, OutOfResponseMemory, PendingResponse};
pub use tls::{Tls, TlsError};
