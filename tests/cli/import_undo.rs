//! `contacts import --dry-run`, `contacts imports` and `contacts undo-import`.

use crate::support::{
    nodes::{TestCluster, all_equal, url},
    program::{error_message, json_of, run_on, text_of},
};

#[tokio::test(flavor = "multi_thread")]
async fn an_import_has_a_preview_and_can_be_undone_after_a_restart() {
    let site = TestCluster::new();
    let first = site.start("one", &[]).secret().await;
    let file = site.data("crew.csv");
    std::fs::write(&file, b"Name,Shoe\nJos\xe9 Garc\xeda,41\n").expect("the file can be written");
    let file = file.to_str().expect("the path is UTF-8");
    let import = ["contacts", "import", file, "--charset=latin1", "--dry-run"];
    let refusal = error_message(&run_on(&url(&first), &import[..3]));
    assert!(refusal.contains("--charset windows-1252"), "{refusal}");
    let preview = text_of(&url(&first), &import);
    for text in [
        "windows-1252",
        "Shoe",
        "ignore",
        "José García",
        "new",
        "1 created",
    ] {
        assert!(preview.contains(text), "{preview}");
    }
    let hints = error_message(&run_on(&url(&first), &import[..4]));
    assert!(hints.contains("read as windows-1252"), "{hints}");
    first.shutdown().await;

    let second = site.start("one", &[]).secret().await;
    let url = url(&second);
    let import = &json_of(&url, &["contacts", "imports"])[0];
    assert_eq!(import["name"], "crew.csv");
    let id = import["id"].as_str().expect("an id");
    assert!(
        hints.contains(&format!("contacts undo-import {id}")),
        "{hints}"
    );
    let undone = text_of(&url, &["contacts", "undo-import", id]);
    assert_eq!(undone.trim(), "1 moved to the trash");
    assert_eq!(
        json_of(&url, &["contacts", "list"]),
        [] as [serde_json::Value; 0]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_undoes_an_import_and_the_history_undoes_an_update() {
    let site = TestCluster::new();
    let first = site.start("one", &[]).secret().await;
    let second = site.start("two", &[&first]).secret().await;
    let file = site.data("crew.csv");
    let import = |rows: &str| {
        std::fs::write(&file, format!("Id,Name,Title\n{rows}")).expect("the file can be written");
        let file = file.to_str().expect("the path is UTF-8");
        text_of(
            &url(&first),
            &["contacts", "import", file, "--group", "Crew"],
        )
    };
    let ada = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
    import(&format!("{ada},Ada,Cook\n"));
    let report = import(&format!("{ada},Ada,Mate\n,Bob,Cook\n"));
    assert!(report.contains(ada) && !report.contains("Bob"), "{report}");
    text_of(&url(&first), &["contacts", "undo", ada]);
    all_equal(&[&first, &second]).await;
    first.shutdown().await;

    let url = url(&second);
    let imports = json_of(&url, &["contacts", "imports"]);
    let id = imports[0]["id"].as_str().expect("an id");
    let undone = text_of(&url, &["contacts", "undo-import", id]);
    assert_eq!(undone.trim(), "1 moved to the trash");
    let left = json_of(&url, &["contacts", "list", "--group", "Crew"]);
    assert_eq!(left.len(), 1);
    assert_eq!([&left[0]["name"], &left[0]["title"]], ["Ada", "Cook"]);
}
