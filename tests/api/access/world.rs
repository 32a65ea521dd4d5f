//! One or several nodes, and requests with tokens.

use grapevine_config::NodeConfig;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use crate::support::{
    nodes::{self, TestCluster, TestNode},
    responses::{expect, send},
};

/// The nodes of one cluster.
pub(crate) struct World {
    pub(crate) nodes: Vec<TestNode>,
    pub(crate) http: Client,
    _site: TestCluster,
}

impl World {
    /// Starts `count` nodes and joins them.
    pub(crate) async fn with_nodes(count: usize) -> Self {
        let site = TestCluster::new();
        let mut nodes: Vec<TestNode> = Vec::new();
        for number in 0..count {
            let seeds: Vec<&TestNode> = nodes.first().into_iter().collect();
            let name = format!("node-{number}");
            nodes.push(site.start(&name, &seeds).secret().await);
        }
        Self::with(nodes, site)
    }

    /// Starts one node; `set` changes its configuration.
    pub(crate) async fn set(set: impl FnOnce(&mut NodeConfig)) -> Self {
        let site = TestCluster::new();
        let mut config = site.config("alone", &[]);
        config.cluster_secrets = nodes::secrets();
        set(&mut config);
        let mut node = TestNode::start(config).shardable().await;
        let mut nodes = std::mem::take(&mut node.replicas);
        nodes.insert(0, node);
        Self::with(nodes, site)
    }

    fn with(nodes: Vec<TestNode>, site: TestCluster) -> Self {
        let http = Client::builder().no_proxy().build();
        Self {
            nodes,
            http: http.expect("the client can be built"),
            _site: site,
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
