//! `CardDAV`, with the requests that phones and address book programs are known to send.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use reqwest::{Response, StatusCode};
use serde_json::json;

use crate::{
    access::world::World,
    support::{
        nodes::TestNode,
        responses::{body, etag, expect, send},
    },
};

mod device;
mod edits;
mod errors;
mod groups;
mod imported;
mod refusals;
mod renames;
mod restores;
mod stale;

const BOOK: &str = "/dav/contacts/";
const UID: &str = "0F3E7C1A-2B4D-4E6F-8A9B-0C1D2E3F4A5B";

fn card(uid: &str, name: &str, more: &str) -> String {
    format!(
        "BEGIN:VCARD\r\nVERSION:3.0\r\nPRODID:-//Apple Inc.//iOS 17.5//EN\r\nN:;{name};;;\r\nFN:{name}\r\n{more}UID:{uid}\r\n\
         END:VCARD\r\n"
    )
}

/// An address book program.
struct Program<'a>(&'a TestNode);

impl Program<'_> {
    /// Sends a request that is answered with the status of several resources.
    async fn request(&self, method: &str, path: &str, depth: &str, xml: &str) -> String {
        let request = self.0.request(method, path).header("Depth", depth);
        let response = send(request.body(xml.to_owned())).await;
        let status = response.status();
        let text = response.text().await.expect("the response is text");
        assert_eq!(status, StatusCode::MULTI_STATUS, "{text}");
        text
    }

    async fn put(&self, name: &str, condition: (&str, &str), card: &str) -> u16 {
        let request = self.0.request("PUT", &format!("{BOOK}{name}"));
        let request = request
            .header("Content-Type", "text/vcard")
            .header(condition.0, condition.1);
        send(request.body(card.to_owned())).await.status().as_u16()
    }

    async fn get(&self, name: &str) -> (String, String) {
        let response = self.0.get(&format!("{BOOK}{name}")).await;
        assert_eq!(response.status(), StatusCode::OK);
        let tag = etag(&response);
        (tag, response.text().await.expect("a card is text"))
    }

    /// Returns the changes since `token`, and the next token.
    async fn changes(&self, token: &str, more: &str) -> (String, String) {
        let xml = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?><A:sync-collection xmlns:A=\"DAV:\"><A:sync-token>{token}</A:sync-token>\
             <A:sync-level>1</A:sync-level>{more}<A:prop><A:getetag/></A:prop></A:sync-collection>"
        );
        let text = self.request("REPORT", BOOK, "1", &xml).await;
        let token = between(&text, "<sync-token>", "</sync-token>");
        (text, token)
    }
}

fn between(text: &str, start: &str, end: &str) -> String {
    let (_, rest) = text.split_once(start).expect(start);
    let (found, _) = rest.split_once(end).expect(end);
    found.to_owned()
}

async fn status(response: impl Future<Output = Response>) -> u16 {
    response.await.status().as_u16()
}

