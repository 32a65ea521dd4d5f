//! Requests that a program would repeat for ever if they were refused.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use grapevine_contacts::MAX_RAW_PROPERTY_BYTES;
use serde_json::json;

use super::{
    BOOK, card,
    device::{Device, IPHONE, THUNDERBIRD, each},
    status,
};
use crate::support::{nodes::TestNode, responses::send};

fn photo(byte: u8, bytes: usize) -> String {
    // Equal bytes have a base64 form that repeats.
    let data = BASE64_STANDARD.encode([byte; 3]).repeat(bytes / 3);
    format!("PHOTO;ENCODING=b;TYPE=JPEG:{data}")
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_large_photo_is_stored_and_one_without_room_does_not_stop_the_other_edits() {
    let server = TestNode::start_api()
        .limits(|limits| limits.max_body_bytes = 8 << 20)
        .await;
    let phone = Device::new(&server, IPHONE);
    let plain = phone.create("a", card("a", "Ada", "")).await;
    let state = async || {
        let (ada, _) = phone.contact("Ada").await;
        json!([ada["photo"]["bytes"], ada["title"]])
    };
    let large = phone.save(plain.adding(&photo(1, 3_000_000))).await;
    assert_eq!(state().await, json!([3_000_000, null]));
    let huge = large
        .without(&["PHOTO"])
        .adding(&photo(2, MAX_RAW_PROPERTY_BYTES));
    assert_eq!(phone.save(huge.adding("TITLE:Cook")).await.tag, None);
    assert_eq!(state().await, json!([3_000_000, "Cook"]));
    // Each of these photos keeps the others as conflicts, until the contact is full.
    for byte in [3, 4] {
        phone.save(plain.adding(&photo(byte, 3_120_000))).await;
    }
    phone
        .save(plain.adding(&photo(5, 3_000_003)).adding("TITLE:Baker"))
        .await;
    assert_eq!(state().await, json!([3_120_000, "Baker"]));
    let (ada, _) = phone.contact("Ada").await;
    assert!(
        ada["vcard"].to_string().contains("X-GRAPEVINE-OMITTED"),
        "{ada}"
    );
}

#[tokio::test]
async fn a_card_with_invalid_lines_or_without_a_name_is_stored_with_all_its_text() {
    let server = TestNode::start_api().await;
    let device = Device::new(&server, THUNDERBIRD);
    let sent = b"BEGIN:VCARD\r\nVERSION:3.0\r\nUID:a\r\nFN:\r\nNOTE:Caf\xe9\r\nsecond line\r\nEND:VCARD\r\n";
    let put = device
        .request("PUT", &format!("{BOOK}a.vcf"))
        .body(&sent[..]);
    assert_eq!(status(send(put)).await, 201);
    assert_eq!(device.contact("(no name)").await.0["note"], "Caf\u{e9}");
    let text = device.fetch("a.vcf").await.text;
    assert!(
        text.contains("X-GRAPEVINE-UNREADABLE:second line"),
        "{text}"
    );
    assert_eq!(text.matches("FN:").count(), 1, "{text}");
    let lines: Vec<String> = (0..600)
        .map(|number| format!("X-A{number}:1\r\n"))
        .collect();
    device.create("b", card("b", "Bo", &lines.concat())).await;
    assert!(
        device
            .fetch("b.vcf")
            .await
            .text
            .contains("too many properties")
    );
}

#[tokio::test]
async fn a_uid_that_does_not_fit_its_card_mixes_no_people() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let people = async || each(&phone.contacts().await.into(), "name");
    phone.create("a", card("a", "Ada", "TEL:5550101\r\n")).await;
    // The same person under another name of the card.
    phone
        .create("again", card("a", "Ada", "TITLE:Cook\r\n"))
        .await;
    assert_eq!(phone.contact("Ada").await.0["title"], "Cook");
    assert_eq!(people().await, json!(["Ada"]));
    // A copy of the card for another person.
    phone
        .create("copy", card("a", "Bo", "TEL:5550102\r\n"))
        .await;
    assert!(!phone.fetch("copy.vcf").await.text.contains("UID:a\r\n"));
    // Another person under the name of the card.
    phone.create("a", card("c", "Cy", "TEL:5550103\r\n")).await;
    assert_eq!(people().await, json!(["Ada", "Bo", "Cy"]));
    // An edit that changes the UID.
    phone
        .save(
            phone
                .fetch("a.vcf")
                .await
                .with("UID:a", "UID:z")
                .with("Cook", "Baker"),
        )
        .await;
    let text = phone.fetch("a.vcf").await.text;
    assert!(
        text.contains("UID:a\r\n") && text.contains("Baker"),
        "{text}"
    );
    assert_eq!(people().await, json!(["Ada", "Bo", "Cy"]));
}

#[tokio::test]
async fn a_card_that_changes_between_person_and_group_loses_neither() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let ada = phone.create("a", card("a", "Ada", "")).await;
    phone
        .save(ada.with("Ada", "Crew").adding("KIND:group\r\nMEMBER:a"))
        .await;
    assert_eq!(phone.groups().await, json!({"Ada": ["Crew"]}));
    let group = phone.group_cards().await.remove(0);
    phone
        .save(group.without(&["KIND", "MEMBER"]).with("Crew", "Sailors"))
        .await;
    assert_eq!(phone.groups().await, json!({"Ada": ["Sailors"]}));
}

#[tokio::test]
async fn a_repeated_deletion_and_a_list_without_a_depth_succeed() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let ada = phone.create("a", card("a", "Ada", "")).await;
    let list = send(phone.request("PROPFIND", BOOK)).await.text().await;
    assert!(list.expect("the response is text").contains("a.vcf"));
    assert_eq!(
        [phone.delete(&ada).await, phone.delete(&ada).await],
        [204; 2]
    );
}

#[tokio::test]
async fn the_notice_of_an_omitted_photo_goes_when_a_smaller_one_is_stored() {
    let server = TestNode::start_api()
        .limits(|limits| limits.max_body_bytes = 8 << 20)
        .await;
    let phone = Device::new(&server, IPHONE);
    let huge = format!("{}\r\n", photo(1, MAX_RAW_PROPERTY_BYTES));
    phone.create("a", card("a", "Ada", &huge)).await;
    let noticed = phone.fetch("a.vcf").await;
    assert!(noticed.text.contains("X-GRAPEVINE-OMITTED:PHOTO"));
    phone.save(noticed.adding(&photo(2, 30))).await;
    let text = phone.fetch("a.vcf").await.text;
    assert!(
        text.contains("PHOTO;") && !text.contains("OMITTED"),
        "{text}"
    );
}
