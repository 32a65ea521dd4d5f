//! A group that is renamed through the API stays the same group for address book programs.

use serde_json::json;

use super::{
    Program,
    device::{Device, MAC, THUNDERBIRD},
    edits::group,
    groups::{crew, member},
};
use crate::support::nodes::TestNode;

async fn rename(server: &TestNode, from: &str, to: &str) -> u16 {
    let body = json!({"from": from, "to": to});
    server
        .json("POST", "/v1/groups/rename", &body)
        .await
        .status()
        .as_u16()
}

#[tokio::test]
async fn a_renamed_group_keeps_its_card_and_takes_older_edits() {
    for is_from_page in [false, true] {
        let server = TestNode::start_api().await;
        let mac = Device::new(&server, MAC);
        let old = crew(&mac, is_from_page).await;
        let (_, token) = Program(&server).changes("", "").await;
        assert_eq!(rename(&server, "Crew", "Deck").await, 204);

        let (changes, _) = Program(&server).changes(&token, "").await;
        for name in [old.name.as_str(), "ada.vcf", "bo.vcf"] {
            assert!(
                changes.contains(&format!("{name}</href><propstat>")),
                "{changes}"
            );
        }
        let cards = mac.group_cards().await;
        assert_eq!(cards.len(), 1);
        assert!(cards[0].name == old.name && cards[0].text.contains("FN:Deck"));
        let thunderbird = Device::new(&server, THUNDERBIRD);
        assert!(
            thunderbird
                .fetch("bo.vcf")
                .await
                .text
                .contains("CATEGORIES:Deck")
        );
        assert_eq!(thunderbird.group_cards().await.is_empty(), is_from_page);

        mac.save(old.adding(&member("cy"))).await;
        assert_eq!(
            mac.groups().await,
            json!({"Ada": ["Deck"], "Bo": ["Deck"], "Cy": ["Deck"]})
        );
        assert_eq!(rename(&server, "Deck", "Crew").await, 204);
        assert_eq!(
            mac.groups().await,
            json!({"Ada": ["Crew"], "Bo": ["Crew"], "Cy": ["Crew"]})
        );
    }
}

#[tokio::test]
async fn a_rename_takes_the_name_of_another_group_only_if_that_is_empty() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    crew(&mac, true).await;
    mac.create("g1", group("Cooks", &["cy"])).await;
    assert_eq!(rename(&server, "Crew", "Cooks").await, 409);
    assert_eq!(rename(&server, "Crew", " ").await, 422);
    assert_eq!(rename(&server, "Nobody", "Deck").await, 404);
    mac.patch("Cy", json!({"groups": []})).await;
    assert_eq!(rename(&server, "Crew", "Cooks").await, 204);
    mac.patch("Cy", json!({"groups": ["Cooks"]})).await;
    let cards = mac.group_cards().await;
    assert_eq!(cards.len(), 1);
    assert_eq!(cards[0].text.matches("MEMBER").count(), 3);
}
