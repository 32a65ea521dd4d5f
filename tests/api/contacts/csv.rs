//! Import and export of contacts as CSV.

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

async fn post(server: &TestNode, query: &str, file: &[u8]) -> reqwest::Response {
    let request = server
        .request("POST", &format!("/v1/contacts/import{query}"))
        .header("content-type", "text/csv");
    send(request.body(file.to_vec())).await
}

async fn import(server: &TestNode, file: &str) -> Value {
    expect(post(server, "?group=", file.as_bytes()).await, 200).await
}

async fn names(server: &TestNode) -> Vec<String> {
    let listed = expect(server.get("/v1/contacts").await, 200).await;
    let items = listed["items"].as_array().expect("items").iter();
    items
        .map(|item| item["name"].as_str().expect("a name").to_owned())
        .collect()
}

#[tokio::test]
async fn the_same_rows_make_the_same_contacts_again_and_on_another_node() {
    let file = "First Name,Last Name,Mobile Phone,Shoe Size\nAda,Lovelace,1,36\nEve,,2,\n";
    let server = TestNode::start_api().await;
    let other = TestNode::start_api().await;
    let first = import(&server, file).await;
    assert_eq!(first["created"], 2, "{first}");
    assert_eq!(first["ignored_columns"], json!(["Shoe Size"]));
    assert_eq!(
        first["cards"][0]["taken"],
        json!(["First Name", "Last Name", "Mobile Phone"])
    );
    let there = import(&other, file).await;
    assert_eq!(there["cards"][0]["id"], first["cards"][0]["id"]);
    let at = format!(
        "/v1/contacts/{}",
        first["cards"][0]["id"].as_str().expect("an id")
    );
    expect(
        server.json("PATCH", &at, &json!({"name": "Ada L."})).await,
        200,
    )
    .await;
    assert_eq!(import(&server, file).await["unchanged"], 2);
    assert_eq!(names(&server).await, ["Ada L.", "Eve"]);
}

#[tokio::test]
async fn a_broken_file_is_refused_and_a_bad_row_is_rejected_alone() {
    let server = TestNode::start_api().await;
    for (file, line, column) in [("Notes\nx\n", 1, 1), ("", 1, 1)] {
        let response = post(&server, "", file.as_bytes()).await;
        let problem = expect_problem(response, 422, Some("body")).await;
        assert_eq!(
            (&problem["line"], &problem["column"]),
            (&json!(line), &json!(column))
        );
    }
    let map = post(&server, "?map=Name%3Dshoe", b"Name\nAda\n").await;
    expect_problem(map, 400, Some("map")).await;
    let request = server.request("POST", "/v1/contacts/import?map=a%3Dname");
    expect_problem(send(request.body("x")).await, 400, Some("map")).await;
    assert_eq!(names(&server).await, [] as [String; 0]);
    // A bad row is reported, and the others are imported.
    let report = import(&server, "Name,Notes\nAda,x\nEve,y,z\n,y\n").await;
    assert_eq!(
        (&report["created"], &report["rejected"]),
        (&json!(1), &json!(2))
    );
    let problem = report["cards"][1]["problem"].as_str().expect("a problem");
    assert_eq!(problem, "row 3 has 3 columns, and the header has 2");
}

#[tokio::test]
async fn a_request_can_name_the_charset_and_the_columns() {
    let server = TestNode::start_api().await;
    let request = server
        .request(
            "POST",
            "/v1/contacts/import?map=Nom%3Dname%3BTel%3Dphone%3Ahome",
        )
        .header("content-type", "text/csv; charset=ISO-8859-1");
    let file = b"Nom;Tel\nAndr\xe9;1\n".to_vec();
    let report = expect(send(request.body(file)).await, 200).await;
    assert_eq!(report["cards"][0]["name"], "Andr\u{e9}");
    assert_eq!(report["file"]["delimiter"], ";");
    let silent = post(&server, "", b"Name\nAda\nAndr\xe9\n").await;
    assert_eq!(expect(silent, 422).await["needs"], "charset");
    let tie = b"Nimi,x;y\nAda Berg,1;2\n";
    let unclear = expect(post(&server, "", tie).await, 422).await;
    assert_eq!(unclear["needs"], "delimiter");
    assert_eq!(names(&server).await, ["André"]);
    let chosen = post(&server, "?delimiter=,&map=Nimi=name", tie).await;
    assert_eq!(expect(chosen, 200).await["cards"][0]["name"], "Ada Berg");
}

