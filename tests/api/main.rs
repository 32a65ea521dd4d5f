//! The HTTP API of a node, over a real connection: every status, every limit, every kind of bad
//! input, and who may do what.

use grapevine_test_support as support;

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
