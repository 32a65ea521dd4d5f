//! Cards that a program edited without having their newest version.

use serde_json::{Value, json};

use super::{
    card,
    device::{Device, IPHONE, LocalCard, MAC, THUNDERBIRD, VDIRSYNCER, each},
};
use crate::support::nodes::TestNode;

const TAG: &str = "X-GRAPEVINE-VERSION";

#[tokio::test]
async fn a_program_that_never_fetches_its_own_writes_has_no_conflicts() {
    let server = TestNode::start_api().await;
    for (agent, is_fetched) in [
        (VDIRSYNCER, false),
        (VDIRSYNCER, true),
        (IPHONE, false),
        (IPHONE, true),
        ("", true),
    ] {
        let device = Device::new(&server, agent);
        let uid = format!("u{}{is_fetched}", agent.len());
        let more = "TITLE:One\r\nTEL;TYPE=work:1\r\nURL:https://a.example\r\nX-PET:cat\r\n";
        let mut own = device.create(&uid, card(&uid, "Ada", more)).await;
        if is_fetched {
            own = device.fetch(&own.name).await;
        }
        for (old, new) in [
            ("TITLE:One", "TITLE:Two"),
            ("TITLE:Two", "TITLE:One"),
            ("work:1", "work:2"),
            ("work:2", "work:1"),
            ("X-PET:cat", "X-PET:dog"),
            ("X-PET:dog", "X-PET:cat"),
            ("X-PET:cat\r\n", ""),
            ("URL:https://a.example\r\n", ""),
        ] {
            own = device.save(own.with(old, new)).await;
            let stored = device.fetch(&own.name).await;
            assert_eq!(own.tag, stored.tag, "{agent}: {new} in {}", stored.text);
            assert!(stored.text.contains(new) && !stored.text.contains(old));
            assert_eq!(device.conflicts("Ada").await, json!([]), "{agent}: {new}");
        }
        assert_eq!(device.delete(&own).await, 204);
    }
}

#[tokio::test]
async fn a_program_that_sends_the_newest_tag_with_its_own_text_loses_no_other_edit() {
    let server = TestNode::start_api().await;
    let device = Device::new(&server, VDIRSYNCER);
    let phone = Device::new(&server, IPHONE);
    let mut own = device.create("a", card("a", "Ada", "TITLE:One\r\n")).await;
    let theirs = phone.fetch("a.vcf").await;
    phone.save(theirs.adding("NOTE:tall")).await;
    for (old, new) in [("One", "Two"), ("Two", "One")] {
        own.tag = device.fetch("a.vcf").await.tag;
        own = device.save(own.with(old, new)).await;
        assert_eq!(own.tag, None, "the program must fetch the note");
        let (ada, _) = device.contact("Ada").await;
        let values = json!([ada["title"], ada["note"], ada["conflicts"]]);
        assert_eq!(values, json!([new, "tall", 0]));
    }
}

#[tokio::test]
async fn an_edit_of_a_merged_contact_changes_the_contact_that_it_was_merged_into() {
    for agent in [THUNDERBIRD, IPHONE, VDIRSYNCER] {
        let server = TestNode::start_api().await;
        let device = Device::new(&server, agent);
        device
            .create("a", card("a", "Ann", "TEL:1\r\nNOTE:tall\r\n"))
            .await;
        device
            .create(
                "b",
                card("b", "Bo", "TEL:2\r\nTITLE:Cook\r\nEMAIL:b@example.org\r\n"),
            )
            .await;
        let mut old = device.fetch("b.vcf").await;
        let (_, path) = device.contact("Ann").await;
        let (bo, _) = device.contact("Bo").await;
        let merge = format!("{path}/merge/{}", bo["id"].as_str().expect("an id"));
        device.api("POST", &merge, Value::Null).await;
        if agent == VDIRSYNCER {
            // It sees that the card is gone, and adds it again.
            old.tag = None;
        }
        let edited = old
            .with("Cook", "Baker")
            .with("TEL:2", "TEL:3")
            .without(&["EMAIL"]);
        for _repeated in 0..2 {
            assert_eq!(device.save(edited.clone()).await.tag, None);
            let [ann] = &device.contacts().await[..] else {
                panic!("there is one contact");
            };
            let values = json!([
                ann["name"],
                ann["title"],
                ann["note"],
                ann["emails"],
                ann["conflicts"]
            ]);
            assert_eq!(values, json!(["Ann", "Baker", "tall", [], 0]), "{agent}");
            assert_eq!(each(&ann["phones"], "number"), json!(["3", "1"]));
        }
    }
}

