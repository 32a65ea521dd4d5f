//! The size of the address book, and searches for where people work and live.

use serde_json::json;

use crate::support::{nodes::TestNode, responses::expect};

#[tokio::test]
async fn the_summary_counts_the_contacts_and_the_members_of_each_group() {
    let server = TestNode::start_api().await;
    for (id, groups) in [
        ("a", json!(["crew", "crew 2"])),
        ("b", json!(["crew"])),
        ("c", json!([])),
        ("d", json!(["crew", "gone"])),
    ] {
        let path = format!("/v1/contacts/{id}");
        let contact = json!({"name": "Ada", "groups": groups});
        expect(server.json("PUT", &path, &contact).await, 201).await;
    }
    expect(server.delete("/v1/contacts/d").await, 204).await;
    let groups = json!([{"name": "crew", "contacts": 2}, {"name": "crew 2", "contacts": 1}]);
    assert_eq!(
        expect(server.get("/v1/contacts/summary").await, 200).await,
        json!({"contacts": 3, "groups": groups, "more": false})
    );
    server.shutdown().await;
}

#[tokio::test]
async fn a_contact_is_found_by_town_title_and_department() {
    let server = TestNode::start_api().await;
    let ida = json!({"name": "Ida Holm", "title": "Buyer", "department": "Spare parts",
        "addresses": [{"locality": "Tromsø", "region": "Troms", "country": "Norway"}]});
    expect(server.json("PUT", "/v1/contacts/ida", &ida).await, 201).await;
    let bo = json!({"name": "Bo Lind", "address": "Kaigata 1, Bergen"});
    expect(server.json("PUT", "/v1/contacts/bo", &bo).await, 201).await;
    for (words, id) in [
        ("tromso", "ida"),
        ("buy", "ida"),
        ("spare", "ida"),
        ("holm+norway", "ida"),
        ("bergen", "bo"),
    ] {
        let path = format!("/v1/contacts?q={words}&fields=id");
        let found = expect(server.get(&path).await, 200).await;
        assert_eq!(found["items"], json!([{"id": id}]), "{words}");
    }
    server.shutdown().await;
}
