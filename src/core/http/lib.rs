//! The HTTP API, version 1, on top of the service. The handlers are in `data`, `live`, `cluster`
//! and `admin`.
//!
//! `router` declares the routes of an [`axum::Router`], each with its [`Policy`]. `middleware` has
//! the layers around the handlers, and [`serve`] runs the router on a listener. Each handler
//! carries its own API description (see [`openapi::describe`]). Every error is an RFC 9457
//! [`problem`].
//!
//! A feature adds its paths by [`Routes`]. Its handlers use [`request`] and [`problem`].
//!
//! This crate must not know about peers, about how the store keeps data, or about how cells merge.

mod admin;
mod cluster;
mod data;
mod key_paths;
pub mod live;
mod middleware;
pub mod openapi;
mod policy;
pub mod problem;
pub mod request;
mod router;
mod routes;
mod server;
mod state;
mod suggestions;

pub use data::conflicts;
pub use middleware::compression::{AcceptEncoding, compressible};
pub use openapi::manual::{ManualFiles, set_manual};
pub use policy::{Credentials, Policy};
pub use request::{encrypted::Encrypted, path_prefix::path_prefix};
pub use routes::{FeatureRoutes, Routes};
pub use server::{body_file::spool, in_process::InProcessApi, serve};
pub use state::{HttpLimits, HttpState, MissingFeature, ParseWrite, WriteHooks};
