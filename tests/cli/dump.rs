//! Tests of `dump` and `load`: the data arrives complete and unchanged, and only once.

mod later_requests;
mod many_items;

use std::{fs, path::Path, process::Output};

use grapevine_client::{ClientOptions, Condition};
use reqwest::Method;
use serde_json::{Map, Value, json};

use crate::support::{
    client::NodeClient,
    process::{NodeProcess, Start},
    program::{error_message, grapevine, report, run, text},
};

/// A card with a name that an address book program chose.
const BOOK_CARD: &str = "/dav/contacts/chosen.vcf";

fn dump(node: &NodeProcess, file: &Path) -> Value {
    report(&run(grapevine().args([
        "dump",
        "--node",
        &node.url(),
        "-o",
        text(file),
        "--json",
    ])))
}

fn load(node: &NodeProcess, file: &Path) -> Output {
    run(grapevine().args(["load", text(file), "--node", &node.url(), "--json"]))
}

/// Returns the items of a dump, without the fields that differ between clusters.
fn items(file: &Path) -> Vec<Value> {
    let dump = fs::read_to_string(file).expect("the file exists");
    let lines = dump.lines().skip(1);
    let lines = lines.map(|line| serde_json::from_str::<Value>(line).expect("the text is JSON"));
    lines
        .filter(|line| {
            line["end"].is_null() && line["metadata"]["collection"] != "idempotency_keys"
        })
        .map(|mut line| {
            for kind in ["contact", "kv", "map", "message"] {
                if let Some(item) = line.get_mut(kind).and_then(Value::as_object_mut) {
                    for field in ["updated_at", "expires_at", "version"] {
                        item.remove(field);
                    }
                }
            }
            if let Some(expires_at) = line.pointer_mut("/set/expires_at") {
                *expires_at = "some time".into();
            }
            line
        })
        .collect()
}

/// Writes data of every kind to a node.
async fn fill(node: &NodeClient) {
    for number in 0..30 {
        let contact = json!({
            "name": format!("Nguyễn {number}"), "groups": ["a"], "birthday": "1815-12-10",
            "phones": [{"label": "work", "number": "+44 20 7946 0000"}],
        });
        node.create_contact(contact)
            .await
            .expect("the write is acknowledged");
        let message = json!({ "author": "ann", "body": format!("message {number}") });
        node.json(Method::POST, "/v1/topics/news/messages", Some(message))
            .await
            .expect("the write is acknowledged");
    }
    let keep = json!({ "retain_count": 50, "retain_seconds": null });
    node.json(Method::PUT, "/v1/topics/news", Some(keep))
        .await
        .expect("the write is acknowledged");
    node.increment("up", 12)
        .await
        .expect("the write is acknowledged");
    node.decrement("down", 5)
        .await
        .expect("the write is acknowledged");
    node.put_kv("text", "näive\n\"")
        .await
        .expect("the write is acknowledged");
    let bytes = Some(("image/png", vec![0xff, 0, 1]));
    for path in ["/v1/kv/bytes", "/v1/kv/a%2Fb%20c?ttl=86400"] {
        node.bytes(Method::PUT, path, bytes.clone())
            .await
            .expect("the write is acknowledged");
    }
    for (method, path, body) in [
        (Method::PUT, "/v1/maps/ada", json!({"theme": "dark"})),
        (
            Method::PUT,
            "/v1/sets/online?ttl=3600",
            json!({"members": ["ada", "bob"]}),
        ),
    ] {
        let written = node.json(method, path, Some(body)).await;
        written.expect("the write is acknowledged");
    }
    // More than fits in one request.
    for half in 0..2 {
        let members: Vec<String> = (0..75)
            .map(|number| format!("{half} {number:0>60000}"))
            .collect();
        let body = Some(json!({ "add": members }));
        let added = node.json(Method::PATCH, "/v1/sets/online", body).await;
        added.expect("the write is acknowledged");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn loading_a_dump_twice_gives_the_same_data_as_loading_it_once() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let home = NodeProcess::start(Start::new("home", directory.path(), &[]));
    let mut elsewhere = Start::new("elsewhere", directory.path(), &[]);
    elsewhere.cluster = "elsewhere".to_owned();
    let elsewhere = NodeProcess::start(elsewhere);
    let at_home = NodeClient::new(home.url());
    let there = NodeClient::new(elsewhere.url());
    fill(&at_home).await;
    let file = directory.path().join("dump");
    let counts = dump(&home, &file);
    assert_eq!(
        counts,
        json!({
            "contact": 30, "counter": 2, "kv": 3, "map": 1, "set": 9, "topic": 1, "message": 30,
            "metadata": 30, "schema": 0
        })
    );
    let into_source = load(&home, &file);
    assert_eq!(into_source.status.code(), Some(1));
    assert!(error_message(&into_source).contains("grapevine recover"));
    // An incomplete dump is refused before anything is written.
    let cut = directory.path().join("cut");
    let whole = fs::read(&file).expect("the file exists");
    fs::write(&cut, &whole[..whole.len() / 2]).expect("the file can be written");
    assert_eq!(load(&elsewhere, &cut).status.code(), Some(1));
    let nothing = there
        .whole_list("/v1/contacts")
        .await
        .expect("the node returns a list");
    assert!(nothing.is_empty(), "{nothing:?}");
    for _ in 0..2 {
        assert_eq!(report(&load(&elsewhere, &file)), counts);
    }
    assert_eq!(there.counter("up").await.expect("the node answers"), 12);
    assert_eq!(there.counter("down").await.expect("the node answers"), -5);
    let again = directory.path().join("again");
    dump(&elsewhere, &again);
    assert_eq!(items(&again), items(&file));
    assert!(
        items(&again)
            .iter()
            .any(|item| item["set"]["expires_at"].is_string())
    );
    // A refused item is named, and the others are still loaded.
    let mut lines: Vec<String> = fs::read_to_string(&file)
        .expect("the file exists")
        .lines()
        .map(str::to_owned)
        .collect();
    lines[1] = json!({"contact": {"id": "nameless"}}).to_string();
    let wrong = directory.path().join("wrong");
    fs::write(&wrong, lines.join("\n") + "\n").expect("the file can be written");
    let refused = load(&elsewhere, &wrong);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        error_message(&refused).contains("nameless"),
        "{}",
        error_message(&refused)
    );
}

