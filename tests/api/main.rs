//! The HTTP API of a node, over a real connection: every status, every limit, every kind of bad
//! input, and who may do what.

#[path = "../support/mod.rs"]
mod support;

mod access;
mod carddav;
mod client;
mod cluster;
mod contacts;
mod data;
mod http;
mod live;
mod recovery;
mod redis;
mod sessions;
