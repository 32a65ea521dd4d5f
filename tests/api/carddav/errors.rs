//! Statuses, conditions and paths, as the RFCs prescribe them.

use super::{BOOK, card};
use crate::{access::world::World, support::responses::send};

#[tokio::test]
async fn each_response_has_its_condition_and_the_path_of_the_proxy() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let reader = world.limited(&admin, "read", "contacts", "crew*").await;
    let crew = world.limited(&admin, "write", "contacts", "crew*").await;
    let ada = card("a", "Ada", "");
    let path = "/dav/contacts/a.vcf";
    let multiget = "<C:addressbook-multiget xmlns='DAV:' xmlns:C='urn:ietf:params:xml:ns:carddav'>\
        <prop><C:address-data/></prop><href>/gv/dav/contacts/a.vcf</href></C:addressbook-multiget>";
    for (token, method, path, body, status, part) in [
        (&admin, "PUT", path, ada.as_str(), 201, ""),
        (&crew, "PUT", path, &ada, 403, "<need-privileges>"),
        (&reader, "PUT", path, &ada, 403, "<need-privileges>"),
        (&reader, "DELETE", path, "", 403, "<unbind/>"),
        (&String::new(), "PROPFIND", "/", "", 401, "<error "),
        (&admin, "PUT", "/dav/other/a.vcf", &ada, 409, "<error "),
        (
            &admin,
            "REPORT",
            "/dav/",
            multiget,
            403,
            "<supported-report/>",
        ),
        (&admin, "REPORT", path, multiget, 207, "FN:Ada"),
        (
            &admin,
            "PROPFIND",
            "/",
            "",
            207,
            "<href>/gv/dav/principal/<",
        ),
        (&admin, "PROPFIND", BOOK, "", 207, "<bind/>"),
        (&crew, "PROPFIND", BOOK, "", 207, "<write-content/>"),
    ] {
        let request = world.request(0, token, method, path).body(body.to_owned());
        let response = send(request.header("X-Forwarded-Prefix", "/gv")).await;
        assert_eq!(response.status(), status, "{method} {path}");
        let text = response.text().await.expect("the response is text");
        assert!(
            text.contains(part) && !text.contains("<href>/dav"),
            "{text}"
        );
        assert!(*token == admin || !text.contains("<bind/>"), "{text}");
    }
    assert_eq!(
        world
            .status(&admin, "OPTIONS", "/.well-known/carddav/")
            .await,
        200
    );
    world.close().await;
}
