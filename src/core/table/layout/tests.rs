//! Tests with the layouts of real files, and with exports whose authors try to change theirs.

use proptest::{collection::vec, prelude::*, sample::select};

use super::*;

fn find(text: &str, key: Option<&str>) -> Option<(char, u64)> {
    let has_key = |row: &Row<'_>| row.cells.iter().any(|cell| key == Some(&cell.trimmed()));
    let hints = Hints {
        delimiter: None,
        likely: None,
        is_header: &has_key,
    };
    let layout = Layout::find(text, hints).ok()?;
    Some((layout.delimiter, layout.header))
}

#[test]
fn the_delimiter_and_the_header_are_found() {
    let bank = "Konto;123\nInhaber;Doe, Jane\nSaldo;1.234,56 EUR\nVon;1.5.2020\nBis;2.5.2020\n\n\
        Tag;Text;Art;Betrag;Saldo\n1.5.2020;Miete;Last;-8,78;1,00\nSaldo;1,00\n";
    for (text, delimiter, header) in [
        ("id;price\n1;2,5\n2;3,5", ';', 1),
        ("\"a,b\";c\n1;2", ';', 1),
        ("id;Weight, kg\n1;4\n2;7", ';', 1),
        ("sep=;\na,b;c\n1,2;3", ';', 1),
        (",a\n0,x\n1,y", ',', 1),
        ("Stock,\nitem,price\nnut,2", ',', 2),
        ("Stock, May\n\nitem\tprice\nnut\t2,5", '\t', 3),
        ("Stock,May,,\n,,,\na,b,c,d\n1,,,\n2,,,", ',', 3),
        ("Prices\nid;price\n1;2,5\n2;3,5", ';', 2),
        ("Sales\nregion,2019,2020\nNorth,1,2", ',', 2),
        ("name,note\nann,a,b,c,d,e\nbob,x", ',', 1),
        ("a,b,c,d\n1\n2,3\n4,5", ',', 1),
        ("price\n12,5\n13,5", ';', 1),
        ("note\nnut\nbolt, long\npin", ';', 1),
        (bank, ';', 7),
    ] {
        assert_eq!(find(text, None), Some((delimiter, header)), "{text}");
    }
}

#[test]
fn a_tie_is_refused_unless_the_name_of_the_key_decides() {
    for (text, layout) in [
        ("id;Weight, kg\n1;4,5\n2;7,5", (';', 1)),
        ("id\nDoe, Jane\nRoe, Jim", (';', 1)),
        ("Staff\nid, name\n1, Jim", (',', 2)),
    ] {
        assert_eq!(find(text, None), None, "{text}");
        assert_eq!(find(text, Some("id")), Some(layout), "{text}");
    }
}

proptest! {
    #[test]
    fn no_name_or_value_changes_the_layout_of_an_export(
        key in select(&["_id", "No"][..]),
        delimiter in select(&DELIMITERS[..]),
        width in 1..4_usize,
        texts in vec("([,;\t|\"\n 1a]|_id|No|sep=){0,5}", 16),
    ) {
        // As in 0.7.0, pipes and spaces get no quotes.
        let cell = |text: &String| {
            if text.contains([',', ';', '\t', '"', '\n', delimiter]) {
                format!("{delimiter}\"{}\"", text.replace('"', "\"\""))
            } else {
                format!("{delimiter}{text}")
            }
        };
        let mut rows = texts.chunks_exact(width).map(|row| row.iter().map(cell).collect::<String>());
        let header = key.to_owned() + &rows.next().expect("there are rows");
        let file = rows.fold(header, |file, row| format!("{file}\na|No|{}{row}", row.len()));
        let file = if delimiter == '|' { file.replace("\na|No|", "\na") } else { file };
        prop_assert_eq!(find(&file, Some(key)), Some((delimiter, 1)), "{}", file);
    }
}
