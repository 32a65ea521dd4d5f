//! Adds the first admin token from the file that the setting `first_token_file` names.
//!
//! Invariant: a node with seeds adds the token only if it has caught up with all of them, or with
//! some peer after a wait. Before that, it cannot know whether its cluster has revoked the token.

use std::{
    fs::File,
    io::{self, Read as _},
    net::SocketAddr,
    path::Path,
    sync::Arc,
    time::Duration,
};

use grapevine_config::NodeConfig;
use grapevine_model::Bearer;
use grapevine_secret::warn_if_shared;
use grapevine_service::access::{GrantError, Grants};
use grapevine_store::Store;
use grapevine_util::clock::WallClock;
use tokio::{net::lookup_host, time::timeout};

use super::NodeError;

/// Maximum number of bytes that are read from the file.
const MAX_FILE_BYTES: u64 = 4_096;
/// The time limit for resolving the name of a seed.
const RESOLVED_WITHIN: Duration = Duration::from_secs(2);

/// The token from the file.
pub(super) struct FirstToken {
    bearer: Bearer,
    grants: Grants,
    clock: Arc<dyn WallClock>,
    seeds: Vec<String>,
}

impl FirstToken {
    /// Reads the file, if the settings name one. A node without seeds adds the token at once.
    pub(super) async fn open(
        config: &NodeConfig,
        store: &Store,
        clock: &Arc<dyn WallClock>,
    ) -> Result<Option<Self>, NodeError> {
        let Some(path) = &config.first_token_file else {
            return Ok(None);
        };
        let failed = |reason| NodeError::FirstToken {
            path: path.clone(),
            reason,
        };
        if config.cluster_secrets.accept_anybody() {
            return Err(failed(GrantError::PeersUnguarded.to_string()));
        }
        warn_if_shared(path);
        let token = Self {
            bearer: read(path).map_err(|error| failed(error.to_string()))?,
            grants: Grants::new(store.clone()),
            clock: Arc::clone(clock),
            seeds: config.seeds.clone(),
        };
        if token.seeds.is_empty() {
            let added = token.add().await;
            added.map_err(|error| failed(error.to_string()))?;
        }
        Ok(Some(token))
    }

    /// Adds the token if that is safe. Returns a reason while the node has no token. `current` has
    /// the addresses of this node and of the peers that it has caught up with.
    pub(super) async fn try_add(&self, current: &[String], has_waited: bool) -> Option<String> {
        if matches!(self.grants.has_tokens(), Ok(true)) {
            return None;
        }
        let has_peer = current.len() > 1;
        // At first, the name of a seed may have only the address of this node.
        let is_safe = (has_peer && has_waited)
            || ((has_peer || has_waited) && self.covers_seeds(current).await);
        if !is_safe {
            return Some("the first token is added when the seeds have responded".to_owned());
        }
        let error = self.add().await.err()?;
        Some(format!("cannot add the first token: {error}"))
    }

    async fn add(&self) -> Result<(), GrantError> {
        let now_ms = self.clock.unix_ms();
        match self.grants.add_first(self.bearer.clone(), now_ms).await {
            Ok(grant) => tracing::info!(id = %grant.id(), "added the first token from its file"),
            Err(GrantError::NotFirst) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns true if every address of every seed is one of `addresses`.
    async fn covers_seeds(&self, addresses: &[String]) -> bool {
        let mut known = Vec::new();
        for address in addresses {
            known.extend(resolve(address).await);
        }
        for seed in &self.seeds {
            let found = resolve(seed).await;
            if found.is_empty() || found.iter().any(|address| !known.contains(address)) {
                return false;
            }
        }
        true
    }
}

/// Returns no addresses if the name cannot be resolved in time.
async fn resolve(name: &str) -> Vec<SocketAddr> {
    let found = timeout(RESOLVED_WITHIN, lookup_host(name)).await;
    found.into_iter().flatten().flatten().collect()
}

fn read(path: &Path) -> io::Result<Bearer> {
    let mut text = String::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES);
    file.read_to_string(&mut text)?;
    Bearer::parse(text.trim()).ok_or_else(|| {
        io::Error::other("it contains no token; make one with `grapevine token generate`")
    })
}