#[test]
fn counters_and_topics_of_an_older_dump_keep_their_names() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
    let file = directory.path().join("dump");
    let older = r#"{"grapevine_dump": 2, "id": "x"}
{"counter": {"name": "visits", "value": 3}}
{"topic": {"topic": "news", "retain_count": 5}}
{"end": {"counter": 1, "topic": 1}}
"#;
    fs::write(&file, older).expect("the file can be written");
    report(&load(&node, &file));
    dump(&node, &file);
    let items = items(&file);
    assert_eq!(items[0]["counter"], json!({"key": "visits", "value": 3}));
    assert_eq!(items[1]["topic"]["key"], "news");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_recorded_dumps_of_releases_are_loaded() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let old = ["0.3.0", "0.4.0"].map(|version| data.join(format!("old_versions/{version}/dump")));
    let releases = fs::read_dir(data.join("releases"))
        .expect("the folder exists")
        .map(|release| {
            release
                .expect("the folder can be read")
                .path()
                .join("replicated/dump")
        });
    for recorded in releases.chain(old) {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
        report(&load(&node, &recorded));
        let file = directory.path().join("dump");
        dump(&node, &file);
        for pointer in [
            "/contact/name",
            "/contact/phones",
            "/contact/addresses",
            "/contact/groups",
            "/counter/value",
            "/topic/retain_count",
            "/kv/text",
            "/map/fields",
            "/set/members",
            "/message/body",
        ] {
            let values = |file| -> Vec<Value> {
                items(file)
                    .iter()
                    .filter_map(|item| item.pointer(pointer).cloned())
                    .collect()
            };
            assert!(!values(&recorded).is_empty(), "{pointer}");
            assert_eq!(values(&file), values(&recorded), "{}", recorded.display());
        }
    }
}

