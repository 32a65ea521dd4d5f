//! Keeps the access tokens of a standalone node out of a cluster that it joins (invariant 31).
//!
//! Any local user can create the first token of a freshly installed node. So a node that has made
//! tokens alone starts with seeds only as the first hub of its cluster.
//!
//! Revoking the tokens would not be safe, because that replicates too. It would revoke a first
//! token that the cluster shares, and lock all clients out of a cluster without tokens.

use std::net::{SocketAddr, UdpSocket};

use grapevine_config::NodeConfig;
use grapevine_service::access::Grants;
use grapevine_store::Store;
use tokio::net::lookup_host;

use super::first_token;
use crate::NodeError;

/// Fails if this start would bring the tokens of a standalone node into another cluster.
pub(crate) async fn check_tokens(config: &NodeConfig, store: &Store) -> Result<(), NodeError> {
    if !config.looks_for_cluster() {
        return Ok(());
    }
    let grants = Grants::new(store.clone());
    if !store.snapshot().state().is_standalone() || !grants.has_tokens()? {
        return Ok(());
    }
    // The operator has chosen the first token, and all later ones needed it.
    if first_token::is_stored(config, &grants) {
        return Ok(());
    }
    let is_first_seed = match config.seeds.first() {
        Some(seed) if !config.discover => is_own_address(config, seed).await,
        Some(_) | None => false,
    };
    let is_first_hub = !config.is_leaf() && (config.new_cluster || is_first_seed);
    if !is_first_hub {
        return Err(NodeError::StandaloneTokens);
    }
    tracing::warn!(
        "this node is the first hub, so the access tokens that it made alone are valid in its \
         whole cluster; check them with `grapevine token list`"
    );
    Ok(())
}

/// Returns true if `seed` leads only to this node.
async fn is_own_address(config: &NodeConfig, seed: &str) -> bool {
    if config.advertise_peer.as_deref() == Some(seed) {
        return true;
    }
    let ours = config.peer;
    // Only an address of this machine can be bound.
    let is_local = |addr: SocketAddr| UdpSocket::bind((addr.ip(), 0)).is_ok();
    let is_ours = |addr: SocketAddr| {
        addr == ours || (ours.ip().is_unspecified() && addr.port() == ours.port() && is_local(addr))
    };
    let resolved = lookup_host(seed).await;
    resolved.is_ok_and(|mut addrs| addrs.all(is_ours))
}
