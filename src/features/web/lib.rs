//! The feature `web`: the node serves the web page, and the JavaScript client that the page uses.
//!
//! A release build contains the files. A debug build reads them from the disk each time, so a
//! change shows without a build.

pub mod http;
