//! Session tokens. A client joins them when responses arrive out of order.

mod moment;
mod packed_writes;
mod partition;
mod token;
pub mod token_text;

pub use moment::{Moment, six_bytes};
pub use partition::{PARTITIONS, PartitionId};
pub use token::{MAX_SESSION_TOKEN_BYTES, SessionToken};
