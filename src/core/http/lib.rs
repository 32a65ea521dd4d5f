//! The HTTP API, version 1: one file per resource, on top of the service.
//!
//! `router` lists the handlers, and `route_table` finds the one for a request. `handler` reads its
//! arguments. [`serve`] runs the handlers on a listener. Each handler carries its own API
//! description (see `describe`); `openapi` and `docs` serve it. Every error is an RFC 9457 problem,
//! made in `problem`. The service checks conditions (`If-Match`, `If-None-Match`) together with the
//! write that they guard, in one atomic step. Reads use snapshots and never wait for writes.
//!
//! A feature adds its paths by [`FeatureRoutes`]. Its handlers use [`request`] and [`problem`].
//!
//! This crate must not know about peers, about how the store keeps data, or about how cells merge.

pub mod batch;
mod bundle;
mod cluster;
mod counters;
mod docs;
mod handler;
mod kv;
pub mod live;
mod maps;
mod metadata;
mod offline;
pub mod openapi;
mod operation;
mod path_prefix;
mod path_rules;
pub mod problem;
mod recovery;
pub mod request;
mod route_table;
mod router;
mod routes;
mod server;
mod sets;
mod state;
mod suggestions;
mod tallies;
mod tokens;
mod topic_settings;
mod topics;
mod unbind;
mod write_headers;

pub use handler::{Argument, Handler};
pub use operation::Operation;
#[doc(hidden)]
pub use pastey::paste;
pub use path_prefix::path_prefix;
pub use path_rules::{FindPathRules, PathRules};
pub use routes::FeatureRoutes;
pub use server::{body_file::spool, in_process::InProcessApi, serve};
pub use state::{HttpLimits, HttpState, MissingFeature, ParseWrite, WriteHooks};
