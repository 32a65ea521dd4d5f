//! `map import`: delimiters, types, warnings and dry runs.

use serde_json::json;

use super::{import, records, start};
use crate::support::program::{error_message, report, run_on, run_with_input, stdout_of};

#[test]
fn an_unclear_or_wrong_delimiter_is_refused() {
    let (node, _directory) = start();
    let url = node.url();
    for (table, flags, advice) in [
        ("a,b;c\n1,2;3\n", &[][..], "--delimiter ';'"),
        ("a\tb,c\n1\t2,3\n", &[], "--delimiter tab"),
        ("a,b\n1,2\n", &["--delimiter=;"], "--delimiter ','"),
    ] {
        let output = import(&url, flags, table);
        assert_eq!(output.status.code(), Some(1));
        assert!(error_message(&output).contains(advice), "{output:?}");
    }
    let output = import(
        &url,
        &[],
        "Staff\nid;\"Name (last, first, middle)\"\n1;Ann\n",
    );
    for note in ["delimiter ';'", "header is row 2"] {
        assert!(error_message(&output).contains(note), "{output:?}");
    }
    let expected = json!({"id": 1, "Name (last, first, middle)": "Ann"});
    assert_eq!(records(&url, ""), [expected]);
}

#[test]
fn the_default_rule_reads_the_numbers_of_spreadsheets_and_loses_no_digit() {
    let (node, _directory) = start();
    let cases = [
        (".097", json!(0.097)),
        ("+5", json!(5)),
        ("1.", json!(1)),
        ("-2.50", json!(-2.5)),
        ("1.5E+3", json!(1500.0)),
        ("18446744073709551615", json!(u64::MAX)),
        ("TRUE", json!(true)),
        ("[1]", json!([1])),
    ];
    let texts = [
        "01067",
        "-01.5",
        "+4930123456",
        "12E3",
        "18446744073709551616",
        "0.12345678901234567890",
        "1e-999",
        "inf",
        ".",
        "-",
    ];
    let (cells, values): (Vec<_>, Vec<_>) = cases
        .into_iter()
        .chain(texts.map(|text| (text, json!(text))))
        .unzip();
    let names: Vec<_> = (0..cells.len()).map(|index| index.to_string()).collect();
    let table = format!("{}\n{}\n", names.join(","), cells.join(","));
    stdout_of(&import(&node.url(), &[], &table));
    let expected: serde_json::Value = names.into_iter().zip(values).collect();
    assert_eq!(records(&node.url(), ""), [expected]);
}

#[test]
fn a_flag_decides_a_type_before_the_schema_and_the_schema_before_the_cells() {
    let (node, _directory) = start();
    let url = node.url();
    let schema = json!({
        "$defs": {"zip": {"type": "string"}},
        "properties": {
            "id": {"type": "integer"},
            "zip": {"$ref": "#/$defs/zip"},
            "rate": {"type": ["number", "null"]},
            "size": {"enum": ["1", "2"]},
        },
    });
    let put = ["schema", "put", "t/*/shops/", "-"];
    stdout_of(&run_with_input(&url, &put, schema.to_string().as_bytes()));
    let table = "id,zip,rate,size,code,n\n007,\"10115\",.097,1,5,6\n8,10117,n/a,2,5,6\n";
    let flags = ["--prefix=t/red/shops/", "--key=id", "--type=code=text"];
    let output = import(&url, &flags, table);
    let notes = error_message(&output);
    for note in [
        "\"zip\": text, from the schema of t/*/shops/",
        "\"code\": text, from --type",
        "\"n\": number, from its cells",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("row 3: the column \"rate\""));
    let expected =
        json!({"id": 7, "zip": "10115", "rate": 0.097, "size": "1", "code": "5", "n": 6});
    assert_eq!(records(&url, "t/red/shops/007"), [expected]);
    let flags = ["--type=zip=number", "--dry-run"];
    let notes = error_message(&import(&url, &flags, "_id,zip,size\nt/a/shops/1,1,1\n"));
    assert!(notes.contains("\"zip\": number, from --type"), "{notes}");
    assert!(notes.contains("\"size\": text, from the schema"), "{notes}");
}

