//! The controls of a running `grapevine dev`: an HTTP server on loopback, and the commands that
//! call it.

use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use axum::{
    Json, Router,
    body::{Body, to_bytes},
    extract::{Path, State},
    http::{HeaderMap, Method, Request, StatusCode},
    routing::get,
};
use clap::Subcommand;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use serde_json::Value;
use tokio::sync::Mutex;

use super::cluster::{DevCluster, DevNodeStatus};

const MAX_RESPONSE_BYTES: usize = 1_024 * 1_024;

type SharedCluster = Arc<Mutex<DevCluster>>;

#[derive(Debug, Subcommand)]
pub(super) enum Control {
    /// Cut a node off from the other nodes; it still serves clients
    #[command(after_help = "Example:\n  grapevine dev cut node-3")]
    Cut {
        /// Name of the node, such as node-3
        node: String,
    },
    /// Connect a node again, or all nodes
    #[command(after_help = "Example:\n  grapevine dev heal")]
    Heal {
        /// Name of the node
        node: Option<String>,
    },
    /// Stop a node; its data stays
    #[command(after_help = "Example:\n  grapevine dev stop node-2")]
    Stop {
        /// Name of the node
        node: String,
    },
    /// Start a node again
    #[command(after_help = "Example:\n  grapevine dev start node-2")]
    Start {
        /// Name of the node
        node: String,
    },
    /// Add a node, which joins through a seed
    #[command(after_help = "Example:\n  grapevine dev add")]
    Add,
    /// Show the state of each node
    #[command(after_help = "Example:\n  grapevine dev status")]
    Status,
}

impl Control {
    /// Sends the control to the playground at `url`. Returns a line for each node.
    pub(super) async fn send(self, url: &str) -> anyhow::Result<String> {
        let path = match self {
            Self::Cut { node } => format!("cut/{node}"),
            Self::Heal { node: Some(node) } => format!("heal/{node}"),
            Self::Heal { node: None } => "heal".to_owned(),
            Self::Stop { node } => format!("stop/{node}"),
            Self::Start { node } => format!("start/{node}"),
            Self::Add => "add".to_owned(),
            Self::Status => "status".to_owned(),
        };
        let client = Client::builder(TokioExecutor::new()).build_http();
        let request = Request::post(format!("{url}/dev/{path}")).body(Body::empty())?;
        let response = client.request(request).await.ok();
        let response =
            response.with_context(|| format!("`grapevine dev` does not run at {url}"))?;
        let is_success = response.status().is_success();
        let body = to_bytes(Body::new(response.into_body()), MAX_RESPONSE_BYTES).await?;
        ensure!(is_success, "{}", String::from_utf8_lossy(&body));
        let nodes: Vec<Value> = serde_json::from_slice(&body)?;
        let line = |node: &Value| {
            ["name", "url", "state"]
                .map(|field| node[field].as_str().unwrap_or_default())
                .join("  ")
        };
        Ok(nodes.iter().map(line).collect::<Vec<_>>().join("\n"))
    }
}

/// Returns the routes of the controls, and of the page that uses them.
pub(super) fn router(cluster: SharedCluster) -> Router {
    let router = Router::new().route("/dev/{*action}", get(respond).post(respond));
    #[cfg(feature = "web")]
    let router = router.merge(grapevine_web::http::playground());
    router.with_state(cluster)
}

async fn respond(
    State(cluster): State<SharedCluster>,
    Path(action): Path<String>,
    method: Method,
    headers: HeaderMap,
) -> Result<Json<Vec<DevNodeStatus>>, (StatusCode, String)> {
    if !is_own_origin(&headers) || (method != Method::POST && action != "status") {
        let detail = "send a POST from the playground, or from a program on this machine";
        return Err((StatusCode::FORBIDDEN, detail.to_owned()));
    }
    // A client that leaves must not interrupt the start or the stop of a node.
    let task = tokio::spawn(async move { apply(&mut *cluster.lock().await, &action).await });
    let nodes = task.await.unwrap_or_else(|panic| Err(panic.into()));
    nodes
        .map(Json)
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("{error:#}")))
}

/// Returns false for a request of any other web page. A browser names the page in `Origin` of each
/// POST, and `Host` shows a foreign name that points to this machine (DNS rebinding).
fn is_own_origin(headers: &HeaderMap) -> bool {
    let host = headers
        .get("host")
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    matches!(host.split(':').next(), Some("localhost" | "127.0.0.1"))
        && headers
            .get("origin")
            .is_none_or(|origin| *origin == format!("http://{host}"))
}

async fn apply(cluster: &mut DevCluster, action: &str) -> anyhow::Result<Vec<DevNodeStatus>> {
    match action.split('/').collect::<Vec<_>>()[..] {
        ["cut", name] => _ = cluster.find(name)?.is_cut.send_replace(true),
        ["heal", name] => _ = cluster.find(name)?.is_cut.send_replace(false),
        ["heal"] => {
            for node in &cluster.nodes {
                node.is_cut.send_replace(false);
            }
        }
        ["stop", name] => cluster.find(name)?.stop().await,
        ["start", name] => cluster.find(name)?.start().await?,
        ["add"] => {
            cluster.add().await?;
            cluster.rebalance(None).await?;
        }
        ["status"] => {}
        _ => bail!("the controls are cut/NODE, heal, stop/NODE, start/NODE, add and status"),
    }
    cluster.status().await
}
