//! The Redis protocol, RESP2 and RESP3, on top of the service: strings, hashes, sets and
//! channels.
//!
//! `protocol` reads commands and writes replies. A `connection` runs the commands that have arrived
//! together in one read or one durable commit. `commands` and `pubsub` have their code, and
//! `docs/interfaces/redis.md` lists them.
//!
//! [`keyspace`] says what a command does with the stored data. The other modules only translate.

#![allow(
    clippy::unnecessary_wraps,
    reason = "all commands of the table have the same signature"
)]

mod commands;
mod connection;
mod glob;
pub mod keyspace;
mod meter;
mod protocol;
mod pubsub;
mod server;
mod service;

pub use keyspace::FEATURE;
pub use meter::Meter;
pub use protocol::decoder::{CommandLimits, Decoder, ProtocolError};
pub use server::{open, serve};
pub use service::RedisService;
