//! Large imports: the node reads ahead a bounded amount, and a file that is cut off changes
//! nothing.

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::import::{card, import};
use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

#[tokio::test]
async fn many_cards_are_imported_and_reported_in_order() {
    let server = TestNode::start_api().await;
    let file: String = (0..1_500)
        .map(|n| card(&format!("FN:Person {n}")))
        .collect();
    let report = import(&server, file).await;
    assert_eq!(report["created"], 1_500);
    let cards = report["cards"].as_array().expect("cards");
    for (index, card) in cards.iter().enumerate() {
        assert_eq!(card["index"], index);
        assert_eq!(card["name"], format!("Person {index}"));
    }
}

#[tokio::test]
async fn a_large_file_is_imported_and_one_above_the_limit_is_refused() {
    let limited = |limits: &mut grapevine_http::HttpLimits| limits.max_import_bytes = 1_024 * 1_024;
    let server = TestNode::start_api().limits(limited).await;
    let note = format!("FN:Ada\r\nNOTE:{}", "x".repeat(60_000));
    let file: String = (0..10).map(|n| card(&format!("{note}{n}"))).collect();
    assert!(file.len() > 2 * crate::support::nodes::MAX_BODY_BYTES);
    assert_eq!(import(&server, file.clone()).await["created"], 10);
    let request = server.request("POST", "/v1/contacts/import");
    let response = send(request.body(file.repeat(2))).await;
    expect_problem(response, 413, Some("body")).await;
}

#[tokio::test]
async fn a_property_of_fifty_megabytes_is_rejected_and_the_next_card_is_imported() {
    let server = TestNode::start_api().await;
    let huge = format!("FN:Huge\r\nNOTE:{}", "x".repeat(50 * 1_024 * 1_024));
    let report = import(&server, [card("FN:A"), card(&huge), card("FN:B")].concat()).await;
    assert_eq!(report["created"], 2, "{report}");
    let problem = report["cards"][1]["problem"].as_str().expect("a problem");
    assert_eq!(problem, "the card has more than 8388608 bytes");
    assert_eq!(report["cards"][2]["name"], "B");
}

#[tokio::test]
async fn a_body_that_is_cut_off_changes_nothing() {
    let server = TestNode::start_api().await;
    let mut stream = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    let head =
        "POST /v1/contacts/import HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100000\r\n\r\n";
    let sent = [head, &card("FN:Ada")].concat();
    stream
        .write_all(sent.as_bytes())
        .await
        .expect("the server reads");
    stream.shutdown().await.expect("the connection is open");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("a response");
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
    let listed = expect(server.get("/v1/contacts").await, 200).await;
    assert_eq!(listed["items"], json!([]));
}

#[tokio::test]
async fn an_import_can_report_each_card_as_soon_as_it_is_decided() {
    let server = TestNode::start_api().await;
    let post = |body: String| {
        let request = server.request("POST", "/v1/contacts/import");
        send(request.header("accept", "application/x-ndjson").body(body))
    };
    let file = [card("FN:A"), card("X-NOTHING:1"), card("FN:B")].concat();
    let response = post(file).await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "application/x-ndjson");
    let text = response.text().await.expect("text");
    let lines: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let statuses: Vec<&str> = lines[..3]
        .iter()
        .map(|line| line["status"].as_str().expect("a status"))
        .collect();
    assert_eq!(statuses, ["created", "rejected", "created"]);
    let summary = json!({
        "created": 2, "updated": 0, "unchanged": 0, "groups": 0, "rejected": 1, "rejected_values": 0, "stray_lines": 0,
        "import_id": lines[3]["summary"]["import_id"].as_str().expect("the import has written"),
        "group": lines[3]["summary"]["group"].as_str().expect("the import has a group"),
        "file": {"format": "vcard", "charset": "UTF-8", "columns": [], "fields": []},
    });
    assert_eq!(lines[3]["summary"], summary);
    // The token in the last line covers the writes of the import.
    let token = lines[3]["token"].as_str().expect("a token").to_owned();
    let request = server
        .request("GET", "/v1/contacts")
        .header("grapevine-token", token);
    let listed = expect(send(request).await, 200).await;
    assert_eq!(listed["items"].as_array().expect("items").len(), 2);
    let text = post("nothing".to_owned()).await.text().await.expect("text");
    let last: Value = serde_json::from_str(text.trim()).expect("JSON");
    assert_eq!(last["problem"]["field"], "body", "{last}");
}
