//! Each header that changes the meaning of a write is obeyed or refused.

use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

const HEADERS: [(&str, &str); 10] = [
    ("If-Match", "\"other\""),
    ("If-None-Match", "*"),
    ("Idempotency-Key", "key"),
    ("Grapevine-Lease", "lease"),
    ("Grapevine-Fencing-Token", "1"),
    ("Grapevine-Write-Concern", "2"),
    ("Grapevine-Expires", "2100-01-01T00:00:00Z"),
    ("If-Unmodified-Since", "Sat, 01 Jan 2000 00:00:00 GMT"),
    ("If", "([\"other\"])"),
    ("Content-Range", "bytes 0-1/4"),
];

#[tokio::test]
async fn each_write_refuses_the_headers_that_its_description_lacks() {
    let server = TestNode::start_api().await;
    let description = expect(server.get("/openapi.json").await, 200).await;
    let mut refusals = 0;
    for (pattern, operations) in description["paths"].as_object().expect("there are paths") {
        let path = pattern.replace(['{', '}'], "");
        let operations = operations.as_object().expect("a path has operations");
        for (method, operation) in operations.iter().filter(|(method, _)| *method != "get") {
            for (name, value) in HEADERS {
                let mut parameters = operation["parameters"].as_array().into_iter().flatten();
                if parameters.any(|parameter| parameter["name"] == name) {
                    continue;
                }
                let request = server
                    .request(&method.to_uppercase(), &path)
                    .header(name, value);
                let response = send(request).await;
                assert_eq!(response.status(), 422, "{method} {path} with {name}");
                assert_eq!(expect(response, 422).await["field"], name);
                refusals += 1;
            }
        }
    }
    assert!(refusals > 400, "{refusals}");
}

#[tokio::test]
async fn a_card_is_not_written_under_a_header_that_it_would_ignore() {
    let server = TestNode::start_api().await;
    let card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:ann\r\nFN:Ann\r\nEND:VCARD\r\n";
    let put = || {
        server
            .request("PUT", "/dav/contacts/ann.vcf")
            .header("Content-Type", "text/vcard")
            .body(card)
    };
    assert_eq!(send(put()).await.status(), 201);
    // A condition with a tag tells how the card merges: see `docs/interfaces/carddav.md`.
    for (name, value) in HEADERS
        .into_iter()
        .filter(|(name, _)| !name.ends_with("-Match"))
    {
        assert!(
            !send(put().header(name, value)).await.status().is_success(),
            "{name}"
        );
    }
}