#[tokio::test]
async fn columns_can_be_mapped_by_position_with_and_without_a_header() {
    let server = TestNode::start_api().await;
    let query = "?map=%231=name;%232=phone:work;%233=ignore";
    for (file, header, ignored, stray_lines) in [
        ("Liste\nWer;Ruf;Notes\nAda;5550101;x", "Ruf", "Notes", 1),
        ("Eve;5550101;x", "", "#3", 0),
    ] {
        let report = expect(post(&server, query, file.as_bytes()).await, 200).await;
        assert_eq!(report["ignored_columns"], json!([ignored]));
        assert_eq!(report["stray_lines"], stray_lines);
        let column = json!({"header": header, "field": "phone:work", "example": "5550101"});
        assert_eq!(report["file"]["columns"][1], column);
    }
    assert_eq!(names(&server).await, ["Ada", "Eve"]);
}

#[tokio::test]
async fn a_csv_export_can_be_imported_without_a_loss() {
    let server = TestNode::start_api().await;
    let phones =
        [1, 2, 3, 4, 5, 6, 7].map(|number| json!({"label": "home", "number": number.to_string()}));
    let ada = json!({
        "name": "Ada, Countess", "note": "two\nlines \"quoted\"", "groups": ["friends"], "address": "a, b",
        "phones": phones, "name_parts": {"given": "Ada", "suffix": "Countess"},
        "urls": [{"label": "blog", "url": "https://ada.example.org/"}],
        "addresses": [{"street": "1"}, {"locality": "2", "label": "home"}, {"street": "3\nx", "country": "y"},
            {"country": "4"}, {"po_box": "5", "label": "work"}],
    });
    let before = expect(server.json("PUT", "/v1/contacts/ada", &ada).await, 201).await;
    let response = server.get("/v1/contacts/export?format=csv").await;
    let media_type = response.headers()["content-type"].clone();
    assert_eq!(media_type, "text/csv; charset=utf-8; header=present");
    let file = response.text().await.expect("the response is UTF-8");
    assert!(
        file.starts_with("\u{feff}Id,Name,Last Name,First Name,"),
        "{file}"
    );
    let other = TestNode::start_api().await;
    assert_eq!(import(&other, &file).await["created"], 1);
    let after = expect(other.get("/v1/contacts/ada").await, 200).await;
    for field in [
        "name",
        "name_parts",
        "note",
        "groups",
        "address",
        "phones",
        "urls",
        "addresses",
    ] {
        assert_eq!(after[field], before[field], "{field}");
    }
    // The export of an empty address book still has a header.
    let empty = TestNode::start_api().await;
    let response = empty.get("/v1/contacts/export?format=csv").await;
    let header = response.text().await.expect("the response is UTF-8");
    assert_eq!(header.lines().count(), 1);
    assert_eq!(import(&empty, &header).await["created"], 0);
}

#[tokio::test]
async fn a_csv_row_keeps_what_a_card_left_for_export() {
    let server = TestNode::start_api().await;
    let card = "BEGIN:VCARD\nVERSION:3.0\nUID:9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84\nFN:Ada\nX-SPOUSE:William\nEND:VCARD\n";
    let request = server.request("POST", "/v1/contacts/import");
    expect(send(request.body(card)).await, 200).await;
    let row = "Id,Name\n9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84,Ada L.\n";
    assert_eq!(import(&server, row).await["updated"], 1);
    let at = "/v1/contacts/9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
    let contact = expect(server.get(at).await, 200).await;
    assert_eq!(
        (&contact["name"], &contact["vcard"]),
        (&json!("Ada L."), &json!(["X-SPOUSE"]))
    );
}

#[tokio::test]
async fn the_addresses_of_a_german_list_stay_apart_through_export_and_import() {
    let file = "Vorname,Nachname,Privat: Adresse,Privat: Ort,Dienstlich: Adresse,Organisation\n\
        Ute,Roth,Am Kai 4,Kiel,Werftweg 1,Firma\n";
    let server = TestNode::start_api().await;
    import(&server, file).await;
    let export = server.get("/v1/contacts/export?format=csv").await;
    let other = TestNode::start_api().await;
    import(&other, &export.text().await.expect("the response is UTF-8")).await;
    assert_eq!(names(&other).await, ["Ute Roth"]);
    let page = expect(other.get("/v1/contacts").await, 200).await;
    let addresses = page["items"][0]["addresses"].as_array().expect("addresses");
    let parts = |address: &Value| json!([address["label"], address["street"], address["locality"]]);
    assert_eq!(
        addresses.iter().map(parts).collect::<Value>(),
        json!([["home", "Am Kai 4", "Kiel"], ["work", "Werftweg 1", null]])
    );
}