#[tokio::test]
async fn an_edit_of_a_deleted_contact_brings_it_back_with_the_later_edits_of_others() {
    for agent in [THUNDERBIRD, IPHONE, VDIRSYNCER] {
        let server = TestNode::start_api().await;
        let device = Device::new(&server, agent);
        let mut old = device
            .create("a", card("a", "Ada", "TITLE:Cook\r\nTEL:1\r\n"))
            .await;
        if agent == VDIRSYNCER {
            old.tag = None;
        } else {
            old = device.fetch("a.vcf").await;
        }
        let patch = json!({"note": "tall", "title": "Smith", "groups": ["Crew"]});
        device.patch("Ada", patch).await;
        device
            .api("DELETE", &device.contact("Ada").await.1, Value::Null)
            .await;
        device.save(old.with("Cook", "Baker")).await;
        let (ada, _) = device.contact("Ada").await;
        let values = json!([
            ada["title"],
            ada["note"],
            ada["groups"],
            each(&ada["phones"], "number")
        ]);
        assert_eq!(values, json!(["Baker", "tall", ["Crew"], ["1"]]), "{agent}");
        assert_eq!(device.conflicts("Ada").await, json!([["title", "Smith"]]));
    }
}

#[tokio::test]
async fn two_edits_of_one_entry_are_one_conflict() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let mac = Device::new(&server, MAC);
    let more = "TEL;type=WORK;type=pref:11\r\nTEL;type=WORK:22\r\nEMAIL:a@example.org\r\n\
                X-PET:cat\r\nREV:2025-01-01T00:00:00Z\r\n";
    for (number, ([before, theirs, ours], field)) in [
        ([":11", ":12", ":13"], "phones"),
        ([":22", ":23", ":24"], "phones"),
        ([":a@", ":b@", ":c@"], "emails"),
        ([":cat", ":dog", ":eel"], "vcard"),
    ]
    .into_iter()
    .enumerate()
    {
        let uid = format!("P{number}");
        let name = phone.create(&uid, card(&uid, &uid, more)).await.name;
        let old = phone.fetch(&name).await;
        mac.save(old.with(before, theirs).with("2025-01", "2025-02"))
            .await;
        phone
            .save(old.with(before, ours).with("2025-01", "2025-03"))
            .await;
        let text = phone.fetch(&name).await.text;
        assert!(text.contains(ours) && !text.contains(theirs), "{text}");
        let conflicts = phone.conflicts(&uid).await;
        assert_eq!(conflicts.as_array().map(Vec::len), Some(1), "{conflicts}");
        assert_eq!(conflicts[0][0], field);
        assert!(
            conflicts[0][1].to_string().contains(&theirs[1..]),
            "{conflicts}"
        );
    }
}

#[tokio::test]
async fn edits_of_different_numbers_both_stay_in_their_order() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let more = "TEL;TYPE=work:1\r\nTEL;TYPE=work:2\r\n";
    phone.create("a", card("a", "Ada", more)).await;
    let old = phone.fetch("a.vcf").await;
    let (ada, _) = phone.contact("Ada").await;
    let first = ada["phones"][0]["id"].as_str().expect("an id");
    phone
        .patch("Ada", json!({"phones": {first: {"number": "7"}}}))
        .await;
    phone.save(old.with("work:2", "work:8")).await;
    let (ada, _) = phone.contact("Ada").await;
    assert_eq!(
        json!([each(&ada["phones"], "number"), ada["conflicts"]]),
        json!([["7", "8"], 0])
    );
    // The label and the number merge separately.
    phone
        .save(old.with("work:2", "work:8").with("work:1", "home:1"))
        .await;
    let (ada, _) = phone.contact("Ada").await;
    assert_eq!(
        json!([
            each(&ada["phones"], "number"),
            each(&ada["phones"], "label"),
            ada["conflicts"]
        ]),
        json!([["7", "8"], ["home", "work"], 0])
    );
}

