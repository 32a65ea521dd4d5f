//! Reads the file of cluster secrets again when it changes, so that secrets can be changed without
//! a restart.

use std::{mem, sync::Arc, time::Duration};

use grapevine_secret::SecretFile;
use grapevine_store::run_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::context::NodeContext;

/// How often the file is read. It is small, and some file systems do not report changes.
const READ_PERIOD: Duration = Duration::from_secs(1);

const NEW_HUB_KEY: &str = "the new cluster secret does not keep the keys of the leaves: without \
    the old secret, every leaf needs a new invitation; if no hub was stolen, use a secret from \
    `grapevine secret new --after OLD_FILE` instead";

/// Returns a warning while the secret is replaced by one that will disconnect all leaves.
pub(crate) fn hub_key_warning(node: &NodeContext) -> Option<String> {
    (node.keyring.hub_keys().len() > 1 && has_leaves(node)).then(|| NEW_HUB_KEY.to_owned())
}

fn has_leaves(node: &NodeContext) -> bool {
    node.known()
        .member_list
        .values()
        .any(|member| member.is_leaf)
}

/// Logs the secrets at the start, and updates the keyring from the file until the node stops.
pub(crate) fn watch(node: &Arc<NodeContext>) {
    node.config.cluster_secrets.log_fingerprints();
    if let Some(file) = &node.secret_file {
        node.spawn(reload(Arc::clone(node), Arc::clone(file)));
    }
}

/// Reads the file again and again, and logs each error once.
async fn reload(node: Arc<NodeContext>, file: Arc<SecretFile>) {
    let mut last_error = None;
    let mut hub_keys = node.keyring.hub_keys();
    let mut ticks = interval(READ_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let file = Arc::clone(&file);
        let Ok(result) = run_blocking(move || file.reload()).await else {
            continue;
        };
        let error = result.err().map(|error| error.to_string());
        if error != last_error
            && let Some(error) = &error
        {
            tracing::error!("{error}; the previous secrets stay in use");
        }
        last_error = error;
        let previous = mem::replace(&mut hub_keys, node.keyring.hub_keys());
        if hub_keys.iter().any(|key| !previous.contains(key)) && has_leaves(&node) {
            tracing::warn!("{NEW_HUB_KEY}");
        }
    }
}
