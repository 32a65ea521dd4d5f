//! `contacts import --dry-run`, `contacts imports` and `contacts undo-import`.

use crate::support::{
    nodes::{node, url},
    program::{error_message, json_of, run_on, text_of},
};

#[tokio::test(flavor = "multi_thread")]
async fn an_import_has_a_preview_and_can_be_undone_after_a_restart() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let first = node(directory.path(), "one", &[]).await;
    let file = directory.path().join("crew.csv");
    std::fs::write(&file, b"Name,Shoe\nJos\xe9 Garc\xeda,41\n").expect("the file can be written");
    let file = file.to_str().expect("the path is UTF-8");
    let preview = text_of(&url(&first), &["contacts", "import", file, "--dry-run"]);
    for text in [
        "(guessed",
        "Shoe",
        "ignore",
        "José García",
        "new",
        "1 created",
    ] {
        assert!(preview.contains(text), "{preview}");
    }
    let hints = error_message(&run_on(&url(&first), &["contacts", "import", file]));
    assert!(hints.contains("guessed the charset"), "{hints}");
    first.shutdown().await;

    let second = node(directory.path(), "one", &[]).await;
    let url = url(&second);
    let import = &json_of(&url, &["contacts", "imports"])[0];
    assert_eq!(import["name"], "crew.csv");
    let id = import["id"].as_str().expect("an id");
    assert!(
        hints.contains(&format!("contacts undo-import {id}")),
        "{hints}"
    );
    let undone = text_of(&url, &["contacts", "undo-import", id]);
    assert_eq!(undone.trim(), "1 moved to the trash, 0 reverted");
    assert!(json_of(&url, &["contacts", "list"]).is_empty());
}
