//! Tables as people and spreadsheets save them. `tests/data/tables/README.md` explains the files.

use std::{fs, path::Path};

use regex::Regex;
use serde_json::{Value, json};

use super::{import, records, records_by_id, start};
use crate::support::program::{error_message, run_on, run_with_input, stdout_of, text, text_of};

/// Returns the records as an export has them, in the order of their texts.
fn exported(url: &str, prefix: &str) -> Value {
    let mut records: Vec<Value> = Vec::new();
    for (id, mut record) in records_by_id(url, prefix) {
        if !(id.len() == 34 && id.ends_with("-1")) {
            record["_id"] = id.into();
        }
        records.push(record);
    }
    records.sort_by_key(Value::to_string);
    records.into()
}

#[test]
fn each_sample_gives_its_records_or_a_message_with_the_cause() {
    let (node, _directory) = start();
    let url = node.url();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tables");
    let mut cases = 0;
    for entry in fs::read_dir(&folder).expect("the folder exists") {
        let file = entry.expect("the folder can be read").path();
        let name = file.file_name().and_then(|name| name.to_str());
        let Some((name, "csv" | "tsv" | "json" | "xlsx")) =
            name.and_then(|name| name.split_once('.'))
        else {
            continue;
        };
        cases += 1;
        let read = |ending| fs::read_to_string(folder.join(format!("{name}.{ending}")));
        let prefix = format!("{name}/");
        if let Ok(schema) = read("schema.json") {
            stdout_of(&run_with_input(
                &url,
                &["schema", "put", &prefix, "-"],
                schema.as_bytes(),
            ));
        }
        let flags = read("flags").unwrap_or_default().replace('\'', "");
        let mut arguments = vec!["map", "import", text(&file), "--prefix", &prefix];
        arguments.extend(flags.split_whitespace());
        let output = run_on(&url, &arguments);
        let message = error_message(&output) + &String::from_utf8_lossy(&output.stdout);
        let expected = read("expect.json").expect("each case has a result");
        let mut expected: Value = serde_json::from_str(&expected).expect("it is JSON");
        if expected.is_array() {
            expected = json!({ "records": expected });
        }
        let says = |kind: &str| {
            let pattern = expected[kind]
                .as_str()
                .map(|pattern| Regex::new(&format!("(?i){pattern}")));
            pattern.is_some_and(|pattern| pattern.expect("it is valid").is_match(&message))
        };
        let stored = exported(&url, &prefix);
        let stored = stored.as_array().expect("it is a list");
        let right = expected["records"].as_array();
        let has_no_wrong_value = stored
            .iter()
            .all(|record| right.is_none_or(|all| all.contains(record)));
        let is_right = if output.status.success() && right.map(Vec::len) == Some(stored.len()) {
            has_no_wrong_value
        } else {
            (says("refused") && output.status.code() == Some(1) && stored.is_empty())
                || (says("warned") && has_no_wrong_value)
        };
        assert!(is_right, "{name}: {stored:?}\n{message}");
    }
    assert!(cases >= 36, "{cases}");
}

#[test]
fn a_value_with_two_readings_stores_nothing_until_a_flag_decides() {
    let (node, _directory) = start();
    let url = node.url();
    for (table, flag, value) in [
        (
            &b"id\tv\tw\n1\t1.250\t12,5\n"[..],
            "--decimal-comma",
            json!(1250),
        ),
        (b"id;v\n1;1.250\n", "--decimal-point", json!(1.25)),
        (b"id,v\n1,\"1,250\"\n", "--decimal-point", json!(1250)),
        (
            b"id,v\n1,\"1,250\"\n2,\"0,5\"\n",
            "--decimal-comma",
            json!(1.25),
        ),
        (
            b"id,v\n1,03/04/2020\n",
            "--date-order=mdy",
            json!("2020-03-04"),
        ),
        (
            b"id,v\n1,3/4/2020\n2,13/1/2020\n3,1/13/2020\n",
            "--date-order=dmy",
            json!("3/4/2020"),
        ),
        (b"id,v\n1,\xa325\n", "--charset=windows-1252", json!("£25")),
        (b"id,v\n1,\"a\n2,b\"\n", "--multiline", json!("a\n2,b")),
    ] {
        let arguments = ["map", "import", "-", "--key=id", flag];
        let output = run_with_input(&url, &arguments[..4], table);
        let message = error_message(&output) + &String::from_utf8_lossy(&output.stdout);
        let name = flag.split('=').next().expect("a flag has a name");
        assert!(
            !output.status.success() && message.contains(name),
            "{message}"
        );
        assert!(records(&url, "").is_empty(), "{flag}");
        stdout_of(&run_with_input(&url, &arguments, table));
        assert_eq!(records(&url, "1")[0]["v"], value, "{flag}");
        for id in records_by_id(&url, "").keys() {
            text_of(&url, &["map", "delete", id]);
        }
    }
}

