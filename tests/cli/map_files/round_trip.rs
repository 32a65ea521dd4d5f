//! Random records with hostile names and values go through a file into another node.

use std::collections::BTreeMap;

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::select,
    strategy::ValueTree,
    test_runner::TestRunner,
};
use serde_json::{Value, json};

use super::{records_by_id, start, store};
use crate::support::program::{error_message, run_on, text, text_of};

const ROUNDS: usize = 12;
/// Texts with a special meaning for a CSV parser, a spreadsheet or the import.
const PIECES: &[&str] = &[
    ",", ";", "\t", "|", "\"", "'", "\n", "\r", "\0", "\n\0", "\u{feff}", " ", "=", "+", "-", "@",
    ".", "/", "\\", "_id", "$field:", "a", "é", "0", "1", "e", "true", "null", "[", "]", "{",
];

fn any_text(min_pieces: usize) -> impl Strategy<Value = String> {
    vec(select(PIECES), min_pieces..4).prop_map(|pieces| pieces.concat())
}

fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        6 => any_text(0).prop_map(Value::from),
        1 => any::<i64>().prop_map(Value::from),
        1 => any::<f64>().prop_map(Value::from),
        1 => select(vec![json!(null), json!(true), json!({"$base64": "/w=="})]),
    ];
    leaf.prop_recursive(1, 4, 2, |inner| {
        prop_oneof![
            inner.clone(),
            inner.clone(),
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map(any_text(0), inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

fn any_records() -> impl Strategy<Value = BTreeMap<String, Value>> {
    let name = prop_oneof![
        any_text(0),
        select(&["_id", "$field:_id", "a"][..]).prop_map(Into::into)
    ];
    let fields = btree_map(name, any_value(), 1..5).prop_map(Value::from_iter);
    btree_map(any_text(1), fields, 1..40)
}

/// Returns the cells of a record. CSV has no types, and an empty cell is a missing field.
fn cells(record: &Value) -> BTreeMap<&str, String> {
    let fields = record.as_object().expect("a record is an object").iter();
    let cells = fields.map(|(name, value)| {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        // The text `[ ]` comes back as an array.
        let array = serde_json::from_str(&text).ok().filter(Value::is_array);
        let text = array.map_or(text, |array| array.to_string());
        // A text such as `1.` comes back as the number 1, unless it is a large integer.
        let is_integer = text
            .parse::<i64>()
            .is_ok_and(|number| number.unsigned_abs() > 1 << 53);
        let number = text.parse::<f64>().ok().filter(|_| !is_integer);
        let text = number.map_or(text, |number| (number + 0.0).to_string());
        (name.as_str(), text)
    });
    cells
        .filter(|(_, text)| !["", "null"].contains(&text.as_str()))
        .collect()
}

#[test]
fn json_comes_back_exactly_and_csv_keeps_each_value_in_its_record_and_field() {
    let (source, directory) = start();
    let (target, _target_directory) = start();
    let mut runner = TestRunner::default();
    for round in 0..ROUNDS {
        let tree = any_records().new_tree(&mut runner);
        let records = tree.expect("records can be generated").current();
        let prefix = format!("{round}/");
        store(&source.url(), &prefix, &records);
        let records = records_by_id(&source.url(), &prefix);
        let json = ["json", "jsonl"][round % 2];
        let table = [("csv", None), ("tsv", None), ("csv", Some("--delimiter=;"))][round % 3];
        for (extension, flag) in [(json, None), table] {
            let file = directory.path().join(format!("records.{extension}"));
            let copy = format!("{extension}/{prefix}");
            let arguments = |command, prefix| {
                let arguments = ["map", command, text(&file), "--prefix", prefix];
                arguments.into_iter().chain(flag).collect::<Vec<_>>()
            };
            let export = run_on(&source.url(), &arguments("export", &prefix));
            // CSV cannot carry a record without a cell, so the export must name it.
            let mut records = records.clone();
            let mut exit_code = 0;
            records.retain(|id, record| {
                let is_blank = |value: &Value| value.is_null() || value == "";
                let fields = record.as_object().expect("a record is an object");
                let is_left_out = extension != json && fields.values().all(is_blank);
                let key = format!("{:?}", format!("{prefix}{id}"));
                assert_eq!(
                    error_message(&export).contains(&format!("left out {key},")),
                    is_left_out
                );
                if is_left_out {
                    exit_code = 5;
                }
                !is_left_out
            });
            assert_eq!(export.status.code(), Some(exit_code));
            text_of(&target.url(), &arguments("import", &copy));
            let copies = records_by_id(&target.url(), &copy);
            if extension == json {
                assert_eq!(copies, records);
                continue;
            }
            assert!(copies.keys().eq(records.keys()), "{copies:?} {records:?}");
            for (id, record) in &records {
                assert_eq!(cells(&copies[id]), cells(record), "{id:?}");
            }
        }
    }
}
