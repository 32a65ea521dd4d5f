//! Adds the first admin token from the file that the setting `first_token_file` names.
//!
//! Invariant: a node adds the token only if it has met its cluster. Before that, it cannot know
//! whether its cluster has revoked the token.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
    sync::Arc,
};

use grapevine_config::NodeConfig;
use grapevine_model::Bearer;
use grapevine_secret::warn_if_shared;
use grapevine_service::access::{GrantError, Grants, first_grant};
use grapevine_store::Store;
use grapevine_util::clock::WallClock;

use crate::NodeError;

/// Maximum number of bytes that are read from the file.
const MAX_FILE_BYTES: u64 = 4_096;

/// The token from the file.
pub(crate) struct FirstAccessToken {
    bearer: Bearer,
    grants: Grants,
    clock: Arc<dyn WallClock>,
}

impl FirstAccessToken {
    /// Reads the file, if the settings name one. A node without seeds adds the token at once.
    pub(crate) async fn open(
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
        if config.leaf.is_some() {
            let reason = "a leaf gets its tokens from the hubs; delete the file and the setting";
            return Err(failed(reason.to_owned()));
        }
        if config.cluster_secrets.accept_anybody() {
            return Err(failed(GrantError::PeersUnguarded.to_string()));
        }
        warn_if_shared(path);
        let token = Self {
            bearer: read(path).map_err(|error| failed(error.to_string()))?,
            grants: Grants::new(store.clone()),
            clock: Arc::clone(clock),
        };
        if !matches!(token.grants.has_tokens(), Ok(true)) {
            first_grant(&token.bearer, 0).map_err(|error| failed(error.to_string()))?;
        }
        if config.seeds.is_empty() && store.snapshot().state().has_met_cluster() {
            let added = token.add().await;
            added.map_err(|error| failed(error.to_string()))?;
        }
        Ok(Some(token))
    }

    /// Adds the token, unless the cluster ever had one.
    pub(crate) async fn add(&self) -> Result<(), GrantError> {
        if matches!(self.grants.has_tokens(), Ok(true)) {
            return Ok(());
        }
        let now_ms = self.clock.unix_ms();
        match self.grants.add_first(self.bearer.clone(), now_ms).await {
            Ok(grant) => tracing::info!(id = %grant.id(), "added the first token from its file"),
            Err(GrantError::NotFirst) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Returns true if `grants` has the token from the file.
pub(crate) fn is_stored(config: &NodeConfig, grants: &Grants) -> bool {
    let bearer = config
        .first_token_file
        .as_deref()
        .and_then(|path| read(path).ok());
    let grant = bearer.and_then(|bearer| first_grant(&bearer, 0).ok());
    grant.is_some_and(|grant| matches!(grants.find(grant.id()), Ok(Some(_))))
}

fn read(path: &Path) -> io::Result<Bearer> {
    let mut text = String::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES);
    file.read_to_string(&mut text)?;
    Bearer::parse(text.trim()).ok_or_else(|| {
        io::Error::other("it contains no token; make one with `grapevine token generate`")
    })
}