#[tokio::test]
async fn an_iphone_finds_the_address_book_and_reads_it() {
    let server = TestNode::start_api().await;
    let phone = Program(&server);
    let who = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<A:propfind xmlns:A=\"DAV:\">\n  <A:prop>\n    \
               <A:current-user-principal/>\n    <A:principal-URL/>\n    <A:resourcetype/>\n  </A:prop>\n</A:propfind>\n";
    // The client follows the redirection.
    let found = phone
        .request("PROPFIND", "/.well-known/carddav", "0", who)
        .await;
    let principal = between(&found, "<current-user-principal><href>", "</href>");
    let options = send(server.request("OPTIONS", &principal)).await;
    assert_eq!(options.status(), StatusCode::OK);
    let supported = options.headers()["dav"].to_str().expect("ASCII");
    assert!(supported.contains("addressbook"), "{supported}");
    let home = "<A:propfind xmlns:A=\"DAV:\"><A:prop><B:addressbook-home-set xmlns:B=\"urn:ietf:params:xml:ns:carddav\"/>\
                <B:directory-gateway xmlns:B=\"urn:ietf:params:xml:ns:carddav\"/><A:displayname/>\
                <C:email-address-set xmlns:C=\"http://calendarserver.org/ns/\"/><A:principal-collection-set/></A:prop></A:propfind>";
    let found = phone.request("PROPFIND", &principal, "0", home).await;
    let home = between(&found, "<C:addressbook-home-set><href>", "</href>");
    assert!(found.contains("<S:email-address-set/>"), "{found}");
    let books = "<A:propfind xmlns:A=\"DAV:\"><A:prop><A:add-member/><D:bulk-requests xmlns:D=\"http://me.com/_namespace/\"/>\
                 <A:current-user-privilege-set/><A:displayname/><A:owner/><A:resourcetype/><A:supported-report-set/>\
                 <A:sync-token/><C:getctag xmlns:C=\"http://calendarserver.org/ns/\"/></A:prop></A:propfind>";
    let found = phone.request("PROPFIND", &home, "1", books).await;
    assert!(
        found.contains("<href>/dav/contacts/</href>") && found.contains("<C:addressbook/>"),
        "{found}"
    );
    assert!(
        found.contains("<bulk-requests xmlns=\"http://me.com/_namespace/\"/>"),
        "{found}"
    );
    let name = format!("{UID}.vcf");
    let sent = card(UID, "Ada", "TEL;type=CELL;type=VOICE;type=pref:+1 555\r\n");
    assert_eq!(phone.put(&name, ("If-None-Match", "*"), &sent).await, 201);
    let (list, token) = phone.changes("", "").await;
    assert!(
        list.contains(&format!("<href>{BOOK}{name}</href>")),
        "{list}"
    );
    let get = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<B:addressbook-multiget xmlns:B=\"urn:ietf:params:xml:ns:carddav\">\n\
         <A:prop xmlns:A=\"DAV:\">\n<A:getetag/>\n<B:address-data/>\n</A:prop>\n<A:href xmlns:A=\"DAV:\">{BOOK}{name}</A:href>\n\
         <A:href xmlns:A=\"DAV:\">{BOOK}gone.vcf</A:href></B:addressbook-multiget>\n"
    );
    let got = phone.request("REPORT", BOOK, "1", &get).await;
    assert!(
        got.contains("TEL;type=CELL;type=VOICE;type=pref:+1 555\n"),
        "{got}"
    );
    assert!(got.contains("gone.vcf</href><status>HTTP/1.1 404"), "{got}");
    let (nothing, _) = phone.changes(&token, "").await;
    assert!(!nothing.contains("<response>"), "{nothing}");
    server.shutdown().await;
}

#[tokio::test]
async fn a_program_gets_only_what_has_changed_since_its_position() {
    let server = TestNode::start_api().await;
    let program = Program(&server);
    for name in ["a", "b", "c"] {
        let sent = card(name, name, "");
        assert_eq!(
            program
                .put(&format!("{name}.vcf"), ("If-None-Match", "*"), &sent)
                .await,
            201
        );
    }
    let (_, token) = program.changes("", "").await;
    assert_eq!(status(server.delete("/dav/contacts/a.vcf")).await, 204);
    assert_eq!(status(server.delete("/dav/contacts/a.vcf")).await, 404);
    let contact = json!({"name": "Grace", "emails": [{"address": "g@example.org"}]});
    expect(
        server.json("PUT", "/v1/contacts/grace", &contact).await,
        201,
    )
    .await;
    let (changes, next) = program.changes(&token, "").await;
    assert!(
        changes.contains("a.vcf</href><status>HTTP/1.1 404"),
        "{changes}"
    );
    assert!(changes.contains("~grace.vcf</href><propstat>"), "{changes}");
    assert_eq!(changes.matches("<response>").count(), 2, "{changes}");
    assert!(!program.changes(&next, "").await.0.contains("<response>"));
    // In pages, as DAVx5 asks for them.
    let limit = "<A:limit><A:nresults>2</A:nresults></A:limit>";
    let (first, token) = program.changes("", limit).await;
    assert!(
        first.contains("HTTP/1.1 507") && first.matches("<propstat>").count() == 2,
        "{first}"
    );
    let (second, _) = program.changes(&token, limit).await;
    assert!(
        !second.contains("HTTP/1.1 507") && second.matches("<propstat>").count() == 1,
        "{second}"
    );
    let foreign = "<sync-collection xmlns=\"DAV:\"><sync-token>http://other/1</sync-token><prop/></sync-collection>";
    let refused = send(server.request("REPORT", BOOK).body(foreign)).await;
    assert_eq!(refused.status(), StatusCode::BAD_REQUEST);
    assert!(
        refused
            .text()
            .await
            .expect("XML")
            .contains("<valid-sync-token/>")
    );
    server.shutdown().await;
}

