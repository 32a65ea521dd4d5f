//! Resolves host names periodically: those of seeds, and that of this node.
//!
//! chitchat would resolve them before it starts, and a slow name server would then delay the start
//! of the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use tokio::{net::lookup_host, sync::watch, time::sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The time between a successful lookup and the next one.
const RESOLVE_PERIOD: Duration = Duration::from_secs(10);

/// The time between a failed lookup and the next one.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// Maximum number of addresses that are used for one name.
const MAX_ADDRESSES: usize = 64;

type SeedAddresses = BTreeMap<String, BTreeSet<SocketAddr>>;

/// The addresses from the last successful lookup of each name.
#[derive(Clone, Debug)]
pub(crate) struct Seeds(watch::Receiver<SeedAddresses>);

impl Seeds {
    /// Starts one task for each of `names` (`host:port`), which resolves it until `stopping`.
    pub(crate) fn resolve(
        names: Vec<String>,
        stopping: &CancellationToken,
        tasks: &TaskTracker,
    ) -> Self {
        let (sender, resolved) = watch::channel(SeedAddresses::new());
        for name in names {
            let sender = sender.clone();
            let stopping = stopping.clone();
            tasks.spawn(async move {
                let resolving = keep_resolving(&name, |addresses| {
                    sender.send_modify(|resolved| {
                        resolved.insert(name.clone(), addresses);
                    });
                });
                stopping.run_until_cancelled(resolving).await;
            });
        }
        Self(resolved)
    }

    /// Returns the current addresses of all names.
    pub(crate) fn addresses(&self) -> BTreeSet<SocketAddr> {
        self.0.borrow().values().flatten().copied().collect()
    }
}

/// Resolves `name` (`host:port`) for ever, and passes each result to `resolved`.
pub(crate) async fn keep_resolving(name: &str, resolved: impl Fn(BTreeSet<SocketAddr>)) {
    let mut failed = false;
    loop {
        match lookup_host(name).await {
            Ok(addresses) => {
                let addresses: BTreeSet<_> = addresses.take(MAX_ADDRESSES).collect();
                tracing::debug!(name, ?addresses, "resolved a name");
                resolved(addresses);
                failed = false;
                sleep(RESOLVE_PERIOD).await;
            }
            Err(error) => {
                // The last addresses stay in use while the name server is unavailable.
                if !failed {
                    tracing::warn!(name, %error, "cannot resolve a name; will try again");
                }
                failed = true;
                sleep(RETRY_PERIOD).await;
            }
        }
    }
}
