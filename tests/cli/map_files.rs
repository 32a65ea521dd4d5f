//! `map import`, `map export` and `map delete --prefix`.

mod export;
mod import;
mod round_trip;
mod saved;

use std::{collections::BTreeMap, process::Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{
    client::http_client,
    process::{NodeProcess, Start},
    program::{error_message, json_of, run_on, run_with_input, stdout_of, text, text_of},
};

fn start() -> (NodeProcess, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let mut start = Start::new("ann", directory.path(), &[]);
    start.more = vec!["--max-body-bytes=200000".into()];
    (NodeProcess::start(start), directory)
}

fn records(url: &str, prefix: &str) -> Vec<Value> {
    let maps = json_of(url, &["map", "list", prefix]);
    maps.into_iter()
        .map(|mut map| map["fields"].take())
        .collect()
}

/// Returns the fields of each map under `prefix`, by the rest of its key.
fn records_by_id(url: &str, prefix: &str) -> BTreeMap<String, Value> {
    let maps = json_of(url, &["map", "list", prefix]).into_iter();
    maps.map(|mut map| {
        let id = map["key"].as_str().expect("a key is a text")[prefix.len()..].to_owned();
        (id, map["fields"].take())
    })
    .collect()
}

fn import(url: &str, flags: &[&str], file: &str) -> Output {
    run_with_input(
        url,
        &[&["map", "import", "-"], flags].concat(),
        file.as_bytes(),
    )
}

/// Stores records without `map import`, which is under test.
fn store(url: &str, prefix: &str, records: &BTreeMap<String, Value>) {
    let writes: Vec<_> = records
        .iter()
        .map(|(id, fields)| {
            let key = format!("{prefix}{id}");
            json!({"collection": "maps", "op": "put", "key": key, "fields": fields})
        })
        .collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let results: Value = runtime.block_on(async {
        let request = http_client().post(format!("{url}/v1/batch"));
        let response = request.json(&json!({ "writes": writes })).send().await;
        let body = response.expect("the node responds").json().await;
        body.expect("the response is JSON")
    });
    let results = results["results"]
        .as_array()
        .expect("the batch is accepted");
    assert!(
        results.iter().all(|result| result["problem"].is_null()),
        "{results:?}"
    );
}

#[test]
fn a_prefix_is_deleted_only_after_a_count_and_a_confirmation() {
    let (node, _directory) = start();
    let url = node.url();
    stdout_of(&import(&url, &[], "_id,n\na/1,1\na/2,2\nab,3\n"));
    let empty = run_on(&url, &["map", "delete", "--prefix=", "--yes"]);
    assert_eq!(empty.status.code(), Some(2));
    let question = error_message(&run_on(&url, &["map", "delete", "--prefix=a/"]));
    for part in ["2 maps", "grapevine recover", "--yes"] {
        assert!(question.contains(part), "{question}");
    }
    assert_eq!(records(&url, "").len(), 3);
    text_of(&url, &["map", "delete", "--prefix=a/", "--yes"]);
    assert_eq!(records(&url, ""), [json!({"n": 3})]);
}

#[test]
fn a_table_keeps_its_postcodes_and_returns_through_each_format() {
    let (node, directory) = start();
    let url = node.url();
    let table = "\u{feff}id;zip;area;note;tags\n1;10115;2.5;\"a;\nb\";[1]\n2;01067;40;;\n";
    let expected = [
        json!({"id": 1, "zip": "10115", "area": 2.5, "note": "a;\nb", "tags": [1]}),
        json!({"id": 2, "zip": "01067", "area": 40}),
    ];
    for _ in 0..2 {
        let import = [
            "map",
            "import",
            "-",
            "--prefix=shops/",
            "--key=id",
            "--delimiter=;",
        ];
        stdout_of(&run_with_input(&url, &import, table.as_bytes()));
        assert_eq!(records(&url, "shops/"), expected);
    }
    for format in ["csv", "tsv", "json", "jsonl"] {
        let file = directory.path().join(format!("shops.{format}"));
        let prefix = format!("{format}/");
        text_of(&url, &["map", "export", text(&file), "--prefix=shops/"]);
        text_of(&url, &["map", "import", text(&file), "--prefix", &prefix]);
        assert_eq!(records(&url, &prefix), expected);
        assert_eq!(
            text_of(&url, &["map", "get", &(prefix + "2"), "zip"]),
            "01067\n"
        );
    }
    let unclosed = run_with_input(&url, &["map", "import", "-"], b"a,b\n1,\"x\n2,y\n");
    assert!(error_message(&unclosed).contains("row 2 is never closed"));
    for codes in ["code\n7\n", "code\n7\n12E3\n"] {
        stdout_of(&run_with_input(
            &url,
            &["map", "import", "-", "--prefix=codes/"],
            codes.as_bytes(),
        ));
    }
    let codes = records(&url, "codes/");
    assert!(codes.len() == 2 && codes.contains(&json!({"code": "12E3"})));
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn equal_records_without_a_key_all_arrive_unchanged_and_once() {
    let (node, _directory) = start();
    let record = json!({"due": null, "odd": {"$replace": 1}});
    let all = vec![record; 1_001];
    for _ in 0..2 {
        stdout_of(&run_with_input(
            &node.url(),
            &["map", "import", "-"],
            json!(all).to_string().as_bytes(),
        ));
    }
    assert_eq!(records(&node.url(), ""), all);
}

#[test]
fn each_refused_row_is_named_and_the_others_are_stored() {
    let (node, _directory) = start();
    let large = json!({"id": "large", "text": "x".repeat(200_000)}).to_string();
    let lines = [
        r#"{"id": "a"}"#,
        "{",
        "[]",
        r#"{"n": 1}"#,
        r#"{"id": "a", "n": 2}"#,
        &large,
        r#"{"id": "b"}"#,
    ];
    let output = run_with_input(
        &node.url(),
        &["map", "import", "-", "--key=id"],
        lines.join("\n").as_bytes(),
    );
    assert_eq!(output.status.code(), Some(1));
    let report = String::from_utf8_lossy(&output.stdout);
    let beginnings: Vec<_> = report
        .lines()
        .filter_map(|line| line.split(':').next())
        .collect();
    assert_eq!(
        beginnings,
        [
            "row 2",
            "row 3",
            "row 4",
            "row 5",
            "row 6",
            "2 records imported, 5 refused"
        ]
    );
    assert_eq!(
        records(&node.url(), ""),
        [json!({"id": "a"}), json!({"id": "b"})]
    );
}
