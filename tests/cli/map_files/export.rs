//! `map export`: what a hostile record can do to the file.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{import, records_by_id, start, store};
use crate::support::program::{error_message, run_on, stdout_of, text_of};

const EXPORT: [&str; 4] = ["map", "export", "--prefix=a/", "--format=csv"];

#[test]
fn a_field_name_with_semicolons_forges_no_record() {
    let (node, _directory) = start();
    let url = node.url();
    let forgery = json!({"a;_id;amount;approved;z": ";ann/claims/1;9999;true;"});
    let records = BTreeMap::from([("mallory/1".to_owned(), forgery)]);
    store(&url, "a/", &records);
    let table = text_of(&url, &EXPORT);
    assert!(table.starts_with("_id,\"a;_id;amount;approved;z\"\n"));
    stdout_of(&import(&url, &["--prefix=b/"], &table));
    assert_eq!(records_by_id(&url, "b/"), records);
}

#[test]
fn a_formula_in_a_value_a_name_or_a_key_gets_an_apostrophe() {
    let (node, _directory) = start();
    let url = node.url();
    let fields = json!({"@a": " =1+1", "b": -5, "c": "2027-01-05", "d": "'=x", "e": "-1-1"});
    let records = BTreeMap::from([("=A1".to_owned(), fields)]);
    store(&url, "a/", &records);
    let table = text_of(&url, &EXPORT);
    assert_eq!(
        table,
        "_id,'@a,b,c,d,e\n'=A1,' =1+1,-5,2027-01-05,''=x,'-1-1\n"
    );
    stdout_of(&import(&url, &["--prefix=b/"], &table));
    assert_eq!(records_by_id(&url, "b/"), records);
}

#[test]
fn a_field_that_differs_from_its_key_column_comes_back_under_its_own_key() {
    let (node, _directory) = start();
    let url = node.url();
    let records = BTreeMap::from([
        ("1".to_owned(), json!({"id": 1})),
        (
            "2".to_owned(),
            json!({"id": "x", "_id": "y", "$field:id": "z"}),
        ),
    ]);
    store(&url, "a/", &records);
    for format in ["--format=csv", "--format=json"] {
        for key in ["--key=id", "--key=_id"] {
            let file = text_of(&url, &["map", "export", "--prefix=a/", format, key]);
            let prefix = format!("copy{format}{key}/");
            stdout_of(&import(&url, &[&format!("--prefix={prefix}"), key], &file));
            assert_eq!(records_by_id(&url, &prefix)["2"], records["2"], "{file}");
        }
    }
}

#[test]
fn records_that_would_inflate_a_table_are_named_and_push_out_no_others() {
    let (node, _directory) = start();
    let url = node.url();
    let wide =
        |count: u32| -> Value { (0..count).map(|n| (format!("{count}-{n}"), "x")).collect() };
    let mut honest: BTreeMap<_, _> = (0..20)
        .map(|n| (format!("ann/{n}"), json!({"n": n})))
        .collect();
    honest.insert("zoe".to_owned(), json!({"n": 1, "optional": true}));
    store(&url, "a/", &honest);
    // The first would fit alone, and leave no column for the optional field.
    let hostile = [
        ("!1", wide(256)),
        ("!2", wide(3_000)),
        ("", json!({"n": 1})),
    ];
    store(
        &url,
        "a/",
        &hostile.map(|(id, fields)| (id.to_owned(), fields)).into(),
    );
    let output = run_on(&url, &EXPORT);
    assert_eq!(output.status.code(), Some(5));
    let errors = error_message(&output);
    for part in ["\"a/!1\"", "\"a/!2\"", "\"a/\"", "3 records were left out"] {
        assert!(errors.contains(part), "{errors}");
    }
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(table.starts_with("_id,n,optional\n"));
    stdout_of(&import(&url, &["--prefix=b/"], &table));
    assert_eq!(records_by_id(&url, "b/"), honest);
}

#[test]
fn a_wide_table_is_complete_if_its_records_share_their_fields() {
    let (node, _directory) = start();
    let url = node.url();
    let fields: Value = (0..400).map(|n| (n.to_string(), n)).collect();
    let records = ["1", "2"].map(|id| (id.to_owned(), fields.clone()));
    store(&url, "a/", &records.into());
    assert_eq!(text_of(&url, &EXPORT).lines().count(), 3);
}
