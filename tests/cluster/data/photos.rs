//! Two photos that are set on separated nodes become one photo and one conflict, and all nodes show
//! the same.

use serde_json::{Value, json};

use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::{expect, send},
};

const PHOTO: &str = "/v1/contacts/ada/photo";

async fn put(node: &TestNode, media_type: &str, bytes: &'static str) {
    let request = node.request("PUT", PHOTO);
    let request = request.header("content-type", media_type).body(bytes);
    let response = send(request).await;
    assert!(response.status().is_success(), "{response:?}");
}

async fn photo(node: &TestNode) -> (String, Vec<u8>) {
    let response = send(node.request("GET", PHOTO)).await;
    assert_eq!(response.status(), 200);
    let tag = response.headers()["etag"]
        .to_str()
        .expect("the tag is ASCII")
        .to_owned();
    let bytes = response.bytes().await.expect("the body is complete");
    (tag, bytes.to_vec())
}

async fn read(node: &TestNode, path: &str) -> Value {
    expect(send(node.request("GET", path)).await, 200).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_photos_set_on_separated_nodes_are_a_conflict_that_can_be_resolved() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let [ann, bob] = &cluster.nodes[..] else {
        panic!("there are two nodes");
    };
    let ada = json!({"name": "Ada"});
    let created = send(ann.request("PUT", "/v1/contacts/ada").json(&ada)).await;
    expect(created, 201).await;
    cluster.settle().await;
    cluster.cut(0, 1);
    put(ann, "image/png", "of ann").await;
    put(bob, "image/gif", "of bob").await;
    cluster.heal();
    cluster.settle().await;
    let visible = photo(ann).await;
    assert_eq!(photo(bob).await, visible);
    let contact = read(ann, "/v1/contacts/ada").await;
    assert_eq!(read(bob, "/v1/contacts/ada").await, contact);
    assert_eq!(contact["vcard"], json!(["PHOTO"]));
    assert_eq!(contact["conflicts"], 1);
    let conflicts = read(bob, "/v1/contacts/ada/conflicts").await;
    let conflict = &conflicts["items"][0];
    assert_eq!(conflict["field"], "photo");
    let id = conflict["id"].as_str().expect("the conflict has an id");
    let choose = format!("/v1/contacts/ada/conflicts/{id}/choose");
    expect(send(bob.request("POST", &choose)).await, 200).await;
    cluster.settle().await;
    let chosen = photo(ann).await;
    assert_eq!(photo(bob).await, chosen);
    let mut both = [visible.1, chosen.1];
    both.sort();
    assert_eq!(both, [b"of ann", b"of bob"]);
    assert_eq!(read(ann, "/v1/contacts/ada").await["conflicts"], 0);
}
