//! Edits of address book programs, while somebody else changes the same contacts.

use serde_json::json;

use super::{BOOK, Program, between, card, status};
use crate::{
    access::world::World,
    support::{
        nodes::TestNode,
        responses::{body, expect, send},
        wait::until,
    },
};

#[tokio::test]
async fn an_edit_of_an_older_card_is_merged_or_refused_as_the_setting_says() {
    for merges in [true, false] {
        let server = TestNode::start_api().merges_cards(merges).await;
        let program = Program(&server);
        let sent = card("m1", "Max", "TITLE:Cook\r\n");
        assert_eq!(
            program.put("m1.vcf", ("If-None-Match", "*"), &sent).await,
            201
        );
        let (tag, fetched) = program.get("m1.vcf").await;
        let other = fetched.replace("TITLE:Cook", "TITLE:Baker");
        assert_eq!(program.put("m1.vcf", ("If-Match", &tag), &other).await, 204);
        let edited = fetched.replace("END:VCARD", "NOTE:tall\r\nEND:VCARD");
        let merged = program.put("m1.vcf", ("If-Match", &tag), &edited).await;
        assert_eq!(merged, if merges { 204 } else { 412 });
        let (_, now) = program.get("m1.vcf").await;
        assert!(now.contains("TITLE:Baker"), "{now}");
        assert_eq!(now.contains("NOTE:tall"), merges, "{now}");
        // A deletion of an older card is refused, so the edits that the person had not seen stay.
        let delete = server
            .request("DELETE", "/dav/contacts/m1.vcf")
            .header("If-Match", tag);
        assert_eq!(status(send(delete)).await, 412);
        let again = program.put("m1.vcf", ("If-None-Match", "*"), &sent).await;
        assert_eq!(again, if merges { 204 } else { 412 });
        let renamed = program.put("m2.vcf", ("If-None-Match", "*"), &sent).await;
        assert_eq!(renamed, if merges { 204 } else { 409 });
        server.shutdown().await;
    }
}

pub(super) fn group(name: &str, members: &[&str]) -> String {
    let members = members
        .iter()
        .map(|uid| format!("X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:{uid}\r\n"));
    format!(
        "BEGIN:VCARD\r\nVERSION:3.0\r\nPRODID:-//Apple Inc.//macOS 14.5//EN\r\nN:{name};;;;\r\nFN:{name}\r\n\
         X-ADDRESSBOOKSERVER-KIND:group\r\n{}UID:g1\r\nEND:VCARD\r\n",
        members.collect::<String>()
    )
}

