//! A program mounts the API in its own axum application.

use std::{error::Error, net::SocketAddr};

use axum::{Extension, Router, extract::ConnectInfo, routing::get};
use grapevine::{Encrypted, Node, new_secret};
use serde_json::json;
use tokio::net::TcpListener;

use crate::support::{
    client::http_client,
    responses::{expect, send},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_mounted_api_needs_tokens_unless_the_program_opens_it() -> Result<(), Box<dyn Error>> {
    let node = Node::builder("app")
        .temporary()
        .secret(&new_secret())
        .start()
        .await?;
    let app = Router::new()
        .route("/", get("own page"))
        .nest("/closed", node.router())
        .nest("/open", node.open_router());
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());
    let post = |path: &str| http_client().post(format!("{url}{path}"));
    let create = |prefix| post(&format!("{prefix}/v1/contacts")).json(&json!({"name": "Ann"}));

    expect(send(create("/closed")).await, 401).await;
    expect(send(post("/closed/v1/tokens/first")).await, 401).await;
    expect(send(create("/open")).await, 201).await;
    let count = expect(send(post("/open/v1/counters/a/b/increment")).await, 200).await;
    assert_eq!(count["key"], "a/b");
    expect(send(post("/closed/v1/counters/a/b/increment")).await, 401).await;
    let first = expect(send(post("/open/v1/tokens/first")).await, 201).await;
    let token = first["token"].as_str().ok_or("no token")?;
    expect(send(create("/open")).await, 401).await;

    let created = send(create("/closed").bearer_auth(token)).await;
    let location = format!("{url}{}", created.headers()["location"].to_str()?);
    let contact = expect(
        send(http_client().get(location).bearer_auth(token)).await,
        200,
    )
    .await;
    assert_eq!(contact["name"], "Ann");
    assert_eq!(
        send(http_client().get(&url)).await.text().await?,
        "own page"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mounted_api_serves_other_machines_only_over_tls() -> Result<(), Box<dyn Error>> {
    let node = Node::temporary().await?;
    let plain = Node::builder("app").temporary().allow_plaintext();
    let plain = plain.start().await?;
    let from = |address: [u8; 4]| Extension(ConnectInfo(SocketAddr::from((address, 1))));
    let [near, far] = [[127, 0, 0, 1], [192, 0, 2, 1]].map(from);
    let app = Router::new()
        .nest("/unknown", node.router())
        .nest("/near", node.router().layer(near))
        .nest("/far", node.router().layer(far))
        .nest("/open", node.open_router().layer(far))
        .nest("/tls", node.router().layer(Extension(Encrypted)).layer(far))
        .nest("/allowed", plain.router().layer(far));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());
    for (path, host, status) in [
        ("unknown/v1/kv", "localhost:80", 401),
        ("unknown/v1/kv", "app.example", 503),
        ("near/v1/kv", "app.example", 401),
        ("far/v1/kv", "localhost", 503),
        ("far/healthz", "app.example", 200),
        ("open/v1/kv", "app", 503),
        ("tls/v1/kv", "app.example", 401),
        ("allowed/v1/kv", "app.example", 401),
    ] {
        let request = http_client().get(format!("{url}/{path}"));
        let response = send(request.header("host", host)).await;
        assert_eq!(response.status(), status, "{path} {host}");
        assert!(!response.headers().contains_key("strict-transport-security"));
        let names_step = response.text().await?.contains("grapevine::Encrypted");
        assert_eq!(names_step, status == 503);
    }
    Ok(())
}
