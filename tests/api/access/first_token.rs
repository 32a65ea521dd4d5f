//! The first token: how to make it, how it closes every node, and how to get in after every token
//! is lost.

use std::{net::SocketAddr, path::Path};

use grapevine_config::NodeConfig;
use grapevine_node::Node;
use grapevine_secret::Secrets;
use serde_json::Value;

use super::world::{World, token_of};
use crate::support::{
    nodes::{self, TestNode},
    program::{error_message, grapevine, run},
    responses::{expect, send},
    wait::until,
};

#[tokio::test]
async fn the_first_token_closes_every_node() {
    let world = World::with_nodes(2).await;
    for node in [0, 1] {
        let open = send(world.request(node, "", "PUT", "/v1/kv/a").body("x")).await;
        assert_eq!(open.status().as_u16(), 204);
    }
    // As long as the node is open, a bad token is ignored.
    assert_eq!(world.status("nonsense", "GET", "/v1/kv/a").await, 200);
    let admin = world.first().await;
    assert_eq!(world.status("", "GET", "/v1/kv/a").await, 401);
    assert_eq!(world.status("", "POST", "/v1/tokens/first").await, 401);
    assert_eq!(world.status(&admin, "POST", "/v1/tokens/first").await, 409);
    until("the other node is closed too", async || {
        let open = send(world.request(1, "", "GET", "/v1/kv/a")).await;
        (open.status().as_u16() == 401)
            .then_some(())
            .ok_or("the node is still open")
    })
    .await;
    until("the other node knows the token", async || {
        let read = send(world.request(1, &admin, "GET", "/v1/kv/a")).await;
        let status = read.status().as_u16();
        (status == 200).then_some(()).ok_or(status)
    })
    .await;
    for path in ["/ping", "/healthz"] {
        assert_eq!(world.status("", "GET", path).await, 200, "{path}");
    }
    until(
        "the node is ready, also for clients without a token",
        async || {
            let status = world.status("", "GET", "/readyz").await;
            (status == 200).then_some(()).ok_or(status)
        },
    )
    .await;
}

#[tokio::test]
async fn a_token_that_is_revoked_on_one_node_is_refused_on_the_others() {
    let world = World::with_nodes(2).await;
    let admin = world.first().await;
    let created = world
        .token(&admin, serde_json::json!({"role": "read"}))
        .await;
    let id = created["id"].as_str().expect("an id");
    let token = token_of(&created);
    // A node is open until it has received the first token.
    until("the other node knows the token", async || {
        let statuses = [
            send(world.request(1, "", "GET", "/v1/kv"))
                .await
                .status()
                .as_u16(),
            send(world.request(1, &token, "GET", "/v1/kv"))
                .await
                .status()
                .as_u16(),
            send(world.request(1, &admin, "GET", "/v1/kv"))
                .await
                .status()
                .as_u16(),
        ];
        (statuses == [401, 200, 200]).then_some(()).ok_or(statuses)
    })
    .await;
    let revoke = world.request(1, &admin, "DELETE", &format!("/v1/tokens/{id}"));
    assert_eq!(send(revoke).await.status().as_u16(), 204);
    let read = send(world.request(1, &token, "GET", "/v1/kv")).await;
    assert_eq!(read.status().as_u16(), 401);
    until("the first node knows of the revocation", async || {
        let read = send(world.request(0, &token, "GET", "/v1/kv")).await;
        (read.status().as_u16() == 401)
            .then_some(())
            .ok_or("the token is still accepted")
    })
    .await;
}

#[tokio::test]
async fn a_node_stays_closed_after_every_token_is_revoked() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let all = expect(
        send(world.request(0, &admin, "GET", "/v1/tokens")).await,
        200,
    )
    .await;
    let id = all["items"][0]["id"].as_str().expect("an id").to_owned();
    let revoke = world
        .status(&admin, "DELETE", &format!("/v1/tokens/{id}"))
        .await;
    assert_eq!(revoke, 204);
    assert_eq!(world.status(&admin, "GET", "/v1/kv").await, 401);
    assert_eq!(world.status("", "GET", "/v1/kv").await, 401);
}

#[tokio::test]
async fn a_node_that_others_can_reach_needs_a_token_from_its_first_moment() {
    let everywhere = SocketAddr::from(([0, 0, 0, 0], 0));
    let world = World::set(|config| config.http = everywhere).await;
    for (method, path) in [
        ("GET", "/v1/kv"),
        ("POST", "/v1/tokens/first"),
        ("GET", "/v1/nowhere"),
    ] {
        let refused = send(world.request(0, "", method, path)).await;
        assert_eq!(
            refused.headers()["www-authenticate"],
            "Bearer realm=\"grapevine\""
        );
        let problem = expect(refused, 401).await;
        let detail = problem["detail"].as_str().unwrap_or_default();
        assert!(detail.contains("grapevine token bootstrap"), "{problem}");
    }
    assert_eq!(world.status("", "GET", "/healthz").await, 200);
    let open = World::set(|config| {
        config.http = everywhere;
        config.insecure = true;
    })
    .await;
    assert_eq!(open.status("", "GET", "/v1/kv").await, 200);
    open.first().await;
    assert_eq!(open.status("", "GET", "/v1/kv").await, 401);
}

