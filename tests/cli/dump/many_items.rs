//! `load` and `dump` need a few requests for many items, and lose nothing by it.

use std::{collections::BTreeMap, fs, path::Path};

use reqwest::Method;
use serde_json::{Value, json};

use super::items;
use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, close, url},
    program::{command_for, error_message, run, run_on, text, text_of},
    shards::apply,
};

/// The number of items of each kind.
const COUNT: usize = 40;
/// A list does not have the members of such a set, or the messages of such a topic.
const LARGE: usize = 130;

fn message(topic: &str, number: usize) -> Value {
    let id = format!("01a2e47e-{number:04x}-7000-850b-3d0fd03eb995");
    json!({"message": {"topic": topic, "id": id, "author": "ann", "body": number.to_string()}})
}

/// Returns lines of every kind, in the order of a dump.
fn lines() -> Vec<Value> {
    let names = || (0..COUNT).map(|number| (number, format!("n{number:02}")));
    let property = json!({
        "id": "a", "order": 1, "name": "X-A", "version": "3.0", "line": "X-A:b", "field": null
    });
    let card = json!({"name": null, "uid": null, "properties": [property]});
    let expiry = "2070-01-01T00:00:00Z";
    let mut lines = Vec::new();
    lines.extend(names().map(|(_, id)| json!({"contact": {"id": id, "name": id, "card": card}})));
    lines.extend(names().map(
        |(value, key)| json!({"counter": {"key": key, "value": value, "expires_at": expiry}}),
    ));
    lines.extend(names().map(
        |(_, key)| json!({"kv": {"key": key, "content_type": "image/png", "base64": "/wA="}}),
    ));
    lines
        .extend(names().map(|(number, key)| json!({"map": {"key": key, "fields": {"a": number}}})));
    lines.extend(names().map(|(_, key)| json!({"set": {"key": key, "members": [key]}})));
    let members: Vec<_> = (0..LARGE).map(|number| format!("{number:03}")).collect();
    lines.push(json!({"set": {"key": "z", "members": members}}));
    for (number, key) in names() {
        lines.extend([
            json!({"topic": {"key": key, "retain_count": 500}}),
            message(&key, number),
        ]);
    }
    lines.push(json!({"topic": {"key": "z"}}));
    lines.extend((0..LARGE).map(|number| message("z", number)));
    lines.extend(names().map(
        |(_, key)| json!({"metadata": {"collection": "fences", "key": key, "data": {"holder": 7}}}),
    ));
    lines
}

/// Returns the kind of a line, and its item.
fn split(line: &Value) -> (&String, &Value) {
    let fields = line.as_object().expect("a line is an object");
    fields.iter().next().expect("a line has an item")
}

fn write_dump(file: &Path, lines: &[Value]) {
    let mut counts = BTreeMap::<_, u64>::new();
    let mut dump = vec![json!({"grapevine_dump": 3, "id": "x"}).to_string()];
    for line in lines {
        *counts.entry(split(line).0).or_default() += 1;
        dump.push(line.to_string());
    }
    dump.push(format!("{}\n", json!({ "end": counts })));
    fs::write(file, dump.join("\n")).expect("the file can be written");
}

/// Checks that a dump has the items of `lines`, and beside them only the metadata of contacts.
fn assert_has(file: &Path, lines: &[Value]) {
    let mut dumped = items(file);
    dumped.retain(|line| line["metadata"]["collection"] != "contacts");
    assert_eq!(dumped.len(), lines.len());
    for (dumped, line) in dumped.iter().zip(lines) {
        let (kind, item) = split(line);
        for (name, value) in item.as_object().expect("an item is an object") {
            let actual = &dumped[kind][name];
            let is_same = actual == value || (name == "expires_at" && actual.is_string());
            assert!(is_same, "{line} became {dumped}");
        }
    }
}

async fn requests(node: &NodeClient) -> usize {
    let metrics = node.bytes(Method::GET, "/metrics", None).await;
    let metrics = String::from_utf8(metrics.expect("there are metrics")).expect("UTF-8");
    metrics
        .lines()
        .filter(|line| line.starts_with("grapevine_http_requests_total") && line.contains("/v1/"))
        .filter_map(|line| line.rsplit_once(' ')?.1.parse::<usize>().ok())
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_cluster_loads_and_dumps_many_items_in_few_requests() {
    let site = TestCluster::new();
    let replica = site.start("replica", &[]).secret().await;
    let gateway = site.start("gateway", &[&replica]).secret().await;
    apply(&[&replica], &[&gateway], 1).await;
    let url = url(&gateway);
    let client = NodeClient::new(&url);
    let file = site.data("dump");
    let lines = lines();
    write_dump(&file, &lines);
    let load = ["load", text(&file)];
    let dump = ["dump", "-o", text(&file)];
    for command in [&load[..], &load, &dump] {
        let before = requests(&client).await;
        text_of(&url, command);
        let count = requests(&client).await - before;
        assert!((1..COUNT).contains(&count), "{command:?}: {count}");
    }
    assert_has(&file, &lines);
    close(vec![gateway, replica]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_item_is_named_by_its_line_and_the_others_are_loaded() {
    let site = TestCluster::new();
    let node = site.start("alone", &[]).secret().await;
    let url = url(&node);
    let file = site.data("dump");
    let key_value = |key| json!({"kv": {"key": key, "content_type": "text/plain", "text": "a"}});
    let good = [
        key_value("a"),
        json!({"topic": {"key": "t"}}),
        message("t", 1),
    ];
    let mut lines = good.to_vec();
    lines.insert(0, key_value(""));
    lines.insert(2, json!({"topic": {"key": "u", "retain_count": 0}}));
    write_dump(&file, &lines);
    let errors = error_message(&run_on(&url, &["load", text(&file)]));
    for part in ["line 2: kv", "line 4: topic u", "2 items were refused"] {
        assert!(errors.contains(part), "{errors}");
    }
    text_of(&url, &["dump", "-o", text(&file)]);
    assert_has(&file, &good);

    // Without the role `admin`, only the message is refused.
    let run_with = |token: &str, arguments: &[&str]| {
        run(command_for(&[&url], arguments).env("GRAPEVINE_TOKEN", token.trim()))
    };
    let admin = text_of(&url, &["token", "bootstrap"]);
    let writer = run_with(&admin, &["token", "new", "--role", "write"]).stdout;
    let writer = String::from_utf8(writer).expect("a token is text");
    let map = json!({"map": {"key": "m", "fields": {"a": 1}}});
    write_dump(&file, &[map.clone(), message("t", 2)]);
    let errors = error_message(&run_with(&writer, &["load", text(&file)]));
    assert!(
        errors.contains("line 3: message") && errors.contains("1 item was"),
        "{errors}"
    );
    assert!(
        run_with(&admin, &["dump", "-o", text(&file)])
            .status
            .success()
    );
    let [key_value, topic, message] = good;
    assert_has(&file, &[key_value, map, topic, message]);
    node.shutdown().await;
}
