//! Tests of `grapevine contacts`: flags set all fields, an import reports every rejected value, and
//! an incomplete export leaves no file.

use std::{fs, process::Stdio};

use serde_json::{Value, json};

use crate::support::{
    nodes::{TestCluster, url},
    program::{command_for, error_message, json_of, run_on, run_with_input, stdout_of, text_of},
};

#[tokio::test(flavor = "multi_thread")]
async fn flags_set_the_parts_of_names_and_addresses() {
    let site = TestCluster::new();
    let node = site.start("one", &[]).secret().await;
    let node = url(&node);
    let site = "https://harbour.example/?minh=1";
    let address = "home=1 Quay;Haiphong;;;Vietnam";
    let add = [
        "contacts",
        "add",
        "--given",
        "Minh",
        "--family",
        "Nguyễn",
        "--url",
        &format!("blog={site}"),
        "--postal-address",
        address,
    ];
    let id = text_of(&node, &add);
    let id = id.trim();
    let minh = &json_of(&node, &["contacts", "show", id])[0];
    assert_eq!(minh["name"], "Nguyễn Minh");
    assert_eq!(minh["name_parts"]["family"], "Nguyễn");
    assert_eq!(minh["urls"][0]["url"], site);
    assert_eq!(minh["addresses"][0]["label"], "home");
    assert_eq!(minh["addresses"][0]["country"], "Vietnam");
    let output = text_of(&node, &["contacts", "show", id]);
    assert!(
        output.contains("1 Quay, Haiphong, Vietnam (home)"),
        "{output}"
    );

    let address = minh["addresses"][0]["id"]
        .as_str()
        .expect("the response has an id");
    let edit = [
        "contacts",
        "edit",
        id,
        "--remove-url",
        site,
        "--remove-postal-address",
        address,
        "--given",
        "",
        "--suffix",
        "Jr.",
    ];
    let edited = &json_of(&node, &edit)[0];
    assert_eq!(edited["name"], "Nguyễn Minh");
    assert_eq!(
        (&edited["urls"], &edited["addresses"]),
        (&json!([]), &json!([]))
    );
    let parts = &edited["name_parts"];
    assert_eq!(
        (&parts["family"], &parts["given"], &parts["suffix"]),
        (&json!("Nguyễn"), &Value::Null, &json!("Jr."))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn contacts_are_written_from_flags_and_from_json() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let id = text_of(
        &node,
        &[
            "contacts",
            "add",
            "Nguyễn Thị Minh",
            "--organization",
            "Harbour",
            "--phone",
            "work=+84 24 3825 0000",
            "--email",
            "minh@harbour.example",
            "--group",
            "friends",
        ],
    );
    let id = id.trim();
    let minh = &json_of(&node, &["contacts", "show", id])[0];
    assert_eq!(minh["name"], "Nguyễn Thị Minh");
    assert_eq!(minh["phones"][0]["label"], "work");
    assert_eq!(minh["emails"][0]["label"], Value::Null);
    assert!(text_of(&node, &["contacts", "show", id]).contains("+84 24 3825 0000 (work)"));

    let edit = [
        "contacts",
        "edit",
        id,
        "--organization",
        "",
        "--title",
        "Captain",
        "--phone",
        "home=+84 1",
        "--remove-phone",
        "+84 24 3825 0000",
        "--group",
        "crew",
        "--remove-group",
        "friends",
    ];
    let edited = &json_of(&node, &edit)[0];
    assert_eq!(edited["organization"], Value::Null);
    assert_eq!(edited["title"], "Captain");
    assert_eq!(edited["groups"], json!(["crew"]));
    assert_eq!(edited["phones"].as_array().map(Vec::len), Some(1));
    assert_eq!(edited["phones"][0]["number"], "+84 1");
    assert_eq!(edited["emails"], minh["emails"]);
    let wrong = run_on(&node, &["contacts", "edit", id, "--remove-group", "foes"]);
    assert_eq!(wrong.status.code(), Some(1));

    let grace = br#"{"name": "Grace", "note": "one\ntwo"}"#;
    let add = ["contacts", "add", "--from", "-", "--id", "grace", "--json"];
    let created: Value = serde_json::from_str(&stdout_of(&run_with_input(&node, &add, grace)))
        .expect("the text is JSON");
    assert_eq!(created["id"], "grace");
    let output = text_of(&node, &["contacts", "show", "grace"]);
    assert!(output.contains("two"), "{output:?}");
    assert_eq!(
        run_with_input(&node, &add, grace).status.code(),
        Some(1),
        "the contact exists already"
    );
    assert_eq!(json_of(&node, &["contacts", "list"]).len(), 2);
    assert!(text_of(&node, &["contacts", "list"]).contains("Nguyễn"));
    assert_eq!(text_of(&node, &["contacts", "conflicts"]), "");
    text_of(&node, &["contacts", "delete", "grace"]);
    assert_eq!(
        run_on(&node, &["contacts", "delete", "grace"])
            .status
            .code(),
        Some(1)
    );
    let wrong = run_on(
        &node,
        &["contacts", "add", "Bob", "--birthday", "yesterday"],
    );
    assert_eq!(wrong.status.code(), Some(1));
    assert!(
        error_message(&wrong).contains("birthday"),
        "{}",
        error_message(&wrong)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_reports_the_result_of_every_card() {
    let site = TestCluster::new();
    let node = site.start("one", &[]).secret().await;
    let node = url(&node);
    let file = site.data("cards.vcf");
    let card = |name: &str| format!("BEGIN:VCARD\r\nVERSION:3.0\r\nFN:{name}\r\nEND:VCARD\r\n");
    let cards: String = ["Ada", "Bob", "Cleo"].map(card).concat();
    fs::write(&file, &cards).expect("the file can be written");
    let path = file.to_str().expect("the path is UTF-8");
    let first = &json_of(&node, &["contacts", "import", path])[0];
    assert_eq!(first["created"], 3);
    assert!(text_of(&node, &["contacts", "import", path]).contains("3 unchanged"));
    fs::write(&file, format!("{cards}BEGIN:VCARD\r\nFN:Cut off\r\n"))
        .expect("the file can be written");
    let partly = run_on(&node, &["contacts", "import", path]);
    assert_eq!(partly.status.code(), Some(1));
    assert!(
        error_message(&partly).contains("card 3"),
        "{}",
        error_message(&partly)
    );
    let missing = run_on(&node, &["contacts", "import", "/nowhere/cards.vcf"]);
    assert_eq!(missing.status.code(), Some(1));
    assert!(error_message(&missing).contains("/nowhere/cards.vcf"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exported_address_book_can_be_imported_again() {
    let site = TestCluster::new();
    let node = site.start("one", &[]).secret().await;
    let node = url(&node);
    let at = |name: &str| {
        let path = site.data(name);
        path.to_str().expect("the path is UTF-8").to_owned()
    };
    let table = at("kontakte.csv");
    let rows = "Nom;Tel;Club;Pointure\nAda;+44 20 7946 0000;chess;38\nBob;1;;41\n";
    fs::write(&table, rows).expect("the file can be written");
    let map = "Nom=name;Tel=phone:home;Club=groups";
    let first = &json_of(&node, &["contacts", "import", &table, "--map", map])[0];
    assert_eq!(first["created"], 2);
    assert_eq!(first["ignored_columns"], json!(["Pointure"]));
    let found = &json_of(&node, &["contacts", "search", "ada"])[0];
    assert_eq!(found["phones"][0]["label"], "home");

    let cards = text_of(&node, &["contacts", "export", "--format", "vcard4"]);
    assert_eq!(cards.matches("BEGIN:VCARD").count(), 2);
    let one = at("chess.vcf");
    text_of(&node, &["contacts", "export", &one, "--group", "chess"]);
    let chess = fs::read_to_string(&one).expect("the file exists");
    assert!(
        chess.contains("VERSION:3.0") && chess.contains("FN:Ada"),
        "{chess}"
    );
    assert!(!chess.contains("Bob"), "{chess}");
    let out = at("all.csv");
    text_of(&node, &["contacts", "export", &out]);
    let before = json_of(&node, &["contacts", "list"]);
    let again = &json_of(&node, &["contacts", "import", &out])[0];
    assert_eq!(again["unchanged"], 2, "{again}");
    let after = json_of(&node, &["contacts", "list"]);
    for (before, after) in before.iter().zip(&after) {
        assert_eq!(before["phones"], after["phones"]);
        assert_eq!(before["groups"], after["groups"]);
    }
    let again = &json_of(&node, &["contacts", "import", &out])[0];
    assert_eq!(again["unchanged"], 2, "{again}");
    let left: Vec<_> = fs::read_dir(site.path())
        .expect("the directory can be read")
        .map(|entry| entry.expect("the entry can be read").file_name())
        .filter(|name| name.to_string_lossy().ends_with(".partial"))
        .collect();
    assert!(left.is_empty(), "{left:?}");

    fs::write(&table, "Nom,Tel\nAda,\"1\n").expect("the file can be written");
    let torn = run_on(&node, &["contacts", "import", &table]);
    assert_eq!(torn.status.code(), Some(1), "{}", error_message(&torn));
    let unknown = run_on(&node, &["contacts", "export", &at("all.pdf")]);
    assert!(
        error_message(&unknown).contains("--format"),
        "{}",
        error_message(&unknown)
    );
    let nowhere = run_on(&node, &["contacts", "export", "/nowhere/all.vcf"]);
    assert!(
        error_message(&nowhere).contains("/nowhere/all.vcf"),
        "{}",
        error_message(&nowhere)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_export_ends_silently_when_its_reader_closes_the_pipe() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let card = |number| format!("BEGIN:VCARD\r\nVERSION:3.0\r\nFN:N {number}\r\nEND:VCARD\r\n");
    let cards: String = (0..3_000).map(card).collect();
    stdout_of(&run_with_input(
        &node,
        &["contacts", "import", "-"],
        cards.as_bytes(),
    ));
    let mut command = command_for(&[&node], &["contacts", "export"]);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program can be run");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("the program ends");
    assert_eq!(error_message(&output), "");
    assert!(output.status.success(), "{}", output.status);
}

#[tokio::test(flavor = "multi_thread")]
async fn contacts_are_found_and_merged() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let phone = ["--phone", "mobile=+44 20 7946 0000"];
    let add = |id: &'static str, name: &'static str, group: &'static str| {
        let arguments = ["contacts", "add", name, "--id", id, "--group", group];
        text_of(&node, &[&arguments[..], &phone].concat())
    };
    add("minh", "Nguyễn Thị Minh", "friends");
    add("ada", "Ada", "crew");
    let found = json_of(&node, &["contacts", "search", "nguyen"]);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0]["id"], "minh");
    assert_eq!(json_of(&node, &["contacts", "search", "7946"]).len(), 2);
    let crew = json_of(&node, &["contacts", "list", "--group", "crew"]);
    assert_eq!((crew.len(), &crew[0]["id"]), (1, &json!("ada")));
    let groups = json_of(&node, &["contacts", "duplicates"]);
    assert_eq!(groups[0]["contacts"].as_array().map(Vec::len), Some(2));
    assert!(text_of(&node, &["contacts", "duplicates"]).contains("Ada (ada)"));
    let one = &json_of(&node, &["contacts", "merge", "ada", "minh"])[0];
    assert_eq!(one["groups"], json!(["crew", "friends"]));
    assert_eq!(json_of(&node, &["contacts", "list"]).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_photo_is_returned_unchanged() {
    let site = TestCluster::new();
    let node = site.start("one", &[]).secret().await;
    let node = url(&node);
    let id = text_of(&node, &["contacts", "add", "Ada"]);
    let id = id.trim();
    let png = b"\x89PNG\r\n\x1a\n\xff\x00\n";
    let file = site.data("ada.png");
    fs::write(&file, png).expect("the file can be written");
    let path = file.to_str().expect("the path is UTF-8");
    let get = ["contacts", "photo", "get", id];
    let missing = run_on(&node, &get);
    assert_eq!(missing.status.code(), Some(1));
    assert!(
        error_message(&missing).contains("no photo"),
        "{}",
        error_message(&missing)
    );
    let set = ["contacts", "photo", "put", id, path];
    let set_once = [&set[..], &["--if-absent"]].concat();
    assert!(text_of(&node, &set_once).starts_with("image/png, 11 bytes"));
    assert_eq!(run_on(&node, &set_once).status.code(), Some(1));
    assert_eq!(run_on(&node, &get).stdout, png);
    let photo = &json_of(&node, &get)[0];
    assert_eq!(photo["base64"], "iVBORw0KGgr/AAo=");
    let tag = photo["etag"].as_str().expect("the response has a tag");
    let copy = site.data("copy.png");
    let copy_path = copy.to_str().expect("the path is UTF-8");
    assert_eq!(text_of(&node, &[&get[..], &[copy_path]].concat()), "");
    assert_eq!(fs::read(&copy).expect("the file exists"), png);
    let output = text_of(&node, &["contacts", "show", id]);
    assert!(output.contains("image/png, 11 bytes"), "{output}");
    // If the image format is unknown, the media type must be given.
    let piped = ["contacts", "photo", "put", id, "-"];
    let untyped = run_with_input(&node, &piped, b"hello");
    assert_eq!(untyped.status.code(), Some(1));
    assert!(error_message(&untyped).contains("--content-type"));
    let typed = [
        &piped[..],
        &["--content-type", "image/x-mine", "--if-match", tag],
    ]
    .concat();
    stdout_of(&run_with_input(&node, &typed, b"hello"));
    assert_eq!(json_of(&node, &get)[0]["media_type"], "image/x-mine");
    let list = text_of(&node, &["contacts", "history", id]);
    assert!(list.contains("image/x-mine, 5 bytes"), "{list}");
    assert!(!list.contains("base64"), "{list}");
    let refused = run_with_input(
        &node,
        &[&piped[..], &["--content-type", "text/html"]].concat(),
        b"x",
    );
    assert_eq!(refused.status.code(), Some(1));
    let rm = ["contacts", "photo", "delete", id];
    assert_eq!(json_of(&node, &rm)[0], json!({"id": id, "deleted": true}));
    assert_eq!(run_on(&node, &rm).status.code(), Some(0));
    assert_eq!(run_on(&node, &get).stdout, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_names_the_rejected_values() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/reports/refused-phone-not-told-by-command-line.vcf"
    );
    let import = run_on(&node, &["contacts", "import", file]);
    assert_eq!(import.status.code(), Some(1));
    let summary = String::from_utf8_lossy(&import.stdout);
    assert!(
        summary.contains("1 created") && summary.contains("1 value rejected"),
        "{summary}"
    );
    let why = String::from_utf8_lossy(&import.stderr);
    assert!(
        why.contains("card 0 (Test User): TEL;") && why.contains("no colon"),
        "{why}"
    );
    let csv = b"Name,Birthday\nAda,soon\n";
    let import = run_with_input(&node, &["contacts", "import", "-", "--format", "csv"], csv);
    assert_eq!(import.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&import.stderr).contains("Birthday"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unique_name_can_replace_the_id_of_a_contact() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let name = "Đặng Thị Hồng";
    let id = text_of(&node, &["contacts", "add", name, "--phone", "1"]);
    for named in [name, "dang thi hong", id.trim()] {
        assert_eq!(
            json_of(&node, &["contacts", "show", named])[0]["id"],
            id.trim()
        );
    }
    text_of(&node, &["contacts", "edit", name, "--nickname", "Rose"]);
    let other = text_of(
        &node,
        &["contacts", "add", name, "--organization", "Harbour"],
    );
    let several = run_on(&node, &["contacts", "show", name]);
    assert_eq!(several.status.code(), Some(1));
    let why = String::from_utf8_lossy(&several.stderr);
    assert!(
        [id.trim(), other.trim(), "Harbour"]
            .iter()
            .all(|part| why.contains(part)),
        "{why}"
    );
    text_of(&node, &["contacts", "merge", id.trim(), other.trim()]);
    text_of(&node, &["contacts", "delete", name]);
    let nobody = run_on(&node, &["contacts", "show", name]);
    assert_eq!(nobody.status.code(), Some(1));
    // Removing the id `ada` twice must not remove the contact with the name Ada.
    text_of(&node, &["contacts", "add", "Ada"]);
    assert_eq!(
        run_on(&node, &["contacts", "delete", "ada"]).status.code(),
        Some(1)
    );
    text_of(&node, &["contacts", "delete", "Ada"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_refuses_a_file_without_names_and_reports_guessed_columns() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let import = ["contacts", "import", "-", "--format", "csv"];
    for (file, code, message, contacts) in [
        ("Kuka;Phone\nx7;040 1234567", 1, "#1 Kuka (x7)", 0),
        ("Kuka;Phone\nAino Aho;040 1234567", 0, "\"Kuka\" is name", 1),
    ] {
        let output = run_with_input(&node, &import, file.as_bytes());
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(text.contains(message) && text.contains("--map"), "{text}");
        assert_eq!(json_of(&node, &["contacts", "list"]).len(), contacts);
    }
}