#[tokio::test]
async fn the_first_token_is_refused_while_peers_need_no_secret() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("alone");
    let world = World::set(|config| {
        config.data.clone_from(&data);
        config.cluster_secrets = Secrets::default();
    })
    .await;
    for (path, body) in [
        ("/v1/tokens/first", serde_json::json!({})),
        ("/v1/tokens", serde_json::json!({"role": "admin"})),
    ] {
        let problem = expect(
            send(world.request(0, "", "POST", path).json(&body)).await,
            409,
        )
        .await;
        let detail = problem["detail"].as_str().unwrap_or_default();
        assert!(detail.contains("grapevine secret new"), "{problem}");
    }
    assert_eq!(world.status("", "GET", "/v1/kv").await, 200);
    world.close().await;
    // If a token was created offline, a node without a cluster secret does not start.
    let created = bootstrap(&data, &directory.path().join("token"));
    assert!(created.status.success(), "{}", error_message(&created));
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = NodeConfig::new("alone", data, free, free);
    let error = Node::start(config.clone())
        .await
        .expect_err("the node has no cluster secret");
    assert!(
        error.to_string().contains("grapevine secret new"),
        "{error}"
    );
    config.cluster_secrets = nodes::secrets();
    let node = TestNode::start(config).await;
    node.shutdown().await;
}

/// Runs `token bootstrap` on a closed store.
fn bootstrap(data: &Path, out: &Path) -> std::process::Output {
    let mut command = grapevine();
    command
        .args(["token", "bootstrap", "--json", "--data"])
        .arg(data);
    run(command.arg("--out").arg(out))
}

#[tokio::test]
async fn the_first_token_can_be_made_once_before_the_node_first_runs() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("alone");
    let out = directory.path().join("token");
    let created = bootstrap(&data, &out);
    assert!(created.status.success(), "{}", error_message(&created));
    let info: Value = serde_json::from_slice(&created.stdout).expect("the text is JSON");
    let token = std::fs::read_to_string(&out).expect("the token file exists");
    assert!(!String::from_utf8_lossy(&created.stdout).contains(token.trim()));
    assert_eq!(info["role"], "admin");
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let bits = std::fs::metadata(&out)
            .expect("the token file exists")
            .permissions()
            .mode();
        assert_eq!(bits & 0o777, 0o600);
    }
    let other = directory.path().join("other");
    let again = bootstrap(&data, &other);
    assert_eq!(again.status.code(), Some(1), "{}", error_message(&again));
    assert!(!other.exists());
    let world = World::set(|config| {
        config.data.clone_from(&data);
        config.http = SocketAddr::from(([0, 0, 0, 0], 0));
    })
    .await;
    assert_eq!(world.status("", "GET", "/v1/kv").await, 401);
    assert_eq!(world.status(token.trim(), "GET", "/v1/tokens").await, 200);
    let running = bootstrap(&data, &other);
    assert_eq!(
        running.status.code(),
        Some(2),
        "{}",
        error_message(&running)
    );
}

#[tokio::test]
async fn an_operator_can_make_a_new_token_in_the_data_directory() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("alone");
    let make = |arguments: &[&str]| {
        let mut command = grapevine();
        command
            .args(["token"])
            .args(arguments)
            .arg("--data")
            .arg(&data);
        let created = run(&mut command);
        assert!(created.status.success(), "{}", error_message(&created));
        String::from_utf8(created.stdout)
            .expect("the output is UTF-8")
            .trim()
            .to_owned()
    };
    let lost = make(&["bootstrap"]);
    let admin = make(&["new", "--role", "admin"]);
    let limited = make(&[
        "new",
        "--role",
        "read",
        "--collection",
        "kv",
        "--prefix",
        "a/",
        "--days",
        "1",
    ]);
    let world = World::set(|config| config.data.clone_from(&data)).await;
    let id = lost.split('.').nth(1).expect("a token has three parts");
    assert_eq!(
        world
            .status(&admin, "DELETE", &format!("/v1/tokens/{id}"))
            .await,
        204
    );
    assert_eq!(world.status(&lost, "GET", "/v1/kv").await, 401);
    assert_eq!(world.status(&limited, "GET", "/v1/kv").await, 200);
    assert_eq!(world.status(&limited, "GET", "/v1/kv/b").await, 403);
}
