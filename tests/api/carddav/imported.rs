//! Programs edit contacts that came from an import.

use serde_json::json;

use super::{
    card,
    device::{Device, IPHONE, LocalCard, THUNDERBIRD, each},
};
use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

const OLD: &str = "PHOTO;ENCODING=b;TYPE=JPEG:/9j/AAAA\r\n";
const NEW: &str = "PHOTO;ENCODING=b;TYPE=JPEG:/9j/BBBB\r\n";

/// Imports a card of Ada, and fetches it.
async fn import(device: &Device, text: String) -> LocalCard {
    let request = device.request("POST", "/v1/contacts/import");
    expect(
        send(request.header("Content-Type", "text/vcard").body(text)).await,
        200,
    )
    .await;
    let (ada, _) = device.contact("Ada").await;
    device
        .fetch(&format!("{}.vcf", ada["id"].as_str().expect("an id")))
        .await
}

#[tokio::test]
async fn a_photo_replaces_an_imported_one_which_is_a_conflict_if_it_was_not_read() {
    for agent in [IPHONE, THUNDERBIRD] {
        let server = TestNode::start_api().await;
        let device = Device::new(&server, agent);
        let name = import(&device, card("a", "Ada", OLD)).await.name;
        device
            .create(name.trim_end_matches(".vcf"), card("a", "Ada", NEW))
            .await;
        let text = device.fetch(&name).await.text;
        assert!(text.contains(NEW) && !text.contains(OLD), "{text}");
        assert_eq!(device.conflicts("Ada").await[0][0], "photo");
    }
}

#[tokio::test]
async fn a_card_with_two_photos_keeps_both() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let ada = import(&phone, card("a", "Ada", OLD)).await;
    phone.save(ada.with(OLD, &format!("{NEW}{OLD}"))).await;
    let text = phone.fetch(&ada.name).await.text;
    assert!(text.contains(NEW) && text.contains(OLD), "{text}");
}

#[tokio::test]
async fn the_bare_types_of_vcard_2_1_are_labels_also_after_an_edit() {
    let server = TestNode::start_api().await;
    let phone = Device::new(&server, IPHONE);
    let lines = "TEL;X-Boat:5550109\r\nTEL;CAR;VOICE;8BIT:5550110\r\n\
        TEL;X-CUSTOM(CHARSET=UTF-8,ENCODING=QUOTED-PRINTABLE,=42=C3=BC=72=6F):5550111\r\n\
        EMAIL;PREF;X-Old school:a@example.org\r\nADR;X-Cabin:;;Lake 1;;;;\r\n";
    let ada = import(&phone, card("a", "Ada", lines).replace("3.0", "2.1")).await;
    let labels = async || {
        let (ada, _) = phone.contact("Ada").await;
        json!(["phones", "emails", "addresses"].map(|list| each(&ada[list], "label")))
    };
    let expected = json!([["Boat", "car", "Büro"], ["Old school"], ["Cabin"]]);
    assert_eq!(labels().await, expected);
    phone.save(ada.with("55501", "55502")).await;
    assert_eq!(labels().await, expected);
}
