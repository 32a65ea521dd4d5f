//! Grapevine: an offline-first database, built on gossip and CRDTs, that accepts writes while the
//! network is down. With this crate, your program is a [`Node`] itself.
//!
//! This crate is not published yet, and `grapevine` on crates.io is another project. Depend on a
//! clone: `grapevine-db = { path = "../grapevine", default-features = false }`.
//!
//! ```
//! use grapevine::{Node, Record};
//!
//! #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
//! struct Tool { shelf: String, stock: i64 }
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let office = Node::temporary().await?;
//! let mut changes = office.table::<Tool>("tools").watch(None).await?;
//!
//! let kiosk = Node::builder("kiosk").temporary().seed(office.peer_addr()).start().await?;
//! let saw = Tool { shelf: "A1".into(), stock: 10 };
//! kiosk.table("tools").put("saw", &saw).await?;
//!
//! let change = changes.next().await.ok_or("the office has stopped")??;
//! assert_eq!(change.record, Some(Record::Whole(saw)));
//! # Ok(()) }
//! ```
//!
//! A node has all methods of the [`Client`] of the crate `grapevine-client`, with the same types
//! and errors. So the same code works with a cluster over HTTP. `docs/interfaces/embedding.md` is the
//! guide.
//!
//! | feature | what it adds |
//! |---|---|
//! | `contacts` (default) | the address book |
//! | `lease` (default) | leases |
//! | `carddav`, `web` (default) | the address book for phones, and the web page |
//! | `cli`, `redis` (default) | the program `grapevine`, and its Redis protocol |
//! | `otlp` | traces |
//!
//! With `default-features = false`, the build has no clap, ICU, phonenumber or openraft. Such a
//! node still stores and passes on all data of its cluster.

#![warn(clippy::missing_errors_doc)]

mod builder;
mod embedded;

pub use builder::{NodeBuilder, new_secret};
pub use embedded::{Node, SetupError};
pub use grapevine_client::*;
pub use grapevine_http::Encrypted;

#[cfg(doctest)]
#[doc = include_str!("../clients/rust/client/example.md")]
struct ClientExample;
