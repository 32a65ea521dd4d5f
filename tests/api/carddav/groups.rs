//! Groups keep their identity when they are renamed, and their edits merge.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::{
    Program, card,
    device::{Device, IPHONE, LocalCard, MAC, THUNDERBIRD, VDIRSYNCER, each},
    edits::group,
};
use crate::access::world::World;
use crate::support::{
    nodes::{self, TestCluster, TestNode},
    responses::{etag, send},
    wait::until,
};

pub(super) fn member(uid: &str) -> String {
    format!("X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:{uid}")
}

/// Adds three contacts, and the first two to the group "Crew". Returns the card of the group.
pub(super) async fn crew(mac: &Device, is_from_page: bool) -> LocalCard {
    for (uid, name) in [("ada", "Ada"), ("bo", "Bo"), ("cy", "Cy")] {
        mac.create(uid, card(uid, name, "")).await;
    }
    if is_from_page {
        mac.patch("Ada", json!({"groups": ["Crew"]})).await;
        mac.patch("Bo", json!({"groups": ["Crew"]})).await;
    } else {
        mac.create("g1", group("Crew", &["ada", "bo"])).await;
    }
    mac.group_cards().await.remove(0)
}

#[tokio::test]
async fn an_addition_to_an_older_card_keeps_a_removal_and_a_rename() {
    for (is_from_page, is_addition_first) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let server = TestNode::start_api().await;
        let mac = Device::new(&server, MAC);
        let old = crew(&mac, is_from_page).await;
        let mut edits = [
            old.without(&["uuid:bo"]).with("Crew", "Sailors"),
            old.adding(&member("cy")),
        ];
        edits.rotate_left(usize::from(is_addition_first));
        for edit in edits {
            mac.save(edit).await;
        }
        let groups = json!({"Ada": ["Sailors"], "Bo": [], "Cy": ["Sailors"]});
        assert_eq!(mac.groups().await, groups);
        let [now] = &mac.group_cards().await[..] else {
            panic!("there is one group");
        };
        assert!(
            now.name == old.name && now.text.contains("FN:Sailors"),
            "{now:?}"
        );
    }
}

#[tokio::test]
async fn a_program_can_undo_its_own_edits_of_a_group_without_fetching_it() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    let first = crew(&mac, false).await;
    let before = mac.groups().await;
    let edited = first.without(&["uuid:bo"]).with("Crew", "Sailors");
    let tag = mac.save(edited.adding(&member("cy"))).await.tag;
    assert_eq!(tag, mac.fetch(&first.name).await.tag);
    mac.save(LocalCard { tag, ..first }).await;
    assert_eq!(mac.groups().await, before);
}

#[tokio::test]
async fn a_group_of_the_page_is_a_card_while_it_has_members() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    let program = Program(&server);
    let (_, token) = program.changes("", "").await;
    let group = crew(&mac, true).await;
    assert!(group.text.contains("FN:Crew\r\n") && group.text.contains(&member("bo")));
    assert!(program.changes("", "").await.0.contains(&group.name));
    let (changes, token) = program.changes(&token, "").await;
    assert!(
        changes.contains(&format!("{}</href><propstat>", group.name)),
        "{changes}"
    );
    let thunderbird = Device::new(&server, THUNDERBIRD);
    assert!(
        thunderbird.group_cards().await.is_empty(),
        "it would show a person"
    );
    for name in ["Ada", "Bo"] {
        mac.patch(name, json!({"groups": []})).await;
    }
    let (changes, _) = program.changes(&token, "").await;
    assert!(
        changes.contains(&format!("{}</href><status>HTTP/1.1 404", group.name)),
        "{changes}"
    );
    assert!(!program.changes("", "").await.0.contains(&group.name));
}

#[tokio::test]
async fn a_new_card_takes_over_the_group_with_its_name() {
    let server = TestNode::start_api().await;
    let mac = Device::new(&server, MAC);
    crew(&mac, true).await;
    mac.create("g1", group("Crew", &["cy"])).await;
    let [card] = &mac.group_cards().await[..] else {
        panic!("there is one group");
    };
    assert_eq!(
        (card.name.as_str(), card.text.matches("MEMBER").count()),
        ("g1.vcf", 3)
    );
}

