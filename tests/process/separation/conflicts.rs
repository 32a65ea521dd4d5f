//! Edits of one field on separated nodes: no edit vanishes, every node lists the same conflicts,
//! and a settled conflict does not come back.

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    cluster::{all_agree, clients, joined, same_bytes, three},
    process::{NodeProcess, Start},
};

#[tokio::test(flavor = "multi_thread")]
async fn after_a_split_all_nodes_list_the_same_conflicts_and_a_choice_settles_one() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    let first = &clients(&nodes)[0];
    let phones = json!([{"id": "home", "number": "1"}]);
    let contact = json!({"name": "Ada", "note": "known", "phones": phones});
    let id = first
        .create_contact(contact)
        .await
        .expect("the write is acknowledged");
    all_agree(&clients(&nodes)).await;

    // The nodes go on alone, on other ports than their peers remember.
    let stopped: Vec<Start> = nodes.into_iter().map(NodeProcess::terminate).collect();
    let mut nodes: Vec<NodeProcess> = stopped
        .into_iter()
        .map(|stopped| NodeProcess::start(stopped.alone()))
        .collect();
    for (number, node) in clients(&nodes).iter().enumerate() {
        let note = json!({"note": format!("note {number}")});
        node.patch_contact(&id, note)
            .await
            .expect("the write is acknowledged");
    }
    let [ann, bob, _] = three(&nodes);
    let phones = json!({"phones": [{"id": "home", "number": "9"}]});
    ann.patch_contact(&id, phones)
        .await
        .expect("the write is acknowledged");
    let phones = json!({"phones": [{"id": "home", "number": "2"}]});
    bob.patch_contact(&id, phones)
        .await
        .expect("the write is acknowledged");

    let seeds: Vec<String> = nodes.iter().map(NodeProcess::seed).collect();
    nodes.push(NodeProcess::start(Start::new(
        "dan",
        directory.path(),
        &seeds,
    )));
    let clients = clients(&nodes);
    all_agree(&clients).await;
    let of_contact = format!("/v1/contacts/{id}/conflicts");
    let listed = same_bytes(&clients, &of_contact).await;
    let listed: Value = serde_json::from_slice(&listed).expect("JSON");
    let items = listed["items"].as_array().expect("items");
    let overall = same_bytes(&clients, "/v1/conflicts").await;
    let overall: Value = serde_json::from_slice(&overall).expect("JSON");
    assert_eq!(overall["items"], listed["items"]);
    let listed_conflicts: Vec<(&str, &Value, &Value)> = items
        .iter()
        .map(|item| {
            (
                item["field"].as_str().expect("text"),
                &item["value"],
                &item["shown"]["value"],
            )
        })
        .collect();
    let two = json!("note 2");
    let phone = |number: &str| json!({"label": null, "number": number});
    assert_eq!(
        listed_conflicts,
        [
            ("note", &json!("note 1"), &two),
            ("note", &json!("note 0"), &two),
            ("phones", &phone("9"), &phone("2")),
        ]
    );
    assert_eq!(items[0]["node"], "bob");
    assert_eq!(items[1]["node"], "ann");
    assert_eq!(items[0]["shown"]["node"], "cat");
    for node in &clients {
        assert_eq!(
            node.contact(&id).await.expect("the contact exists")["conflicts"],
            3
        );
    }

    let chosen = items[1]["id"].as_str().expect("text");
    let choose = format!("{of_contact}/{chosen}/choose");
    let contact = clients[2].json(Method::POST, &choose, None).await;
    assert_eq!(
        contact.expect("the write is acknowledged")["note"],
        "note 0"
    );
    all_agree(&clients).await;
    for node in &clients {
        let contact = node.contact(&id).await.expect("the contact exists");
        assert_eq!(
            (&contact["note"], &contact["conflicts"]),
            (&json!("note 0"), &json!(2))
        );
    }
    let left = same_bytes(&clients, &of_contact).await;
    let left: Value = serde_json::from_slice(&left).expect("JSON");
    assert_eq!(left["items"][0]["value"], "note 1");
}
