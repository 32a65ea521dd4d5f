//! Tests of the manual pages.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::support::program::{grapevine, run, stdout_of};

#[test]
fn every_user_can_read_a_manual_page_for_each_command() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let pages = directory.path().join("man/man1");
    stdout_of(&run(grapevine().arg("man").arg(&pages)));
    for (name, text) in [
        ("grapevine.1", r"grapevine\-serve(1)"),
        ("grapevine-serve.1", r"\-\-cache\-mib"),
        ("grapevine-kv-get.1", "GRAPEVINE_NODE"),
        ("grapevine-kv-put.1", "grapevine kv put"),
    ] {
        let path = pages.join(name);
        let page = fs::read_to_string(&path).expect("the page exists");
        assert!(page.contains(text), "no {text} in {name}");
        let metadata = fs::metadata(&path).expect("the page exists");
        assert_eq!(metadata.permissions().mode() & 0o777, 0o644, "{name}");
    }
}
