//! Reads the file of cluster secrets again when it changes, so that secrets can be changed without
//! a restart.
//!
//! Invariants: a file that cannot be read or holds no secret changes nothing and is reported once;
//! a node that has secrets never ends up without any, and a running node never begins to accept
//! peers without a secret.

use std::{fmt::Display, path::PathBuf, time::Duration};

use grapevine_secret::{KeyringWriter, Secrets, warn_if_shared};
use grapevine_store::run_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::context::NodeContext;

/// How often the file is read. It has only a few lines, and some file systems do not report
/// changes.
const READ_PERIOD: Duration = Duration::from_secs(1);

/// The file, and the secrets that were last read from it.
pub(super) struct SecretFile {
    path: PathBuf,
    secrets: Secrets,
    cluster: String,
    keys: KeyringWriter,
    /// The error of the last read.
    last_error: Option<String>,
}

impl SecretFile {
    /// Logs the secrets at the start, and updates `keys` from the file until the node stops.
    pub(super) fn watch(node: &NodeContext, keys: KeyringWriter) {
        let config = &node.config;
        log_fingerprints(&config.cluster_secrets, &config.cluster);
        let Some(path) = config.cluster_secret_file.clone() else {
            return;
        };
        warn_if_shared(&path);
        let file = Self {
            path,
            secrets: config.cluster_secrets.clone(),
            cluster: config.cluster.clone(),
            keys,
            last_error: None,
        };
        node.spawn(file.run());
    }

    async fn run(mut self) {
        let mut ticks = interval(READ_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let path = self.path.clone();
            let Ok(read) = run_blocking(move || Secrets::read(&path)).await else {
                continue;
            };
            match self.check(read) {
                Ok(secrets) => {
                    self.last_error = None;
                    if secrets != self.secrets {
                        self.keys.replace(&secrets);
                        log_fingerprints(&secrets, &self.cluster);
                        warn_if_shared(&self.path);
                        self.secrets = secrets;
                    }
                }
                Err(error) => {
                    if self.last_error.as_ref() != Some(&error) {
                        tracing::error!("{error}; the previous secrets stay in use");
                        self.last_error = Some(error);
                    }
                }
            }
        }
    }

    /// Only a start checks that a node may accept peers without a secret.
    fn check(&self, read: Result<Secrets, impl Display>) -> Result<Secrets, String> {
        let secrets = read.map_err(|error| error.to_string())?;
        if secrets.accept_anybody() && !self.secrets.accept_anybody() {
            let path = self.path.display();
            return Err(format!(
                "`none` in {path} lets anybody join, and needs a restart"
            ));
        }
        Ok(secrets)
    }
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
