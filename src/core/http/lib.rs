//! The HTTP API, version 1: one file per resource, on top of the service.
//!
//! `router` declares the routes of an [`axum::Router`], each with its [`Policy`]. `middleware` has
//! the layers around the handlers, and [`serve`] runs the router on a listener. Each handler carries
//! its own API description (see [`openapi::describe`]). Every error is an RFC 9457 [`problem`].
//!
//! A feature adds its paths by [`Routes`]. Its handlers use [`request`] and [`problem`].
//!
//! This crate must not know about peers, about how the store keeps data, or about how cells merge.

pub mod batch;
mod bundle;
mod cluster;
mod compression;
pub mod conflicts;
mod counters;
mod docs;
mod kv;
pub mod live;
mod maps;
mod metadata;
mod middleware;
mod offline;
pub mod openapi;
mod path_prefix;
mod policy;
pub mod problem;
mod recovery;
pub mod request;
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

pub use compression::{accepts_gzip, compressible};
pub use path_prefix::path_prefix;
pub use policy::{Credentials, Policy};
pub use routes::{FeatureRoutes, Routes};
pub use server::{body_file::spool, in_process::InProcessApi, serve};
pub use state::{HttpLimits, HttpState, MissingFeature, ParseWrite, WriteHooks};
