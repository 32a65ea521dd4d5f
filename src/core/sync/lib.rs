//! Sync: how all nodes get the same data.
//!
//! The [`engine`] is a pure state machine: events in, commands out. The crate `grapevine-cluster`
//! runs it with real connections and the store. `docs/design/protocol.md` explains the design.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod engine;
mod fitness;
mod messages;
mod report;
mod shard_report;

pub use fitness::HubFitness;
pub use messages::{
    CompactDelta, CompactFrontier, CompactState, DeltaRequest, EncodingHints, EndpointId,
    LARGE_FRAME_BYTES, MAX_FRAME_BYTES, MAX_LARGE_FRAMES_BYTES, Message, PROTOCOL_VERSION, PageId,
    PeerInfo, ScopeDigest,
};
pub use report::{CompactCut, MAX_REPORTED, Report, ReportKind, StableCut};
pub use shard_report::{ShardReport, ShardStatus};
