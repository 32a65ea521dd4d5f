//! The files of the web page and of the JavaScript client, for the node that serves them.
//!
//! A release build contains the files. A debug build reads them from the disk each time, so a
//! change shows without a build.

use rust_embed::Embed;

/// The files of the folder `page`.
#[derive(Embed)]
#[folder = "page/"]
#[exclude = "*.d.ts"]
pub struct PageFiles;

/// The modules of the folder `client`.
#[derive(Embed)]
#[folder = "client/"]
#[include = "*.js"]
pub struct ClientFiles;
