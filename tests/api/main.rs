//! The HTTP API of a node, over a real connection: every status, every limit, every kind of bad
//! input, and who may do what.

#[path = "../support/mod.rs"]
mod support;

mod access;
mod batch;
mod burst;
mod carddav;
mod client;
mod closing;
mod cluster;
mod compression;
mod conflicts;
mod contacts;
mod cors;
mod counters;
mod default_clients;
mod expiry;
mod fencing;
mod filters;
mod grammar;
mod hostile_requests;
mod kv;
mod listeners;
mod lists;
mod live;
mod maps;
mod mounted;
mod old_edits;
mod problems;
mod records;
mod recovery;
mod redis;
mod retries;
mod sessions;
mod sets;
mod slow_clients;
mod tls;
mod topics;
mod write_headers;
