//! Files whose programs write a value in an unusual form.

use serde_json::json;

use super::{card, counts, file, import, import_as, list, names};
use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

async fn export(server: &TestNode, format: &str) -> String {
    let response = server
        .get(&format!("/v1/contacts/export?format={format}"))
        .await;
    response.text().await.expect("a file").replace("\r\n ", "")
}

#[tokio::test]
async fn an_address_that_is_only_a_label_is_shown_and_exported_in_each_version() {
    let server = TestNode::start_api().await;
    import(&server, "address-only-in-label.vcf").await;
    let address = "5 Mill Lane\nLeeds LS1 1AA";
    assert_eq!(list(&server, "").await[0]["address"], address);
    assert!(export(&server, "csv").await.contains("5 Mill Lane"));
    let four = export(&server, "vcard4").await;
    let line = "\r\nADR;TYPE=HOME;LABEL=\"5 Mill Lane\\nLeeds LS1 1AA\":;;;;;;\r\n";
    assert!(four.contains(line) && !four.contains("\nLABEL"), "{four}");
    let other = TestNode::start_api().await;
    import_as(&other, "text/vcard", four).await;
    assert_eq!(list(&other, "").await[0]["address"], address);
    for server in [&server, &other] {
        let three = export(server, "vcard3").await;
        assert!(
            three.contains("\nLABEL;TYPE=HOME:5 Mill Lane\\nLeeds LS1 1AA\r"),
            "{three}"
        );
    }
    let lines = [
        "FN:Al",
        "LABEL;TYPE=WORK:1 Quay",
        "ADR;TYPE=WORK:;;1 Quay;;;;",
        "LABEL;TYPE=HOME:2 Hill\\, York",
        "LABEL;TYPE=OTHER:3 Dale",
    ];
    import_as(&server, "text/vcard", card(&lines)).await;
    assert_eq!(
        list(&server, "").await[0]["address"],
        "2 Hill, York\n\n3 Dale"
    );
    assert_eq!(
        export(&server, "vcard3").await.matches("\nLABEL").count(),
        4
    );
}

#[tokio::test]
async fn a_card_that_begins_on_the_line_of_its_agent_stays_apart_from_its_owner() {
    let server = TestNode::start_api().await;
    let report = import(&server, "agent-card-mixed-into-its-owner.vcf").await;
    assert_eq!(counts(&report), [1, 0, 0, 0]);
    let john = &list(&server, "").await[0];
    assert_eq!(john["phones"].as_array().map(Vec::len), Some(1), "{john}");
    assert_eq!(john["birthday"], "1970-02-03");
    let text = export(&server, "vcard3").await;
    assert!(
        text.contains("AGENT:BEGIN:VCARD\\nVERSION:2.1\\nFN:Jane Roe"),
        "{text}"
    );
}

#[tokio::test]
async fn the_asterisk_of_google_is_no_label() {
    let server = TestNode::start_api().await;
    import(&server, "google-csv-star-label.csv").await;
    let csv = "Name,Phone 1 - Label,Phone 1 - Value,Labels\nJo,* ::: *67,1 ::: 2,* ::: * starred\n";
    import_as(&server, "text/csv", csv).await;
    let [ines, jo] = &list(&server, "").await[..] else {
        panic!("there are two contacts");
    };
    let labels = json!([
        ines["emails"][0]["label"],
        jo["phones"][0]["label"],
        jo["phones"][1]["label"]
    ]);
    assert_eq!(labels, json!([null, null, "*67"]));
    assert_eq!(jo["groups"], json!(["starred"]));
}

#[tokio::test]
async fn utf16_without_a_byte_order_mark_is_read_if_its_charset_is_named() {
    let server = TestNode::start_api().await;
    let big_endian = file("utf16-without-mark.vcf");
    let little_endian =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let group = card(&["UID:z", "FN:Zo\u{eb}"]) + &card(&["FN:Choir", "KIND:group", "MEMBER:z"]);
    for (content_type, charset, bytes) in [
        ("text/vcard", "utf-16be", big_endian),
        ("text/vcard", "utf-16le", little_endian(&group)),
        (
            "text/csv",
            "utf-16le",
            little_endian("Name,Phone\r\n\u{c5}sa,5550101\r\n"),
        ),
    ] {
        let request = server.request("POST", "/v1/contacts/import");
        let request = request.header("content-type", content_type);
        let problem = expect(send(request.body(bytes.clone())).await, 422).await;
        assert!(problem.to_string().contains(charset), "{problem}");
        let content_type = &format!("{content_type}; charset={charset}");
        assert_eq!(import_as(&server, content_type, bytes).await["rejected"], 0);
    }
    let people = list(&server, "").await;
    assert_eq!(
        names(&people),
        ["\u{c5}sa", "Jos\u{e9} N\u{fa}\u{f1}ez", "Zo\u{eb}"]
    );
    assert_eq!(people[2]["groups"], json!(["Choir"]));
}
