//! Cards and groups of contacts that were deleted, merged or restored.

use serde_json::{Value, json};

use super::{
    card,
    device::{Device, IPHONE, MAC, each},
    edits::group,
};
use crate::support::{nodes::TestNode, responses::send};

async fn post(device: &Device, path: &str) -> Value {
    device.api("POST", path, Value::Null).await
}

/// Adds a contact, and returns its id.
async fn add(device: &Device, uid: &str, name: &str, more: &str) -> String {
    device.create(uid, card(uid, name, more)).await;
    let (contact, _) = device.contact(name).await;
    contact["id"].as_str().expect("an id").to_owned()
}

#[tokio::test]
async fn a_contact_that_came_back_after_a_merge_has_its_own_card_again() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let anna = add(&phone, "a", "Anna", "").await;
    let bert = add(&phone, "b", "Bert", "").await;
    post(&phone, &format!("contacts/{anna}/merge/{bert}")).await;
    let path = format!("contacts/{bert}");
    post(&phone, &format!("{path}/restore")).await;
    let old = phone.fetch("b.vcf").await;
    phone.api("DELETE", &path, Value::Null).await;
    phone.save(old.adding("TITLE:Cook")).await;
    let titles = each(&phone.contacts().await.into(), "title");
    assert_eq!(titles, json!([null, "Cook"]));
}

#[tokio::test]
async fn an_awaited_member_joins_its_group_however_it_arrives() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    let ada = add(&mac, "ada", "Ada", "").await;
    let bo = add(&mac, "bo", "Bo", "").await;
    for id in [&ada, &bo] {
        mac.api("DELETE", &format!("contacts/{id}"), Value::Null)
            .await;
    }
    let crew = group("Crew", &["ada", "bo", "cy", super::UID]);
    mac.create("g1", crew).await;
    post(&mac, &format!("contacts/{ada}/restore")).await;
    mac.api("POST", "trash/restore", json!({"ids": [bo]})).await;
    let import = mac.request("POST", "/v1/contacts/import?group=");
    let import = import.header("Content-Type", "text/vcard");
    let report = send(import.body(card("cy", "Cy", ""))).await.text().await;
    assert!(report.is_ok());
    let path = format!("contacts/{}", super::UID.to_lowercase());
    mac.api("PUT", &path, json!({"name": "Di"})).await;
    let groups = json!({"Ada": ["Crew"], "Bo": ["Crew"], "Cy": ["Crew"], "Di": ["Crew"]});
    assert_eq!(mac.groups().await, groups);
    mac.patch("Cy", json!({"groups": []})).await;
    let text = mac.fetch("g1.vcf").await.text;
    assert_eq!(text.matches("MEMBER").count(), 3, "{text}");
}

#[tokio::test]
async fn a_repeated_creation_of_a_deleted_contact_keeps_the_edits_of_others() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, "DAVx5/4.4");
    let mac = Device::new(&server, MAC);
    let path = format!("contacts/{}", add(&phone, "a", "Ada", "").await);
    mac.save(mac.fetch("a.vcf").await.adding("NOTE:tall")).await;
    for (uid, note) in [("a", json!("tall")), ("other", Value::Null)] {
        mac.api("DELETE", &path, Value::Null).await;
        phone.create("a", card(uid, "Ada", "")).await;
        assert_eq!(mac.contact("Ada").await.0["note"], note);
    }
}

#[tokio::test]
async fn a_program_that_got_no_new_tag_does_not_conflict_with_itself() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let state = async |name| {
        let (contact, _) = phone.contact(name).await;
        json!([
            contact["title"],
            each(&contact["phones"], "number"),
            contact["conflicts"]
        ])
    };
    add(&phone, "b", "Bo", "TITLE:Zero\r\nTEL:8\r\n").await;
    let bo = add(&phone, "b", "Bo", "TITLE:One\r\nTEL:9\r\n").await;
    assert_eq!(state("Bo").await, json!(["One", ["9"], 0]));

    let old = phone.fetch("b.vcf").await;
    phone.save(old.with("TITLE:One", "TITLE:Two")).await;
    phone.save(old.adding("REV:2025-01-01T00:00:00Z")).await;
    assert_eq!(state("Bo").await, json!(["One", ["9"], 0]));

    let old = phone.fetch("b.vcf").await;
    let ann = add(&phone, "a", "Ann", "").await;
    post(&phone, &format!("contacts/{ann}/merge/{bo}")).await;
    phone
        .save(old.with("TITLE:One", "TITLE:Two").adding("TEL:1"))
        .await;
    phone.save(old.adding("TEL:2")).await;
    assert_eq!(state("Ann").await, json!(["One", ["9", "2"], 0]));
}

#[tokio::test]
async fn an_undo_after_a_rename_of_a_group_reverts_the_last_edit_of_the_contact() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    let ada = add(&mac, "ada", "Ada", "TITLE:Cook\r\n").await;
    let crew = mac.create("g1", group("Crew", &["ada"])).await;
    mac.patch("Ada", json!({"title": "Wrong"})).await;
    mac.save(crew.with("Crew", "Sailors")).await;
    let ada = post(&mac, &format!("contacts/{ada}/undo")).await;
    let values = json!([ada["title"], ada["groups"]]);
    assert_eq!(values, json!(["Cook", ["Sailors"]]));
}

#[tokio::test]
async fn a_group_stays_in_the_trash_when_a_member_comes_back() {
    for way in ["restore", "undo", "trash", "card"] {
        let server = TestNode::start_api().await;
        let mac = Device::new(&server, MAC);
        let id = add(&mac, "ada", "Ada", "").await;
        let crew = mac.create("g1", group("Crew", &["ada"])).await;
        let ada = mac.fetch("ada.vcf").await;
        assert_eq!([mac.delete(&ada).await, mac.delete(&crew).await], [204; 2]);
        match way {
            "trash" => drop(mac.api("POST", "trash/restore", json!({"ids": [id]})).await),
            "card" => drop(mac.save(ada.adding("TITLE:Cook")).await),
            _ => drop(post(&mac, &format!("contacts/{id}/{way}")).await),
        }
        assert_eq!(mac.groups().await, json!({"Ada": []}), "{way}");
        assert!(mac.group_cards().await.is_empty(), "{way}");
        let since = json!({"since": "2020-01-01T00:00:00Z"});
        mac.api("POST", "trash/restore", since).await;
        assert_eq!(mac.groups().await, json!({"Ada": ["Crew"]}), "{way}");
    }
}

#[tokio::test]
async fn a_group_that_was_emptied_before_its_members_were_deleted_gets_them_back() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    add(&mac, "ada", "Ada", "").await;
    let crew = mac.create("g1", group("Crew", &["ada"])).await;
    mac.save(crew.without(&["MEMBER"])).await;
    assert_eq!(mac.delete(&mac.fetch("ada.vcf").await).await, 204);
    let since = json!({"since": "2020-01-01T00:00:00Z"});
    mac.api("POST", "trash/restore", since).await;
    assert_eq!(mac.groups().await, json!({"Ada": ["Crew"]}));
}
