//! One or several nodes, and requests with tokens.

use std::sync::Arc;

use grapevine_config::NodeConfig;
use grapevine_node::Node;
use grapevine_util::clock::SystemClock;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{
    nodes,
    responses::{expect, send},
    shards,
};

/// The nodes of one cluster.
pub(crate) struct World {
    pub(crate) nodes: Vec<Node>,
    pub(crate) http: Client,
    _directory: TempDir,
}

impl World {
    /// Starts `count` nodes and joins them.
    pub(crate) async fn with_nodes(count: usize) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut nodes: Vec<Node> = Vec::new();
        for number in 0..count {
            let seeds: Vec<&Node> = nodes.first().into_iter().collect();
            let name = format!("node-{number}");
            nodes.push(nodes::node(directory.path(), &name, &seeds).await);
        }
        Self::with(nodes, directory)
    }

    /// Starts one node; `set` changes its configuration.
    pub(crate) async fn set(set: impl FnOnce(&mut NodeConfig)) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut config = nodes::config(directory.path(), "alone", &[]);
        config.cluster_secrets = nodes::secrets();
        set(&mut config);
        let mut nodes = vec![nodes::start(config.clone()).await];
        if shards::is_sharded_run() {
            let clock = Arc::new(SystemClock);
            nodes.extend(shards::start_behind(&nodes[0], &config, directory.path(), clock).await);
        }
        Self::with(nodes, directory)
    }

    fn with(nodes: Vec<Node>, directory: TempDir) -> Self {
        let http = Client::builder().no_proxy().build();
        Self {
            nodes,
            http: http.expect("the client can be built"),
            _directory: directory,
        }
    }

    pub(crate) async fn close(self) {
        nodes::close(self.nodes).await;
    }

    /// A request to the node with index `node`.
    pub(crate) fn request(
        &self,
        node: usize,
        token: &str,
        method: &str,
        path: &str,
    ) -> RequestBuilder {
        let port = self.nodes[node].http_addr().port();
        let method = method.parse().expect("a method");
        let request = self
            .http
            .request(method, format!("http://127.0.0.1:{port}{path}"));
        if token.is_empty() {
            request
        } else {
            request.bearer_auth(token)
        }
    }

    /// Returns the status of a request to the first node.
    pub(crate) async fn status(&self, token: &str, method: &str, path: &str) -> u16 {
        send(self.request(0, token, method, path))
            .await
            .status()
            .as_u16()
    }

    /// Makes the first token on the first node.
    pub(crate) async fn first(&self) -> String {
        let created = send(self.request(0, "", "POST", "/v1/tokens/first")).await;
        token_of(&expect(created, 201).await)
    }

    /// Makes a token from `draft`.
    pub(crate) async fn token(&self, admin: &str, draft: Value) -> Value {
        let created = self.request(0, admin, "POST", "/v1/tokens").json(&draft);
        expect(send(created).await, 201).await
    }

    /// Makes a token for `role`, limited to the keys of `collection` that begin with `prefix`.
    pub(crate) async fn limited(
        &self,
        admin: &str,
        role: &str,
        collection: &str,
        prefix: &str,
    ) -> String {
        let draft = json!({"role": role, "collection": collection, "prefix": prefix});
        token_of(&self.token(admin, draft).await)
    }
}

pub(crate) fn token_of(created: &Value) -> String {
    created["token"]
        .as_str()
        .expect("the response has the token")
        .to_owned()
}
