//! The feature `web`: the node serves the web page, and the JavaScript client that the page uses.
//! The program contains their files.

mod files;
pub mod http;