#[tokio::test]
async fn thunderbird_synchronizes_by_the_tag_of_the_address_book() {
    let server = TestNode::start_api().await;
    let program = Program(&server);
    let list = "<propfind xmlns=\"DAV:\" xmlns:d=\"DAV:\" xmlns:cs=\"http://calendarserver.org/ns/\" \
                xmlns:card=\"urn:ietf:params:xml:ns:carddav\">\n<prop>\n<resourcetype/>\n<getetag/>\n<cs:getctag/>\n</prop>\n</propfind>";
    let before = program.request("PROPFIND", BOOK, "1", list).await;
    let sent = card("t1", "Tom", "NICKNAME:tom\r\nTEL:1\r\n");
    // It sends no precondition, but returns the properties that it does not know.
    assert_eq!(program.put("t1.vcf", ("Accept", "*/*"), &sent).await, 201);
    let after = program.request("PROPFIND", BOOK, "1", list).await;
    let tag = |text: &str| between(text, "<S:getctag>", "</S:getctag>");
    assert_ne!(tag(&before), tag(&after));
    assert_eq!(after.matches("<getetag>").count(), 1, "{after}");
    let (_, fetched) = program.get("t1.vcf").await;
    let note = json!({"note": "a note"});
    let id = body(server.get("/v1/contacts").await).await["items"][0]["id"].clone();
    let path = format!("/v1/contacts/{}", id.as_str().expect("a text"));
    expect(server.json("PATCH", &path, &note).await, 200).await;
    let edited = fetched
        .replace("TEL:1\r\n", "")
        .replace("NICKNAME:tom", "NICKNAME:tommy");
    assert_eq!(program.put("t1.vcf", ("Accept", "*/*"), &edited).await, 204);
    let contact = body(server.get(&path).await).await;
    assert_eq!(contact["note"], "a note", "{contact}");
    assert_eq!(contact["nickname"], "tommy", "{contact}");
    assert_eq!(
        (&contact["phones"], &contact["conflicts"]),
        (&json!([]), &json!(0)),
        "{contact}"
    );
    server.shutdown().await;
}

#[tokio::test]
async fn a_query_finds_cards_and_a_card_is_served_in_both_versions() {
    let server = TestNode::start_api().await;
    let program = Program(&server);
    for name in ["Ada Lovelace", "Ada Byron", "Tom"] {
        let uid = name.replace(' ', "-");
        let sent = card(&uid, name, "BDAY:1815-12-10\r\n");
        assert_eq!(
            program
                .put(&format!("{uid}.vcf"), ("If-None-Match", "*"), &sent)
                .await,
            201
        );
    }
    let query = |limit: &str| {
        format!(
            "<C:addressbook-query xmlns:D=\"DAV:\" xmlns:C=\"urn:ietf:params:xml:ns:carddav\"><D:prop><D:getetag/>\
             <C:address-data content-type=\"text/vcard\" version=\"4.0\"/></D:prop><C:filter><C:prop-filter name=\"FN\">\
             <C:text-match collation=\"i;unicode-casemap\" match-type=\"starts-with\">ADA</C:text-match></C:prop-filter></C:filter>\
             {limit}</C:addressbook-query>"
        )
    };
    let found = program.request("REPORT", BOOK, "1", &query("")).await;
    assert_eq!(found.matches("VERSION:4.0\n").count(), 2, "{found}");
    assert!(found.contains("BDAY:18151210\n"), "{found}");
    let limit = "<C:limit><C:nresults>1</C:nresults></C:limit>";
    let found = program.request("REPORT", BOOK, "1", &query(limit)).await;
    assert!(
        found.matches("<propstat>").count() == 1 && found.contains("507"),
        "{found}"
    );
    let four = server
        .request("GET", "/dav/contacts/Tom.vcf")
        .header("Accept", "text/vcard; version=\"4.0\"");
    let text = send(four).await.text().await.expect("a card is text");
    assert!(text.contains("VERSION:4.0\r\n"), "{text}");
    server.shutdown().await;
}