#[tokio::test]
async fn a_group_of_a_mac_is_a_group_of_contacts() {
    let server = TestNode::start_api().await;
    let mac = Program(&server);
    let none = ("If-None-Match", "*");
    for (uid, name) in [("a1", "Ada"), ("b1", "Bob"), ("c1", "Cleo")] {
        assert_eq!(
            mac.put(&format!("{uid}.vcf"), none, &card(uid, name, ""))
                .await,
            201
        );
    }
    // The last member has no card yet.
    assert_eq!(
        mac.put("g1.vcf", none, &group("Crew", &["a1", "b1", "d1"]))
            .await,
        201
    );
    let crew = async |name: &str| {
        let list = body(server.get(&format!("/v1/contacts?group={name}")).await).await;
        let names = list["items"].as_array().expect("a list").iter();
        names
            .map(|contact| contact["name"].as_str().expect("a name").to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(crew("Crew").await, ["Ada", "Bob"]);
    assert_eq!(mac.put("d1.vcf", none, &card("d1", "Dan", "")).await, 201);
    assert_eq!(crew("Crew").await, ["Ada", "Bob", "Dan"]);
    let all = body(server.get("/v1/contacts").await).await;
    assert_eq!(
        all["items"].as_array().map(Vec::len),
        Some(4),
        "a group is no contact: {all}"
    );

    // Somebody else adds a contact to the group, and the Mac is told that the card of the group has
    // changed.
    let (tag, fetched) = mac.get("g1.vcf").await;
    assert!(
        fetched.contains("X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:d1\r\n"),
        "{fetched}"
    );
    let (_, token) = mac.changes("", "").await;
    let cleo = all["items"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|contact| contact["name"] == "Cleo");
    let path = format!(
        "/v1/contacts/{}",
        cleo.expect("a contact")["id"].as_str().expect("an id")
    );
    expect(
        server
            .json("PATCH", &path, &json!({"groups": ["Crew"]}))
            .await,
        200,
    )
    .await;
    let (changes, _) = mac.changes(&token, "").await;
    assert!(
        changes.contains("c1.vcf") && changes.contains("g1.vcf"),
        "{changes}"
    );

    // Before it has seen that, the Mac removes another member and renames the group.
    let edited = group("Sailors", &["a1", "d1"]);
    assert_eq!(mac.put("g1.vcf", ("If-Match", &tag), &edited).await, 204);
    assert_eq!(crew("Sailors").await, ["Ada", "Cleo", "Dan"]);
    assert_eq!(crew("Crew").await, [] as [String; 0]);
    let four = server
        .request("GET", "/dav/contacts/g1.vcf")
        .header("Accept", "text/vcard; version=4.0");
    let four = send(four).await.text().await.expect("a card is text");
    assert!(
        four.contains("\r\nKIND:group\r\n") && four.contains("\r\nMEMBER:urn:uuid:a1\r\n"),
        "{four}"
    );
    assert_eq!(status(server.delete("/dav/contacts/g1.vcf")).await, 204);
    assert_eq!(crew("Sailors").await, [] as [String; 0]);
    assert_eq!(status(server.get("/dav/contacts/g1.vcf")).await, 404);
    server.shutdown().await;
}

#[tokio::test]
async fn a_program_goes_on_at_another_node_with_its_position_and_its_older_card() {
    let world = World::with_nodes(2).await;
    let text = async |node: usize, request: (&str, &str), headers: &[(&str, &str)], sent: &str| {
        let request = world.request(node, "", request.0, request.1);
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        let response = send(request.body(sent.to_owned())).await;
        assert!(response.status().is_success(), "{response:?}");
        response.text().await.expect("the response is text")
    };
    let path = format!("{BOOK}w1.vcf");
    let list = "<sync-collection xmlns=\"DAV:\"><sync-token>POSITION</sync-token><prop><getetag/></prop></sync-collection>";
    let sent = card("w1", "Wes", "TITLE:Cook\r\n");
    text(0, ("PUT", &path), &[("If-None-Match", "*")], &sent).await;
    let first = text(0, ("REPORT", BOOK), &[], &list.replace("POSITION", "")).await;
    let tag = between(&first, "<getetag>", "</getetag>");
    let token = between(&first, "<sync-token>", "</sync-token>");
    let read = text(0, ("GET", &path), &[], "").await;
    let read = read.replace("\r\n ", "");
    // The second node never has the version that the program edits: it is replaced before it gets
    // there, or after.
    let other = read.replace("TITLE:Cook", "TITLE:Baker");
    text(0, ("PUT", &path), &[("If-Match", &tag)], &other).await;
    until("the card on the other node", async || {
        let there = send(world.request(1, "", "GET", &path))
            .await
            .text()
            .await
            .expect("text");
        if there.contains("Baker") {
            Ok(())
        } else {
            Err(there)
        }
    })
    .await;
    let lines = read
        .split_inclusive("\r\n")
        .filter(|line| !line.starts_with("X-GRAPEVINE"));
    let edited = lines
        .collect::<String>()
        .replace("END:VCARD", "NOTE:tall\r\nEND:VCARD");
    text(1, ("PUT", &path), &[("If-Match", &tag)], &edited).await;
    let merged = text(1, ("GET", &path), &[], "").await;
    assert!(
        merged.contains("TITLE:Baker") && merged.contains("NOTE:tall"),
        "{merged}"
    );
    let changes = text(1, ("REPORT", BOOK), &[], &list.replace("POSITION", &token)).await;
    assert_eq!(changes.matches("<getetag>").count(), 1, "{changes}");
    world.close().await;
}