#[tokio::test]
async fn older_edits_of_contacts_follow_a_rename_and_a_new_group_can_have_the_old_name() {
    for is_from_page in [false, true] {
        let server = TestNode::start_api().await;
        let mac = Device::new(&server, MAC);
        let thunderbird = Device::new(&server, THUNDERBIRD);
        let old = crew(&mac, is_from_page).await;
        mac.create("di", card("di", "Di", "")).await;
        let cy = thunderbird.fetch("cy.vcf").await;
        let bo = thunderbird.fetch("bo.vcf").await;
        let now = || {
            SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .expect("a time")
                .as_millis()
        };
        let mut edits = Vec::new();
        for (number, (name, is_member, age_ms)) in [("Ada", false, 0), ("Di", true, 20_000)]
            .into_iter()
            .enumerate()
        {
            let (contact, _) = mac.contact(name).await;
            edits.push(json!({
                "id": format!("01990000-0000-7000-8000-00000000000{number}"), "at": now() - age_ms,
                "collection": "contacts", "key": contact["id"], "version": contact["version"],
                "op": "patch", "patch": {"groups": {"Crew": is_member}},
            }));
        }
        mac.save(old.with("Crew", "Sailors")).await;
        thunderbird.save(cy.adding("CATEGORIES:Crew")).await;
        thunderbird
            .save(bo.without(&["CATEGORIES", "PRODID"]))
            .await;
        mac.api("POST", "merge", json!({"now": now(), "edits": edits}))
            .await;
        let groups = json!({"Ada": [], "Bo": [], "Cy": ["Sailors"], "Di": ["Sailors"]});
        assert_eq!(mac.groups().await, groups);

        mac.patch("Cy", json!({"groups": ["Crew", "Sailors"]}))
            .await;
        mac.patch("Ada", json!({"groups": ["Sailors"]})).await;
        let groups =
            json!({"Ada": ["Sailors"], "Bo": [], "Cy": ["Crew", "Sailors"], "Di": ["Sailors"]});
        assert_eq!(mac.groups().await, groups);
        let cards = mac.group_cards().await;
        let sizes: Vec<_> = cards
            .iter()
            .map(|card| card.text.matches("MEMBER").count())
            .collect();
        assert_eq!((sizes, &cards[1].name), (vec![1, 3], &old.name));
        assert_eq!(each_conflicts(&mac).await, json!([0, 0, 0, 0]));
    }
}

async fn each_conflicts(device: &Device) -> Value {
    each(&device.contacts().await.into(), "conflicts")
}