#[tokio::test]
async fn photo_birthday_and_url_go_only_if_the_program_had_them_and_can_come_back() {
    let server = TestNode::start_api().await;
    let simple = Device::new(&server, "simple");
    let mac = Device::new(&server, MAC);
    mac.create("a", card("a", "Ada", "")).await;
    let before = simple.fetch("a.vcf").await;
    let all = "PHOTO;ENCODING=b;TYPE=JPEG:/9j/4AAQ\r\nBDAY:1815-12-10\r\nURL:https://a.example";
    mac.save(before.adding(all)).await;
    let has = async || {
        let (ada, _) = mac.contact("Ada").await;
        [&ada["photo"], &ada["birthday"], &ada["urls"][0]].map(|value| !value.is_null())
    };
    let dropped = |card: &LocalCard| card.without(&[TAG, "PHOTO", "BDAY", "URL"]);
    simple.save(dropped(&before).adding("TITLE:Cook")).await;
    assert_eq!(has().await, [true; 3], "its version did not have them");
    let now = simple.fetch("a.vcf").await;
    Device::new(&server, THUNDERBIRD).save(dropped(&now)).await;
    assert_eq!(has().await, [true; 3], "it names no version");

    let (_, path) = mac.contact("Ada").await;
    simple.save(dropped(&now)).await;
    assert_eq!(has().await, [false; 3]);
    mac.api("POST", &format!("{path}/undo"), Value::Null).await;
    assert_eq!(has().await, [true; 3]);

    // The program may have no place for them, so later edits do not make them unreachable.
    simple.save(dropped(&simple.fetch("a.vcf").await)).await;
    mac.patch("Ada", json!({"note": "tall"})).await;
    let conflicts = mac
        .api("GET", &format!("{path}/conflicts"), Value::Null)
        .await;
    assert_eq!(
        each(&conflicts["items"], "field"),
        json!(["birthday", "urls", "photo"])
    );
    for id in each(&conflicts["items"], "id").as_array().expect("a list") {
        let choose = format!("{path}/conflicts/{}/choose", id.as_str().expect("an id"));
        mac.api("POST", &choose, Value::Null).await;
    }
    assert_eq!(has().await, [true; 3]);

    // A program that keeps all properties has deleted them on purpose.
    mac.save(mac.fetch("a.vcf").await.without(&["PHOTO", "BDAY", "URL"]))
        .await;
    assert_eq!(
        (has().await, mac.conflicts("Ada").await),
        ([false; 3], json!([]))
    );
}

#[tokio::test]
async fn a_rich_card_has_a_short_tag_and_its_stale_edits_lose_nothing() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let rich = include_str!("../../data/reports/rich-contact-long-etag.vcf");
    phone.create("rich", rich.to_owned()).await;
    let state = async || {
        let (contact, _) = phone.contact("Dr.").await;
        json!([
            contact["title"],
            contact["nickname"],
            contact["birthday"],
            contact["conflicts"]
        ])
    };
    // The receipt has the facts of this version.
    let old = phone.fetch("rich.vcf").await.without(&[TAG]);
    assert!(old.tag.as_ref().is_some_and(|tag| tag.len() <= 128));
    phone.patch("Dr.", json!({"title": "Pilot"})).await;
    phone.save(old.without(&["NICKNAME"])).await;
    assert_eq!(state().await, json!(["Pilot", null, "1980-04-02", 0]));

    // Nobody has the facts of this one.
    let old = phone.fetch("rich.vcf").await.without(&[TAG]);
    phone.patch("Dr.", json!({"title": "Cook"})).await;
    phone.save(old.without(&["BDAY"])).await;
    assert_eq!(state().await, json!(["Pilot", null, "1980-04-02", 1]));
}
