//! Tests of the commands for a closed store: `verify` finds damage, and no command touches a store
//! that a node is using.

use std::path::Path;

use redb::{Database, ReadableTable, TableDefinition};

use crate::support::{
    client::NodeClient,
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
};

fn run_on(command: &str, data: &Path) -> (Option<i32>, String) {
    let output = run(grapevine().arg(command).arg("--data").arg(data));
    let message = String::from_utf8_lossy(&output.stdout).into_owned() + &error_message(&output);
    (output.status.code(), message)
}

/// Deletes the first row of a table.
fn delete_first_row(data: &Path, table: &str) {
    let database = Database::open(data.join("data.redb")).expect("the store opens");
    let transaction = database.begin_write().expect("the database can be written");
    {
        let table: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new(table);
        let mut rows = transaction.open_table(table).expect("the table exists");
        let key = {
            let first = rows
                .first()
                .expect("the table can be read")
                .expect("the table has a row");
            first.0.value().to_vec()
        };
        rows.remove(key.as_slice()).expect("the row can be removed");
    }
    transaction.commit().expect("the transaction is committed");
}

/// Changes the format that a data directory says it has. It is the byte after the eight magic ones.
fn set_format(data: &Path, format: u8) {
    let path = data.join("wal.log");
    let mut wal = std::fs::read(&path).expect("the write-ahead log can be read");
    wal[8] = format;
    std::fs::write(&path, wal).expect("the write-ahead log can be written");
}

#[test]
fn a_directory_of_an_unknown_format_is_refused_and_the_error_says_what_to_do() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let start = NodeProcess::start(Start::new("one", directory.path(), &[])).terminate();
    set_format(&start.data, u8::MAX);
    let serve = [
        "serve",
        "--name=one",
        "--http=127.0.0.1:0",
        "--peer=127.0.0.1:0",
    ];
    for command in [&serve[..], &["verify"]] {
        let output = run(grapevine().args(command).arg("--data").arg(&start.data));
        assert!(!output.status.success());
        let message = error_message(&output);
        let data = start.data.display().to_string();
        for part in [&data, "newer version", "restore a backup"] {
            assert!(message.contains(part), "{message}");
        }
    }
}

#[tokio::test]
async fn verify_reports_a_damaged_store_and_no_command_opens_a_store_in_use() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nowhere = directory.path().join("nowhere");
    for command in ["verify", "compact", "repair-clock"] {
        assert_eq!(run_on(command, &nowhere).0, Some(2), "{command}");
        assert!(!nowhere.exists(), "{command} creates nothing");
    }
    let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
    let data = node.data().to_owned();
    let client = NodeClient::new(node.url());
    client
        .put_kv("k", "v")
        .await
        .expect("the write is acknowledged");
    for command in ["verify", "compact", "repair-clock"] {
        let (code, message) = run_on(command, &data);
        assert_eq!(code, Some(2), "{message}");
        assert!(message.contains("in use"), "{message}");
    }
    node.terminate();
    for command in ["verify", "compact", "repair-clock", "verify"] {
        let (code, message) = run_on(command, &data);
        assert_eq!(code, Some(0), "{command}: {message}");
    }
    delete_first_row(&data, "log_v1");
    let (code, message) = run_on("verify", &data);
    assert_eq!(code, Some(1), "{message}");
    assert!(message.contains("the log lacks write"), "{message}");
}