#[tokio::test]
async fn a_deleted_group_stays_apart_from_a_new_one_and_an_edit_brings_it_back() {
    for is_from_page in [false, true] {
        let server = TestNode::start_api().await;
        let mac = Device::new(&server, MAC);
        let old = crew(&mac, is_from_page).await;
        let ada = mac.fetch("ada.vcf").await;
        assert_eq!(mac.delete(&old).await, 204);
        assert!(mac.group_cards().await.is_empty());
        assert_eq!(
            mac.delete(&ada).await,
            204,
            "only the program itself has changed the card"
        );
        mac.patch("Bo", json!({"note": "tall"})).await;
        mac.patch("Cy", json!({"groups": ["Crew"]})).await;
        assert_eq!(mac.groups().await, json!({"Bo": [], "Cy": ["Crew"]}));
        mac.save(old.with("Crew", "Sailors")).await;
        assert_eq!(
            mac.groups().await,
            json!({"Bo": ["Sailors"], "Cy": ["Crew"]})
        );
        assert_eq!(mac.delete(&old).await, 412, "it has another name now");
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn edits_of_a_group_with_many_members_merge() {
    let server = TestNode::start_api()
        .limits(|limits| limits.max_body_bytes = 8 << 20)
        .await;
    let mac = Device::new(&server, MAC);
    let cards = (0..1_003).map(|number| card(&format!("u{number}x"), "A", "CATEGORIES:All\r\n"));
    let import = mac
        .request("POST", "/v1/contacts/import?group=")
        .header("Content-Type", "text/vcard");
    assert!(
        send(import.body(cards.collect::<String>()))
            .await
            .text()
            .await
            .is_ok()
    );
    let (changes, _) = Program(&server).changes("", "").await;
    let last = changes
        .rsplit("<href>/dav/contacts/")
        .next()
        .expect("a card");
    let old = mac.fetch(last.split('<').next().expect("a name")).await;
    assert!(
        old.tag.as_ref().is_some_and(|tag| tag.len() < 100),
        "{:?}",
        old.tag
    );
    mac.save(old.without(&["uuid:u1x"])).await;
    mac.save(old.without(&["uuid:u2x"])).await;
    assert_eq!(
        mac.fetch(&old.name).await.text.matches("MEMBER").count(),
        1_001
    );
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_rename_merges_with_edits_on_a_node_that_was_cut_off() {
    for is_from_page in [false, true] {
        let site = TestCluster::new();
        let one = site.start("one", &[]).secret().await;
        let two = site.start("two", &[&one]).secret().await;
        let mac = Device::at(&nodes::url(&one), MAC);
        let old = crew(&mac, is_from_page).await;
        let ada = mac.fetch("ada.vcf").await.adding("TEL:1");
        mac.save(ada).await;
        let ada = mac.fetch("ada.vcf").await;
        nodes::all_equal(&[&one, &two]).await;
        nodes::close(vec![two]).await;
        mac.save(ada.with("TEL:1", "TEL:2")).await;
        mac.save(old.with("Crew", "Sailors")).await;
        nodes::close(vec![one]).await;

        let two = site.start("two", &[]).secret().await;
        let phone = Device::at(&nodes::url(&two), IPHONE);
        phone.patch("Cy", json!({"groups": ["Crew"]})).await;
        phone.patch("Bo", json!({"groups": []})).await;
        phone.save(ada.with("TEL:1", "TEL:3")).await;
        let one = site.start("one", &[&two]).secret().await;
        for node in [&one, &two] {
            let device = Device::at(&nodes::url(node), MAC);
            until("one group and one conflict", async || {
                let state = json!([device.groups().await, each_conflicts(&device).await]);
                let groups = json!({"Ada": ["Sailors"], "Bo": [], "Cy": ["Sailors"]});
                (state == json!([groups, [1, 0, 0]]))
                    .then_some(())
                    .ok_or(state)
            })
            .await;
            assert_eq!(device.group_cards().await.len(), 1);
        }
        nodes::close(vec![one, two]).await;
    }
}

#[tokio::test]
async fn a_wiped_group_comes_back_from_the_trash_with_its_members() {
    let site = TestCluster::new();
    for (number, is_from_page) in [false, false, true, true].into_iter().enumerate() {
        let node = site.start(&format!("node-{number}"), &[]).secret().await;
        let mac = Device::at(&nodes::url(&node), MAC);
        let mut cards = vec![crew(&mac, is_from_page).await];
        let before = mac.groups().await;
        for name in ["ada.vcf", "bo.vcf", "cy.vcf"] {
            cards.push(mac.fetch(name).await);
        }
        // The group goes first or last.
        cards.rotate_left(number % 2);
        for card in &cards {
            assert_eq!(mac.delete(card).await, 204);
        }
        assert!(mac.group_cards().await.is_empty());
        let since = json!({"since": "2020-01-01T00:00:00Z"});
        mac.api("POST", "trash/restore", since).await;
        until("the members of the group", async || {
            let groups = mac.groups().await;
            (groups == before).then_some(()).ok_or(groups)
        })
        .await;
        assert_eq!(mac.group_cards().await.len(), 1);
        nodes::close(vec![node]).await;
    }
}

#[tokio::test]
async fn the_edit_of_a_group_changes_no_other_card_of_a_program_that_copies_cards() {
    let world = World::with_nodes(1).await;
    let token = world.first().await;
    let call = async |method, name: &str, text: String| {
        let request = world.request(0, &token, method, &format!("/dav/contacts/{name}"));
        let request = request.header("User-Agent", VDIRSYNCER).body(text);
        let is_put = method == "PUT";
        etag(
            &send(if is_put {
                request.header("If-None-Match", "*")
            } else {
                request
            })
            .await,
        )
    };
    let tag = call("PUT", "ada.vcf", card("ada", "Ada", "")).await;
    call("PUT", "g1.vcf", group("Crew", &["ada"])).await;
    assert_eq!(call("GET", "ada.vcf", String::new()).await, tag);
    world.close().await;
}
