//! Tests of the layers of the code, the API description and the formats of releases. They also
//! check that no input makes a node panic.

use grapevine_test_support as support;

mod architecture;
mod build;
mod calls;
mod corpus;
mod invariants;
mod layers;
mod merging;
mod old_versions;
mod openapi;
mod peer_messages;
mod releases;
mod source_text;