#[test]
fn a_dry_run_warns_counts_the_replaced_records_and_stores_nothing() {
    let (node, _directory) = start();
    let url = node.url();
    let output = import(&url, &[], "_id,n\na,1\nb,2\n");
    assert!(!error_message(&output).contains("warning"));
    let table = "_id,n,No.\na,5,1\nc,n/a,2\n,7,3\n";
    let output = import(&url, &["--dry-run", "--json"], table);
    let expected = json!({"imported": 3, "replaced": 1, "refused": 0, "dry_run": true});
    assert_eq!(report(&output), expected);
    let notes = error_message(&output);
    for warning in [
        "\"n\" is mixed",
        "name the column \"No.\"",
        "1 row has no key",
    ] {
        assert!(notes.contains(warning), "{notes}");
    }
    let notes = error_message(&import(&url, &["--dry-run"], "{\"n\": 1}"));
    assert!(notes.contains("1 row has no key"), "{notes}");
    assert_eq!(records(&url, ""), [json!({"n": 1}), json!({"n": 2})]);
    let filtered = run_on(&url, &["map", "list", "--where", "No.=1"]);
    assert!(error_message(&filtered).contains("empty part"));
}

#[test]
fn another_type_does_not_change_the_key_of_a_row_without_one() {
    let (node, _directory) = start();
    for flag in ["--type=price=text", "--type=price=number"] {
        stdout_of(&import(&node.url(), &[flag], "price\n2.50\n"));
    }
    assert_eq!(records(&node.url(), ""), [json!({"price": 2.5})]);
}

#[test]
fn a_european_sheet_may_have_empty_rows_and_gets_a_warning_for_its_thousands() {
    let (node, _directory) = start();
    let output = import(
        &node.url(),
        &["--delimiter=;"],
        "_id;n;r\na;1.250;.097\n;;\n",
    );
    assert_eq!(stdout_of(&output).trim(), "1 record imported, 0 refused");
    let notes = error_message(&output);
    assert!(notes.contains("the cell 1.250"), "{notes}");
    assert_eq!(notes.matches("warning").count(), 1, "{notes}");
}

#[test]
fn a_sheet_with_decimal_commas_returns_to_its_spreadsheet() {
    let (node, _directory) = start();
    let url = node.url();
    let sheet =
        "_id;rent;day;version;any\na;1.250;31.12.2019;1.5;1.250\nb;-980,5;1.2.2020;2.25;true\n";
    let flags = ["--delimiter=;", "--decimal-comma"];
    let expected = [
        json!({"rent": 1250, "day": "31.12.2019", "version": "1.5", "any": 1250}),
        json!({"rent": -980.5, "day": "1.2.2020", "version": "2.25", "any": true}),
    ];
    let notes = error_message(&import(&url, &flags, sheet));
    assert!(!notes.contains("warning"), "{notes}");
    assert_eq!(records(&url, ""), expected);

    let export = stdout_of(&run_on(
        &url,
        &[&["map", "export", "--bom"], &flags[..]].concat(),
    ));
    let rows = "a;1250;31.12.2019;1250;1.5\nb;true;1.2.2020;\"-980,5\";2.25\n";
    assert_eq!(export, format!("\u{feff}_id;any;day;rent;version\n{rows}"));
    stdout_of(&import(
        &url,
        &[&["--prefix=c/"], &flags[..]].concat(),
        &export,
    ));
    assert_eq!(records(&url, "c/"), expected);

    // With a decimal comma, this cell is neither 1.5 nor 15.
    let typed = ["--decimal-comma", "--type=n=number"];
    assert_eq!(import(&url, &typed, "n\n1.5\n").status.code(), Some(1));
}

#[test]
fn columns_without_a_name_do_no_harm_while_they_are_empty() {
    let (node, _directory) = start();
    let output = import(&node.url(), &[], "_id,n,,\na,1,,\n");
    assert_eq!(error_message(&output).lines().count(), 1, "{output:?}");
    let output = import(&node.url(), &[], "_id,n,,\nb,1,x,y\n");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(records(&node.url(), ""), [json!({"n": 1})]);
}