#[test]
fn a_statement_of_a_bank_has_its_rows_between_a_letterhead_and_a_balance() {
    let (node, _directory) = start();
    let statement = "Konto;123\nVon;1.1.2020\n\nTag;Text;Betrag;Saldo\n2.1.2020;Miete;-8,78;1.250,50\n\n\
        Saldo;1.250,50\n";
    let output = import(&node.url(), &[], statement);
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("row 7: it has 2 cells"));
    let expected = json!({"Tag": "2020-01-02", "Text": "Miete", "Betrag": -8.78, "Saldo": 1250.5});
    assert_eq!(records(&node.url(), ""), [expected]);
}

#[test]
fn a_date_keeps_its_time_its_century_and_its_key() {
    let (node, _directory) = start();
    let url = node.url();
    let table = "day,paid,due,at,short,zip,Sum,Sum\n\
        1.2.2020,12/31/2019,03/04/2020,1.2.2020 14:30,1.2.20,=\"10115\",1,2\n";
    stdout_of(&import(&url, &["--key=day"], table));
    let expected = json!({
        "_id": "1.2.2020", "day": "1.2.2020", "paid": "2019-12-31", "due": "2020-03-04",
        "at": "1.2.2020 14:30", "short": "1.2.20", "zip": "10115", "Sum": 1, "Sum (2)": 2,
    });
    assert_eq!(exported(&url, ""), json!([expected]));
    for flag in ["--type=at=date", "--type=short=date"] {
        assert_eq!(import(&url, &[flag], table).status.code(), Some(1));
    }
    assert_eq!(records(&url, "").len(), 1);
}

#[test]
fn a_row_without_a_key_keeps_the_key_that_0_7_0_gave_it() {
    let (node, _directory) = start();
    let table =
        "Item , due,price,note\n bolt , 31.12.2019,\"2,50\",\"the \"blue\" lid\"\nnut,, , \"x\"\n";
    stdout_of(&import(&node.url(), &[], table));
    let bolt =
        json!({"Item": "bolt", "due": "2019-12-31", "price": 2.5, "note": "the \"blue\" lid"});
    let expected = json!({
        "0d63cfd2623143bb5d294b47b71e704a-1": bolt,
        "6d82ac323846c67f5769b52205bca9a6-1": {"Item": "nut", "note": "x"},
    });
    assert_eq!(json!(records_by_id(&node.url(), "")), expected);
}

#[test]
fn a_workbook_gives_its_types_to_records_and_its_people_to_the_address_book() {
    let (node, _directory) = start();
    let url = node.url();
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/workbooks/office.xlsx"
    );
    text_of(
        &url,
        &["map", "import", file, "--key=id", "--decimal-comma"],
    );
    let expected = json!({
        "id": 1, "price": 1.125, "sum": 0.3, "code": "10115", "zip": "01067", "due": "2020-04-03",
        "at": "2020-04-03T14:30:00", "opens": "09:30:00", "paid": true, "note": " a,\n\"b\"",
    });
    assert_eq!(records(&url, ""), [expected]);
    let unknown = error_message(&run_on(&url, &["map", "import", file, "--sheet=Stuff"]));
    assert!(unknown.contains("\"Staff\""), "{unknown}");
    let preview = text_of(
        &url,
        &["contacts", "import", file, "--sheet=staff", "--dry-run"],
    );
    for part in ["Zoë Berg", "1975-03-04", "020 7946 0001", "1 created"] {
        assert!(preview.contains(part), "{preview}");
    }
}
