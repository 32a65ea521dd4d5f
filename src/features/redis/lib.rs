//! The Redis protocol, RESP2 and RESP3, on top of the service: strings, hashes, sets and
//! channels.
//!
//! `decoder` reads commands, `table` lists them, and `reply` writes the replies. `dispatch` puts
//! the commands that have arrived together on a `connection` into a `pipeline`, which shares one
//! read or one durable commit. `docs/reference/redis-commands.md` lists the commands, and says how
//! they merge.
//!
//! [`keyspace`] says what a command does with the stored data. The other modules only translate.

#![allow(
    clippy::unnecessary_wraps,
    reason = "all commands of the table have the same signature"
)]

mod channels;
mod client;
mod connection;
mod cursors;
mod decoder;
mod dispatch;
mod expiry;
mod field_name;
mod glob;
mod hashes;
mod keys;
pub mod keyspace;
mod meter;
mod multi;
mod pipeline;
mod reply;
mod scan;
mod server;
mod server_info;
mod service;
mod sets;
mod subscribers;
mod subscriptions;
mod table;
mod time_unit;
mod transaction;
mod wait;

pub use decoder::{CommandLimits, Decoder, ProtocolError};
pub use keyspace::FEATURE;
pub use meter::Meter;
pub use server::{open, serve};
pub use service::RedisService;
