//! Traces: spans of requests, of writes, and of writes received from peers. They are sent to a
//! collector with OTLP.
//!
//! They are compiled only with the feature `otlp`. Without it, everything here is empty and costs
//! nothing.
//!
//! A write can be followed from node to node, although no message between nodes carries trace data.
//! The partition and the dot name a write for ever, and the ids of its trace and of its commit span
//! are derived from them alone (`write_name`). The node that wrote sends a span `commit` with these
//! ids, linked with the span of the request in both directions. Each node that receives the write
//! sends a span `apply` below it.
//!
//! Invariants: no code waits for the collector, because spans wait in a bounded queue, and further
//! ones are dropped. No span contains a key, a value or a token.

#[cfg(feature = "otlp")]
mod collector;
#[cfg(feature = "otlp")]
mod export_client;
#[cfg(not(feature = "otlp"))]
mod off;
#[cfg(feature = "otlp")]
mod spans;
#[cfg(feature = "otlp")]
mod write_name;

#[cfg(feature = "otlp")]
pub use collector::{Traces, TracesError};
#[cfg(not(feature = "otlp"))]
pub use off::{ApplySpans, RequestSpan, Traces, TracesError, WriteSpans};
#[cfg(feature = "otlp")]
pub use spans::{ApplySpans, RequestSpan, WriteSpans};
