//! Starts and stops the cluster of `grapevine dev`.

use std::{fs, net::Ipv4Addr, sync::Arc};

use anyhow::{Context as _, bail};
use clap::Args;
use grapevine_config::logging;
use serde_json::Value;
use tokio::{net::TcpListener, sync::Mutex};

use super::{
    cluster::DevCluster,
    control::{self, Control},
    options::{DEFAULT_DATA, DevOptions},
    welcome::welcome,
};
use crate::{
    serve::use_small_pages,
    terminal::{Stop, announce},
};

/// The file in the data directory that has the address of the playground while it runs.
const URL_FILE: &str = "playground.url";
/// The writes of a batch.
const SAMPLE_DATA: &str = include_str!("sample.json");

/// Run a small cluster with a playground, to try things out
///
/// The nodes listen on loopback, and each has its own data directory. They share a cluster secret,
/// which is created in the file `secret` next to their data. Ctrl-C stops them; the next run uses
/// the same nodes and data. The subcommands control the running cluster from a second terminal.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine dev\n  grapevine dev cut node-3\n  \
    grapevine dev heal\n  grapevine dev --nodes 5 --replication-factor 3"
)]
pub(crate) struct Dev {
    #[command(subcommand)]
    control: Option<Control>,
    #[command(flatten)]
    options: DevOptions,
}

impl Dev {
    /// Runs the nodes until a signal stops them, or sends one control.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let options = &self.options;
        let url_file = self.options.data.join(URL_FILE);
        if let Some(control) = self.control {
            let url = match fs::read_to_string(url_file) {
                Ok(url) => url,
                Err(_) if options.data.as_os_str() == DEFAULT_DATA => {
                    format!("http://{}", options.playground_address())
                }
                Err(_) => bail!("`grapevine dev` does not run in {}", options.data.display()),
            };
            announce(&control.send(&url).await?);
            return Ok(());
        }
        check(options)?;
        let (_, log) = options.config(0)?;
        logging::start(&log, "warn");
        let mut stop = Stop::catch()?;
        use_small_pages();
        let listener = match TcpListener::bind(options.playground_address()).await {
            Ok(listener) => listener,
            Err(_in_use) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
        };
        let url = format!("http://{}", listener.local_addr()?);
        let options = self.options;
        let nodes = Vec::new();
        let cluster = Arc::new(Mutex::new(DevCluster { options, nodes }));
        let serving = async {
            let text = start(&mut *cluster.lock().await, &url).await?;
            fs::write(&url_file, &url)?;
            announce(&text);
            tokio::select! {
                ended = axum::serve(listener, control::router(Arc::clone(&cluster))) => ended?,
                signal = stop.requested() => signal?,
            }
            announce("\nStopping the nodes. The next run uses the same data.");
            let _deleted_already = fs::remove_file(&url_file);
            anyhow::Ok(())
        };
        let result = serving.await;
        result.and(stop.close(cluster.lock().await.shutdown()).await)
    }
}

/// Finds the mistakes in the flags, before any file is created.
fn check(options: &DevOptions) -> anyhow::Result<()> {
    let size = options.size();
    if let Some(copies) = options
        .replication_factor
        .filter(|copies| u16::from(*copies) > size)
    {
        bail!("--replication-factor {copies} needs --nodes {copies} or more");
    }
    if let Some(stored) = options.stored_size().filter(|stored| *stored > size) {
        bail!("this cluster has {stored} nodes; leave out --nodes, or choose another --data");
    }
    (0..size).try_for_each(|index| options.config(index).map(drop))
}

/// Starts all nodes, and returns the text for the user.
async fn start(cluster: &mut DevCluster, playground: &str) -> anyhow::Result<String> {
    let stored = cluster.options.stored_size();
    let size = cluster.options.size();
    for _ in 0..size {
        cluster.add().await?;
    }
    let first = cluster.connected().next().context("no node runs")?;
    if stored.is_none() && !cluster.options.empty {
        let writes: Vec<Value> = serde_json::from_str(SAMPLE_DATA)?;
        first.handle().batch_minimal(&writes).await?;
    }
    cluster.wait_until_joined().await;
    #[cfg(feature = "lease")]
    cluster.name_voters().await;
    let copies = cluster.options.replication_factor;
    if copies.is_some() || stored < Some(size) {
        cluster.rebalance(copies).await?;
    }
    welcome(cluster, first, playground).await
}
