//! Grapevine: a gossip-based, eventually consistent CRDT store that accepts writes while the
//! network is down.
//!
//! A program can be a node itself. This one joins a cluster through a seed, writes a contact and a
//! counter, and watches the changes of all nodes. It opens no HTTP port.
//!
//! ```no_run
//! use grapevine::{EmbeddedNode, NodeConfig, api::ContactBody};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let (name, data, peer) = ("kiosk".into(), "kiosk-data".into(), "127.0.0.1:0".parse()?);
//! let seeds = vec!["127.0.0.1:7901".into()];
//! let config = NodeConfig { name, data, peer, seeds, ..NodeConfig::default() };
//! let node = EmbeddedNode::start(config).await?;
//! let (store, mut changes) = (node.handle(), node.handle().watch().await?);
//! store.put_contact("ada", ContactBody { name: Some("Ada".into()), ..Default::default() }).await?;
//! store.increment("visits", 1).await?;
//! while let Some(change) = changes.next().await? {
//!     println!("{} {} has changed", change.collection, change.key);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! If the cluster has a secret, put it into [`NodeConfig::cluster_secrets`] with [`Secrets::read`].
//! If the data is larger than the memory, make the runtime with [`runtime_builder`].
//! To use a cluster over HTTP without being a node, take the crate `grapevine-client`.
//!
//! | feature | what it adds |
//! |---|---|
//! | `cli` (default) | the program `grapevine`, and `servers` |
//! | `servers` | `Node`, which serves HTTP |
//! | `contacts` (default) | the address book |
//! | `carddav` (default) | the address book for phones, and `servers` |
//! | `redis` (default) | the Redis protocol, and `servers` |
//! | `lease` (default) | leases |
//! | `web` (default) | the web page, and `servers` |
//! | `otlp` | traces |
//!
//! With `default-features = false`, the build has no axum, clap, ICU, phonenumber or openraft. Such
//! a node still stores and passes on all data of its cluster. [`NodeConfig::features`] turns
//! features off at run time.

pub use grapevine_api as api;
pub use grapevine_api::WriteConcern;
pub use grapevine_config::{ConfigError, LinkKind, NodeConfig};
pub use grapevine_model::{FeatureName, FeatureSet};
#[cfg(feature = "servers")]
pub use grapevine_node::Node;
pub use grapevine_node::{EmbeddedNode, Handle, NodeCore, NodeError, Watcher, runtime_builder};
pub use grapevine_secret::Secrets;
pub use grapevine_service::ServiceError;
