//! The values of contacts, as they are read from files.

use serde_json::{Value, json};

use super::{card, counts, filled_fields, import, import_as, list, names};
use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

#[tokio::test]
async fn an_import_with_a_corrected_map_or_charset_replaces_the_wrong_values() {
    let server = TestNode::start_api().await;
    // The name comes from a wrong column.
    let csv = "Who,What,Phone\nKarl Berg,Baker,5550101\n";
    let import_map = async |map: &str| {
        let path = format!("/v1/contacts/import?map={map}");
        let request = server
            .request("POST", &path)
            .header("content-type", "text/csv");
        expect(send(request.body(csv)).await, 200).await
    };
    import_map("What%3Dname%3BWho%3Dnote").await;
    let id = list(&server, "").await[0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    let path = format!("/v1/contacts/{id}");
    expect(
        server
            .json("PATCH", &path, &json!({"birthday": "1975-03-14"}))
            .await,
        200,
    )
    .await;
    let report = import_map("Who%3Dname%3BWhat%3Dtitle").await;
    assert_eq!(counts(&report), [0, 1, 0, 0], "{report}");
    let karl = &list(&server, "").await[0];
    assert_eq!(
        [
            &karl["name"],
            &karl["title"],
            &karl["note"],
            &karl["birthday"]
        ],
        [
            &json!("Karl Berg"),
            &json!("Baker"),
            &Value::Null,
            &json!("1975-03-14")
        ]
    );
    assert_eq!(
        import_map("Who%3Dname%3BWhat%3Dtitle").await["unchanged"],
        1
    );
    // A wrong charset.
    let latin = b"BEGIN:VCARD\nVERSION:3.0\nFN:J\xfcrgen M\xfcller\nN:M\xfcller;J\xfcrgen;;;\nTEL:5550102\nEND:VCARD\n";
    let utf8 = card(&["FN:Žofie Nováková", "TEL:5550103"]);
    for (file, wrong, right, name) in [
        (
            latin.to_vec(),
            "text/vcard; charset=windows-1251",
            "text/vcard; charset=ISO-8859-1",
            "Jürgen Müller",
        ),
        (
            utf8.into_bytes(),
            "text/vcard; charset=ISO-8859-1",
            "text/vcard",
            "Žofie Nováková",
        ),
    ] {
        assert_eq!(import_as(&server, wrong, file.clone()).await["created"], 1);
        let report = import_as(&server, right, file.clone()).await;
        assert_eq!(counts(&report), [0, 1, 0, 0], "{report}");
        assert!(names(&list(&server, "").await).contains(&name));
        assert_eq!(import_as(&server, right, file).await["unchanged"], 1);
    }
    assert_eq!(list(&server, "").await.len(), 3);
    // The same card in two charsets.
    let again = card(&["FN:Jürgen Müller", "N:Müller;Jürgen;;;", "TEL:5550102"]);
    let other = TestNode::start_api().await;
    import_as(&other, "text/vcard; charset=ISO-8859-1", latin.to_vec()).await;
    assert_eq!(import_as(&other, "text/vcard", again).await["created"], 0);
}

#[tokio::test]
async fn a_value_that_is_too_long_or_has_control_characters_is_shortened_and_cleaned() {
    let server = TestNode::start_api().await;
    import(&server, "line-break-in-company-hides-it.vcf").await;
    let eva = filled_fields(&list(&server, "?q=brandt").await[0]);
    assert_eq!(eva["organization"], "Haas KG Metallbau");
    assert_eq!(eva["title"], "Leitung Einkauf");
    assert_eq!(eva["name_parts"]["family"], "Haas Brandt");
    assert_eq!(eva["phones"][0]["number"], "+49 170 0000005");
    assert_eq!(list(&server, "?q=metallbau").await.len(), 1);
    let long = "x".repeat(300);
    let lines = [
        "FN:Ann",
        "N:Lee;Ann;;;;;Jr",
        &format!("ORG:{long}"),
        &format!("TITLE:{long}"),
        "ADR:;;Quay\u{b} 1;;;;;;x",
        &format!("CATEGORIES:a\\nb,{long}"),
        "item1.TEL:1",
        &format!("item1.X-ABLabel:{long}"),
        "ORG:;Sales",
    ];
    import_as(&server, "text/vcard", card(&lines)).await;
    let ann = filled_fields(&list(&server, "?q=ann").await[0]);
    assert_eq!(ann["organization"].as_str().map(str::len), Some(256));
    assert_eq!(ann["title"].as_str().map(str::len), Some(256));
    assert_eq!(ann["name_parts"]["family"], "Lee");
    assert_eq!(ann["addresses"][0]["street"], "Quay 1");
    assert_eq!(ann["groups"][0], "a b");
    assert_eq!(ann["phones"][0]["label"].as_str().map(str::len), Some(64));
    // A value that was cut is exported in full.
    let file = server
        .get("/v1/contacts/export")
        .await
        .text()
        .await
        .expect("text");
    assert!(file.replace("\r\n ", "").contains(&format!("TITLE:{long}")));
    let csv = format!("Name,Job Title,Notes\nBo,\"a\nb {long}\",x\n");
    let report = import_as(&server, "text/csv", csv).await;
    assert_eq!(
        report["cards"][0]["rejected"][0]["property"], "Job Title",
        "{report}"
    );
    let bo = &list(&server, "?q=bo").await[0];
    assert!(
        bo["title"]
            .as_str()
            .is_some_and(|title| title.starts_with("a b xx"))
    );
}

#[tokio::test]
async fn a_property_that_a_card_repeats_is_shown_completely() {
    let server = TestNode::start_api().await;
    import(&server, "second-note-hidden.vcf").await;
    let una = &list(&server, "").await[0];
    assert_eq!(una["note"], "allergic to nuts\ngate code 1234");
    let csv = server
        .get("/v1/contacts/export?format=csv")
        .await
        .text()
        .await
        .expect("text");
    assert!(csv.contains("gate code"), "{csv}");
    let lines = [
        "FN:Bo",
        "ORG:Bakery;Bread",
        "ORG:Choir",
        "TITLE:Baker",
        "TITLE:Tenor",
        "NICKNAME:B,Bobo",
    ];
    import_as(&server, "text/vcard", card(&lines)).await;
    let bo = &list(&server, "?q=choir").await[0];
    assert_eq!(
        [&bo["organization"], &bo["title"]],
        ["Bakery; Choir", "Baker; Tenor"]
    );
    let file = server
        .get("/v1/contacts/export")
        .await
        .text()
        .await
        .expect("text");
    for line in &lines[1..] {
        assert!(file.contains(&format!("{line}\r\n")), "{line} in {file}");
    }
    // An edit replaces all of the values.
    let path = format!("/v1/contacts/{}", bo["id"].as_str().expect("an id"));
    expect(
        server
            .json("PATCH", &path, &json!({"title": "Tenor"}))
            .await,
        200,
    )
    .await;
    let file = server
        .get("/v1/contacts/export")
        .await
        .text()
        .await
        .expect("text");
    assert!(
        file.contains("TITLE:Tenor") && !file.contains("TITLE:Baker"),
        "{file}"
    );
}

#[tokio::test]
async fn birthdays_are_read_in_every_form_and_exported_as_each_version_writes_them() {
    let server = TestNode::start_api().await;
    import(&server, "apple-birthday-without-year.vcf").await;
    import(&server, "bday-with-time-lost-through-vcard4.vcf").await;
    for (number, day) in [
        "1604-05-09",
        "1975-3-4",
        "1975-03-04T",
        "--0304",
        "19750304",
        "--3-4",
    ]
    .iter()
    .enumerate()
    {
        let version = if number % 2 == 0 { "3.0" } else { "4.0" };
        let file = card(&[&format!("FN:P{number}"), &format!("BDAY:{day}")]);
        import_as(&server, "text/vcard", file.replace("3.0", version)).await;
    }
    let days = async |server: &TestNode| -> Vec<String> {
        let people = list(server, "").await;
        let days = people
            .iter()
            .map(|person| person["birthday"].as_str().unwrap_or("?").to_owned());
        days.collect()
    };
    let expected = [
        "1955-07-19",
        "--05-09",
        "--05-09",
        "1975-03-04",
        "1975-03-04",
        "--03-04",
        "1975-03-04",
        "--03-04",
    ];
    assert_eq!(days(&server).await, expected);
    for (format, lines) in [
        ("vcard4", ["BDAY:19550719T000000Z", "BDAY:--0509"]),
        (
            "vcard3",
            [
                "BDAY:1955-07-19T00:00:00Z",
                "BDAY;X-APPLE-OMIT-YEAR=1604:1604-03-04",
            ],
        ),
    ] {
        let file = server
            .get(&format!("/v1/contacts/export?format={format}"))
            .await;
        let file = file.text().await.expect("text");
        for line in lines {
            assert!(file.contains(&format!("{line}\r\n")), "{line} in {file}");
        }
        let other = TestNode::start_api().await;
        import_as(&other, "text/vcard", file).await;
        assert_eq!(days(&other).await, expected);
    }
}

#[tokio::test]
async fn a_type_that_is_written_twice_becomes_one_label() {
    let server = TestNode::start_api().await;
    import(&server, "type-written-twice-in-label.vcf").await;
    assert_eq!(list(&server, "").await[0]["phones"][0]["label"], "home");
    let lines = ["FN:Al", "item1.TEL:1", "item1.X-ABLabel:_$!<HomeFAX>!$_"];
    import_as(&server, "text/vcard", card(&lines)).await;
    assert_eq!(
        list(&server, "?q=al").await[0]["phones"][0]["label"],
        "HomeFAX"
    );
    let csv = "Name,Phone 1 - Label,Phone 1 - Value\nCy,_$!<Mobile>!$_,2\n";
    import_as(&server, "text/csv", csv).await;
    assert_eq!(
        list(&server, "?q=cy").await[0]["phones"][0]["label"],
        "Mobile"
    );
}

#[tokio::test]
async fn csv_files_of_mail_programs_and_spreadsheets_are_imported() {
    let server = TestNode::start_api().await;
    import(&server, "thunderbird-csv-loses-emails.csv").await;
    let lea = filled_fields(&list(&server, "?q=lea").await[0]);
    assert_eq!(lea["emails"][0]["address"], "lea@example.org");
    let labels: Vec<_> = lea["phones"]
        .as_array()
        .expect("phones")
        .iter()
        .map(|phone| &phone["label"])
        .collect();
    assert_eq!(labels, ["work", "home", "cell"]);
    assert_eq!(lea["birthday"], "1988-04-02");
    let home = &lea["addresses"][0];
    assert_eq!(
        ["label", "street", "locality", "postal_code", "country"].map(|part| &home[part]),
        ["home", "Gasse 1", "Ulm", "89073", "Germany"]
    );
    // A file without names needs a map.
    let nameless = |query: &str| {
        let request = server.request("POST", &format!("/v1/contacts/import{query}"));
        let request = request.header("content-type", "text/csv");
        request.body("Primary Email\nx@example.org\n")
    };
    expect(send(nameless("")).await, 422).await;
    let report = expect(send(nameless("?group=&map=%231=email")).await, 200).await;
    assert_eq!(report["created"], 1);

    let report = import(&server, "outlook-csv-birthdays-lost.csv").await;
    assert_eq!(report["rejected_values"], 0, "{report}");
    assert_eq!(list(&server, "?q=karl").await[0]["birthday"], "1975-03-14");
    assert_eq!(list(&server, "?q=ewa").await[0]["birthday"], Value::Null);
    // An ambiguous date is read like the rest of its column, or as the map says.
    import_as(
        &server,
        "text/csv",
        "Name,Birthday\nTom,3/4/1975\nTim,31/12/1975\n",
    )
    .await;
    assert_eq!(list(&server, "?q=tom").await[0]["birthday"], "1975-04-03");
    let alone = "Name,Birthday\nUwe,3/4/1975\n";
    assert_eq!(
        import_as(&server, "text/csv", alone).await["rejected_values"],
        1
    );
    let path = "/v1/contacts/import?map=Birthday%3Dbirthday%3Amdy";
    let request = server
        .request("POST", path)
        .header("content-type", "text/csv");
    assert_eq!(
        expect(send(request.body(alone)).await, 200).await["updated"],
        1
    );
    assert_eq!(list(&server, "?q=uwe").await[0]["birthday"], "1975-03-04");

    let report = import(&server, "outlook-csv-short-rows-refused.csv").await;
    assert_eq!(counts(&report), [3, 0, 0, 0], "{report}");
    assert_eq!(import(&server, "excel-sep-line.csv").await["created"], 1);
    assert_eq!(
        list(&server, "?q=hanna").await[0]["emails"][0]["address"],
        "h@example.org"
    );
    let tabs = "\u{feff}\"sep=\t\"\r\nName\tPhone\r\nIvo\t1\r\n\t\r\n";
    assert_eq!(
        counts(&import_as(&server, "text/csv", tabs).await),
        [1, 0, 0, 0]
    );
}
