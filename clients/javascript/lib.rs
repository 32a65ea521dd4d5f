//! The modules of the JavaScript client, for the node that serves them.
//!
//! They have their own crate, because a Cargo package can only contain the files of its folder.

use rust_embed::Embed;

/// The modules of the folder `src`.
#[derive(Embed)]
#[folder = "src/"]
#[include = "*.js"]
pub struct ClientFiles;
