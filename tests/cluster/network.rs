//! The links between nodes, and peers that misuse them.

mod exchange;
mod hostile_peer;
mod invalid_messages;
mod join;
mod leaf_keys;
mod links;
mod secret;
mod slow;
mod transport;
mod versions;
