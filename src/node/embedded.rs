//! A node inside a program, without ports for clients.

use std::{ops::Deref, sync::Arc};

use grapevine_config::NodeConfig;
use grapevine_util::clock::SystemClock;

use super::{NodeCore, NodeError, addresses::PeerAddresses, features};

/// A full member of a cluster that only its own program uses, through [`NodeCore::handle`].
#[derive(Debug)]
pub struct EmbeddedNode(NodeCore);

impl EmbeddedNode {
    /// Opens the data directory, and joins the seeds in the background. It binds only the address
    /// `peer`, and does not use the settings for HTTP, Redis and TLS.
    pub async fn start(mut config: NodeConfig) -> Result<Self, NodeError> {
        config.validate()?;
        config.redis = None;
        features::select(&mut config)?;
        let addresses = PeerAddresses::bind(&config).await?;
        let core = NodeCore::start(&config, addresses, None, Arc::new(SystemClock));
        core.await.map(Self)
    }

    /// Stops the node: sync sends the committed writes, and the store closes its files.
    pub async fn shutdown(self) {
        self.0.shutdown().await;
    }
}

impl Deref for EmbeddedNode {
    type Target = NodeCore;

    fn deref(&self) -> &NodeCore {
        &self.0
    }
}
