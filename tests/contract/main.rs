//! What others rely on: the layers of the code, the API description, the formats of releases, and
//! that no input makes a node panic.

#[path = "../support/mod.rs"]
mod support;

mod corpus;
mod layers;
mod openapi;
mod peer_messages;
mod releases;