#[tokio::test]
async fn harmful_and_wrong_requests_get_a_clear_refusal() {
    let server = TestNode::start_api()
        .limits(|limits| limits.max_body_bytes = 16 << 20)
        .await;
    let hrefs = format!("<D:href>{BOOK}a.vcf</D:href>").repeat(100_000);
    let multiget = format!(
        "<C:addressbook-multiget xmlns:D=\"DAV:\" xmlns:C=\"urn:ietf:params:xml:ns:carddav\"><D:prop/>{hrefs}</C:addressbook-multiget>"
    );
    let entities = "<!DOCTYPE a [<!ENTITY b \"bb\"><!ENTITY c \"&b;&b;\">]><propfind xmlns=\"DAV:\"><prop>&c;</prop></propfind>";
    let all = "<propfind xmlns=\"DAV:\"><allprop/></propfind>";
    for (method, depth, xml, expected, fragment) in [
        ("REPORT", "1", multiget.as_str(), 400, "fewer cards"),
        ("PROPFIND", "1", entities, 400, "document types"),
        ("PROPFIND", "1", "<propfind", 400, "not XML"),
        ("PROPFIND", "infinity", all, 403, "propfind-finite-depth"),
        (
            "REPORT",
            "0",
            "<expand-property xmlns=\"DAV:\"/>",
            403,
            "supported-report",
        ),
        ("MKCOL", "0", "", 405, ""),
    ] {
        let path = if depth == "infinity" { "/dav/" } else { BOOK };
        let request = server.request(method, path).header("Depth", depth);
        let response = send(request.body(xml.to_owned())).await;
        let status = response.status().as_u16();
        let text = response.text().await.expect("the response is text");
        assert!(
            status == expected && text.contains(fragment),
            "{method} {status} {text}"
        );
    }
    let program = Program(&server);
    let none = ("If-None-Match", "*");
    for (name, text, expected) in [
        ("a.vcf", "no card", 403),
        ("a.vcf", &card("a", "A", "").repeat(2), 403),
        ("a.vcf", "BEGIN:VCARD\r\nFN:A\r\n", 403),
        ("a%0A.vcf", &card("a", "A", ""), 400),
        ("a.vcf", &card("a", "A", ""), 201),
    ] {
        assert_eq!(program.put(name, none, text).await, expected, "{name}");
    }
    assert_eq!(status(server.get("/dav/elsewhere")).await, 404);
    server.shutdown().await;
}

