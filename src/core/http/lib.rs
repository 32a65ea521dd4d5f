//! The HTTP API, version 1: one file per resource, on top of the service.
//!
//! [`router`] is the whole API. [`serve`] runs it on a listener. Each handler carries its own API
//! description (see `describe`); `openapi` and `docs` serve it. Every error is an RFC 9457 problem,
//! made in `problem`. The service checks conditions (`If-Match`, `If-None-Match`) together with the
//! write that they guard, in one atomic step. Reads use snapshots and never wait for writes.
//!
//! This crate must not know about peers, about how the store keeps data, or about how cells merge.

mod batch;
mod bundle;
mod carddav;
mod cluster;
mod contacts;
mod counters;
mod dav;
mod kv;
mod leases;
mod live;
mod maps;
mod offline;
mod openapi;
mod page;
mod problem;
mod recovery;
mod request;
mod router;
mod server;
mod sets;
mod state;
mod tallies;
mod tokens;
mod topic_settings;
mod topics;

pub use router::router;
pub use server::serve;
pub use state::{HttpLimits, HttpState};
