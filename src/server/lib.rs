//! What the servers of all protocols share: they accept connections, speak TLS, limit connections and memory,
//! disconnect clients that read too slowly, and shut down without losing an answer.
//!
//! This crate must not know what a request is.

mod accepting;
mod connections;
mod read_deadline;
mod request_memory;
mod response_memory;
mod socket;
mod tls;

pub use accepting::DrainTimes;
pub use accepting::{Accepted, Opened, Server, max_connections};
pub use connections::Place;
pub use read_deadline::ReadDeadline;
pub use request_memory::{OutOfRequestMemory, RequestMemory, Reservation, Waiting};
pub use response_memory::{Answers, OutOfResponseMemory, PendingResponse};
pub use tls::{Tls, TlsError};