#[tokio::test]
async fn an_access_token_is_the_password_and_its_rights_apply() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let read = world.limited(&admin, "read", "contacts", "").await;
    let write = world.limited(&admin, "write", "contacts", "").await;
    let other = world.limited(&admin, "write", "kv", "").await;
    let call = async |password: &str, method: &str, path: &str| {
        let login = BASE64_STANDARD.encode(format!("ada@example.org:{password}"));
        let request = world.request(0, "", method, path).header("Depth", "0");
        let request = request.header("Authorization", format!("Basic {login}"));
        let sent = if method == "PUT" {
            card("a", "Ada", "")
        } else {
            String::new()
        };
        send(request.body(sent)).await
    };
    let challenge = send(world.request(0, "", "PROPFIND", BOOK)).await;
    assert_eq!(challenge.status(), StatusCode::UNAUTHORIZED);
    let scheme = challenge.headers()["www-authenticate"]
        .to_str()
        .expect("ASCII")
        .to_owned();
    assert!(scheme.starts_with("Basic "), "{scheme}");
    for (password, method, expected) in [
        (&read, "PROPFIND", 207),
        (&read, "OPTIONS", 200),
        (&read, "PUT", 403),
        (&write, "PUT", 201),
        (&write, "GET", 200),
        (&other, "PROPFIND", 403),
        (&other, "PUT", 403),
        (&"wrong".to_owned(), "PROPFIND", 401),
    ] {
        let path = if method == "PROPFIND" {
            BOOK
        } else {
            "/dav/contacts/a.vcf"
        };
        let response = call(password, method, path).await;
        let actual = response.status().as_u16();
        assert_eq!(
            actual,
            expected,
            "{method} {}",
            response.text().await.expect("text")
        );
    }
    let refused = call(&read, "PUT", "/dav/contacts/a.vcf").await.text().await;
    assert!(refused.expect("text").contains("with the role write"));
    let privileges = call(&read, "PROPFIND", BOOK)
        .await
        .text()
        .await
        .expect("XML");
    assert!(
        privileges.contains("<read/>") && !privileges.contains("<write/>"),
        "{privileges}"
    );
    // Elsewhere a password is no token, because a browser would send it by itself.
    assert_eq!(
        call(&write, "GET", "/v1/contacts").await.status(),
        StatusCode::UNAUTHORIZED
    );
    for _ in 0..30 {
        call("guess", "PROPFIND", BOOK).await;
    }
    assert_eq!(
        call("guess", "PROPFIND", BOOK).await.status(),
        StatusCode::TOO_MANY_REQUESTS
    );
    assert_eq!(
        call(&read, "PROPFIND", BOOK).await.status(),
        StatusCode::MULTI_STATUS
    );
    world.close().await;
}

#[tokio::test]
async fn the_address_book_can_be_renamed() {
    let server = TestNode::start_api().await;
    let program = Program(&server);
    let rename = |change: &str| {
        format!(
            "<propertyupdate xmlns=\"DAV:\"><{change}><prop><displayname>Crew &amp; Co</displayname></prop></{change}></propertyupdate>"
        )
    };
    let propfind = "<propfind xmlns=\"DAV:\"><prop><displayname/></prop></propfind>";
    for (change, name) in [("set", "Crew &amp; Co"), ("remove", "Contacts")] {
        let changed = program
            .request("PROPPATCH", BOOK, "0", &rename(change))
            .await;
        assert!(changed.contains("200 OK"), "{changed}");
        let found = program.request("PROPFIND", BOOK, "1", propfind).await;
        assert!(
            found.contains(&format!("<displayname>{name}</displayname>")),
            "{found}"
        );
        assert_eq!(
            found.matches("<response>").count(),
            1,
            "the settings are no card: {found}"
        );
    }
    let fixed =
        "<propertyupdate xmlns=\"DAV:\"><set><prop><resourcetype/></prop></set></propertyupdate>";
    assert!(
        program
            .request("PROPPATCH", BOOK, "0", fixed)
            .await
            .contains("403 Forbidden")
    );
    server.shutdown().await;
}

#[tokio::test]
async fn a_repeated_property_is_answered_once_and_too_many_are_refused() {
    let server = TestNode::start_api().await;
    let asking = |times| {
        let names = "<displayname/>".repeat(times);
        format!("<propfind xmlns=\"DAV:\"><prop>{names}</prop></propfind>")
    };
    let found = Program(&server)
        .request("PROPFIND", BOOK, "0", &asking(100))
        .await;
    assert_eq!(found.matches("<displayname>").count(), 1, "{found}");
    let request = server.request("PROPFIND", BOOK).header("Depth", "0");
    assert_eq!(status(send(request.body(asking(1_000)))).await, 400);
}
