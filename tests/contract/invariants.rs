//! `docs/design/invariants.md` names a test for each invariant, and these tests exist.

use std::{fs, path::Path};

#[test]
fn each_invariant_names_tests_that_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page =
        fs::read_to_string(root.join("docs/design/invariants.md")).expect("the page can be read");
    let sections: Vec<&str> = page.split("\n### ").skip(1).collect();
    let numbers = 1..=47;
    assert_eq!(sections.len(), numbers.clone().count());
    for (number, section) in numbers.zip(sections) {
        assert!(section.starts_with(&format!("{number}. ")), "{section}");
        // An item of a list has a file, and then the names of tests in it.
        let items: Vec<&str> = section.split("\n- ").skip(1).collect();
        assert!(!items.is_empty(), "invariant {number} names no test");
        for item in items {
            let item = item.split("\n\n").next().unwrap_or(item);
            let quoted: Vec<&str> = item.split('`').skip(1).step_by(2).collect();
            assert!(quoted.len() > 1, "invariant {number}: {item} names no test");
            let file = quoted[0];
            let tests = &quoted[1..];
            let code = fs::read_to_string(root.join(file)).unwrap_or_default();
            for test in tests {
                let exists = code.contains(&format!("fn {test}("));
                assert!(exists, "invariant {number}: {file} has no test {test}");
            }
        }
    }
}
