//! Opens the store with the settings of the node.

use std::sync::Arc;

use grapevine_config::NodeConfig;
use grapevine_model::LeafId;
use grapevine_store::{HistoryLimits, Store, StoreOptions};
use grapevine_util::clock::WallClock;

use crate::{
    NodeError, features, membership::identity::prepare_new_store_id, workers::worker::blocking,
};

/// Opens the store. A copy of another store gets an id of its own.
pub(super) async fn open_store(
    config: &NodeConfig,
    clock: Arc<dyn WallClock>,
) -> Result<Store, NodeError> {
    let open = |renew_id| {
        let options = StoreOptions {
            renew_id,
            ..store_options(config)
        };
        let clock = Arc::clone(&clock);
        // Replaying the write-ahead log may take seconds.
        blocking(move || Store::open(options, clock))
    };
    let store = open(false).await?;
    if store.identity().is_scoped() && config.leaf.is_none() {
        store.close().await;
        return Err(NodeError::ScopedStore);
    }
    let renews = prepare_new_store_id(config, &store).await;
    if matches!(renews, Ok(false)) {
        return Ok(store);
    }
    store.close().await;
    drop(store);
    renews?;
    tracing::info!("the data directory may be a copy, so this node takes a new store id");
    Ok(open(true).await?)
}

pub(super) fn store_options(config: &NodeConfig) -> StoreOptions {
    StoreOptions {
        leaf: config.leaf.as_ref().map(|leaf| LeafId::new(&leaf.name)),
        is_scoped: config.leaf.as_ref().is_some_and(|leaf| leaf.is_scoped),
        history: HistoryLimits {
            versions: config.contact_history_versions,
            age_ms: config.contact_history_age_s.saturating_mul(1_000),
        },
        ..StoreOptions::new(config.data.clone(), features::store_hooks(config.features))
            .with_cache(config.cache_mib * 1024 * 1024)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn the_settings_of_the_storage_reach_the_store() {
        let free = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = NodeConfig::new("ann", "data".into(), free, free);
        config.cache_mib = 8;
        config.contact_history_versions = 3;
        config.contact_history_age_s = 60;
        let options = store_options(&config);
        assert_eq!(options.cache_bytes, 8 * 1024 * 1024);
        assert_eq!(options.batch_bytes, 2 * 1024 * 1024);
        let history = HistoryLimits {
            versions: 3,
            age_ms: 60_000,
        };
        assert_eq!(options.history, history);
    }
}