/// Returns all cards in both versions, and the card data of each contact.
async fn cards(node: &NodeClient) -> Vec<String> {
    let contacts = node.whole_list("/v1/contacts").await.expect("a list");
    let ids = contacts.iter().filter_map(|contact| contact["id"].as_str());
    let data = ids.map(|id| format!("/v1/contacts/{id}/card"));
    let exports = ["3", "4"].map(|version| format!("/v1/contacts/export?format=vcard{version}"));
    let mut texts = Vec::new();
    for path in data.chain(exports) {
        let bytes = node.bytes(Method::GET, &path, None).await;
        let text = String::from_utf8(bytes.expect("it can be read")).expect("UTF-8");
        // The mark of an export names the writes of its own cluster.
        let text = text.replace("\r\n ", "");
        let lines = text.split_inclusive('\n');
        let lines = lines.filter(|line| !line.starts_with("X-GRAPEVINE-EXPORTED"));
        texts.push(lines.collect());
    }
    texts
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_dump_keeps_photos_and_all_properties_of_cards() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes =
        ["from", "to"].map(|name| NodeProcess::start(Start::new(name, directory.path(), &[])));
    let [from, to] = nodes.each_ref().map(|node| NodeClient::new(node.url()));
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vcards");
    for name in [
        "android",
        "evolution",
        "gmail",
        "iphone",
        "outlook",
        "plain-4.0",
        "../reports/agent-card-mixed-into-its-owner",
    ] {
        let file = fs::read(samples.join(format!("{name}.vcf"))).expect("the file exists");
        let body = Some(("text/vcard", file));
        let imported = from.bytes(Method::POST, "/v1/contacts/import", body).await;
        imported.expect("the file is imported");
    }
    let card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:other\r\nFN:Bo\r\nX-SKILL:knots\r\nEND:VCARD\r\n";
    let photo = vec![7; 3_000_000];
    for (path, body) in [
        (BOOK_CARD, ("text/vcard", card.into())),
        (
            "/v1/contacts/ada",
            ("application/json", r#"{"name": "Ada"}"#.into()),
        ),
        ("/v1/contacts/ada/photo", ("image/png", photo.clone())),
    ] {
        let written = from.bytes(Method::PUT, path, Some(body)).await;
        written.expect("the write is acknowledged");
    }
    let file = directory.path().join("dump");
    dump(&nodes[0], &file);
    let expected = cards(&from).await;
    for _ in 0..2 {
        report(&load(&nodes[1], &file));
        assert_eq!(cards(&to).await, expected);
    }
    let loaded = to.bytes(Method::GET, "/v1/contacts/ada/photo", None).await;
    assert!(loaded.expect("there is a photo") == photo);
    let loaded = to.bytes(Method::GET, BOOK_CARD, None).await;
    let loaded = String::from_utf8(loaded.expect("the card has its name")).expect("UTF-8");
    assert!(loaded.contains("UID:other") && loaded.contains("X-SKILL:knots"));

    for line in ["END:VCARD", "no colon", "A\nEND:VCARD"] {
        let property =
            json!({"id": "a", "order": 0, "name": "NOTE", "version": "3.0", "line": line});
        let body = Some(json!({ "properties": [property] }));
        let refused = to.json(Method::PUT, "/v1/contacts/ada/card", body).await;
        assert!(refused.expect_err("it is no property").0.contains("422"));
    }
}

#[tokio::test]
async fn counters_beyond_63_bits_and_maps_beyond_one_request_are_loaded_and_dumped_exactly() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let [from, to] =
        ["from", "to"].map(|name| NodeProcess::start(Start::new(name, directory.path(), &[])));
    let client = ClientOptions::default()
        .node(&from.url())
        .and_then(ClientOptions::connect)
        .expect("the address is valid");
    for by in [1 << 63, (1 << 63) - 1] {
        let counted = client.counters().decrement("a", by).await;
        counted.expect("it counts");
    }
    client
        .counters()
        .increment_once("b", u64::MAX, "b")
        .await
        .expect("it counts");
    let many = Value::from(vec![json!({}); 50_000]);
    let part = |name: &str| Map::from_iter([(name.to_owned(), many.clone())]);
    let maps = client.maps();
    maps.put("m", &part("a"), None, &Condition::None)
        .await
        .expect("a part fits");
    maps.patch("m", &part("b"), &Condition::None)
        .await
        .expect("a part fits");
    let node = NodeClient::new(from.url());
    let object = json!({"inner": null});
    let put = node.json(
        Method::PATCH,
        "/v1/maps/m",
        Some(json!({"c/": {"$replace": object}, "d": {"$replace": null}})),
    );
    put.await.expect("the write is acknowledged");
    let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
    dump(&from, &first);
    report(&load(&to, &first));
    dump(&to, &second);
    let items = items(&second);
    assert_eq!(items[0]["counter"]["value"], "-18446744073709551615");
    assert_eq!(items[1]["counter"]["value"], u64::MAX);
    assert_eq!(
        items[2]["map"]["fields"],
        json!({"a": many, "b": many, "c/": object, "d": null})
    );
}
