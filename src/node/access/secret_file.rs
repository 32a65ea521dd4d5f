//! Reads the file of cluster secrets again when it changes, so that secrets can be changed without
//! a restart.
//!
//! Invariants: a file that cannot be read or holds no secret changes nothing and is reported once;
//! a node that has secrets never ends up without any, and a running node never begins to accept
//! peers without a secret.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use grapevine_secret::{KeyringWriter, Secrets, warn_if_shared};
use grapevine_store::run_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::context::NodeContext;

/// How often the file is read. It has only a few lines, and some file systems do not report
/// changes.
const READ_PERIOD: Duration = Duration::from_secs(1);

/// Logs the secrets at the start, and updates `keys` from the file until the node stops.
pub(crate) fn watch(node: &NodeContext, keys: KeyringWriter) {
    let config = &node.config;
    log_fingerprints(&config.cluster_secrets, &config.cluster);
    let Some(path) = config.cluster_secret_file.clone() else {
        return;
    };
    warn_if_shared(&path);
    let secrets = config.cluster_secrets.clone();
    let cluster = config.cluster.clone();
    node.spawn(reload(path, secrets, cluster, keys));
}

/// Reads the file again and again. `current` has the secrets that were last read from it.
async fn reload(path: PathBuf, mut current: Secrets, cluster: String, keys: KeyringWriter) {
    let mut last_error: Option<String> = None;
    let mut ticks = interval(READ_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let file = path.clone();
        let allows_anybody = current.accept_anybody();
        let Ok(result) = run_blocking(move || read(&file, allows_anybody)).await else {
            continue;
        };
        match result {
            Ok(secrets) => {
                last_error = None;
                if secrets != current {
                    keys.replace(&secrets);
                    log_fingerprints(&secrets, &cluster);
                    warn_if_shared(&path);
                    current = secrets;
                }
            }
            Err(error) => {
                if last_error.as_ref() != Some(&error) {
                    tracing::error!("{error}; the previous secrets stay in use");
                    last_error = Some(error);
                }
            }
        }
    }
}

/// Only a start checks that a node may accept peers without a secret.
fn read(path: &Path, allows_anybody: bool) -> Result<Secrets, String> {
    let secrets = Secrets::read(path).map_err(|error| error.to_string())?;
    if secrets.accept_anybody() && !allows_anybody {
        let path = path.display();
        return Err(format!(
            "`none` in {path} lets anybody join, and needs a restart"
        ));
    }
    Ok(secrets)
}

/// Logs the fingerprints of the secrets.
fn log_fingerprints(secrets: &Secrets, cluster: &str) {
    let keys = secrets.keys(cluster);
    let Some((first, others)) = keys.split_first() else {
        return;
    };
    let also: Vec<String> = others
        .iter()
        .map(|keys| keys.fingerprint.to_string())
        .collect();
    tracing::info!(
        sends_with = %first.fingerprint,
        also_accepts = also.join(","),
        "peers need one of these cluster secrets"
    );
    if secrets.accept_anybody() {
        tracing::warn!("the cluster secrets include `none`, so peers without a secret can join");
    }
}
