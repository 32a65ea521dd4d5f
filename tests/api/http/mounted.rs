//! A program mounts the API in its own axum application.

use std::error::Error;

use axum::{Router, routing::get};
use grapevine::{Node, new_secret};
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
