//! Tests of the commands for a closed store: `verify` finds damage, and no command touches a store
//! that a node is using.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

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
    let mut wal = fs::read(&path).expect("the write-ahead log can be read");
    wal[8] = format;
    fs::write(&path, wal).expect("the write-ahead log can be written");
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

/// Returns the content of each file in `data`.
fn files(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(data).expect("the directory exists");
    let paths = entries.map(|entry| entry.expect("the directory can be read").path());
    let files = paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?)));
    files.collect()
}

/// Runs `command`, and checks that it changes no file.
fn inspect(command: &str, data: &Path) -> (Option<i32>, String) {
    let before = files(data);
    let result = run_on(command, data);
    assert!(files(data) == before, "{command} changes files: {result:?}");
    result
}

/// Fills the first bytes of a file with zeros, as a bad block does.
fn erase_start(path: &Path, bytes: usize) {
    let mut content = fs::read(path).expect("the file exists");
    content[..bytes].fill(0);
    fs::write(path, content).expect("the file can be written");
}

/// Returns a node that has crashed, with `keys` key-values that are only in its log.
async fn crashed_node(directory: &Path, keys: u32) -> Start {
    let node = NodeProcess::start(Start::new("one", directory, &[]));
    let client = NodeClient::new(node.url());
    for key in 0..keys {
        let written = client.put_kv(&key.to_string(), "v").await;
        written.expect("the write is acknowledged");
    }
    node.kill_nine()
}

/// Creates a file as a crash does while redb creates it: it has its length, and no magic number.
fn write_unfinished(path: &Path) {
    let mut content = vec![0; 1 << 20];
    content[9..320].fill(1);
    fs::write(path, content).expect("the file can be written");
}

#[tokio::test]
async fn verify_changes_no_byte_and_counts_what_is_in_the_log() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = crashed_node(directory.path(), 20).await;
    drop(Database::create(start.data.join("hints.redb")).expect("it is created"));
    let (code, message) = inspect("verify", &start.data);
    assert_eq!(code, Some(0), "{message}");
    let count = message.split(' ').next().and_then(|word| word.parse().ok());
    assert!(count >= Some(20_u32), "{message}");
    assert_eq!(run_on("compact", &start.data).0, Some(0));
    assert_eq!(inspect("verify", &start.data).1, message);
}

#[tokio::test]
async fn a_data_file_without_its_start_stays_as_it_is_and_the_error_says_what_to_do() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = crashed_node(directory.path(), 20).await;
    assert_eq!(run_on("compact", &start.data).0, Some(0));
    let path = start.data.join("data.redb");
    let whole = fs::read(&path).expect("the file exists").len();
    for (erased, length) in [(512, whole), (whole, whole), (0, 0)] {
        erase_start(&path, erased);
        let mut content = fs::read(&path).expect("the file exists");
        content.truncate(length);
        fs::write(&path, &content).expect("the file can be written");
        for command in ["verify", "salvage", "compact", "repair-clock"] {
            let (code, message) = inspect(command, &start.data);
            assert_eq!(code, Some(1), "{command}: {message}");
            assert!(message.contains("restore a backup"), "{message}");
        }
        let log = NodeProcess::try_start(start.clone()).expect_err("the node must not start");
        assert!(log.contains("restore a backup"), "{log}");
        assert!(fs::read(&path).is_ok_and(|after| after == content));
    }
}

#[test]
fn a_node_starts_after_a_crash_during_the_creation_of_its_files() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let first = NodeProcess::start(Start::new("first", directory.path(), &[])).terminate();
    let start = Start::new("one", directory.path(), &[]);
    fs::create_dir(&start.data).expect("the directory can be created");
    let log = fs::read(first.data.join("wal.log")).expect("the file exists");
    fs::write(start.data.join("wal.log"), &log[..4_096]).expect("the file can be written");
    for name in ["data.redb", "hints.redb", "lease.redb"] {
        write_unfinished(&start.data.join(name));
    }
    let (code, message) = inspect("verify", &start.data);
    assert_eq!(code, Some(0), "{message}");
    NodeProcess::start(start).terminate();
}

#[tokio::test]
async fn a_node_destroys_no_other_file_that_it_cannot_read() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = crashed_node(directory.path(), 0).await;
    for name in ["hints.redb", "lease.redb"] {
        let path = start.data.join(name);
        fs::copy(start.data.join("data.redb"), &path).expect("the file can be copied");
        erase_start(&path, 512);
        let content = fs::read(&path).expect("the file exists");
        let (code, message) = inspect("verify", &start.data);
        assert_eq!(code, Some(1), "{message}");
        let log = NodeProcess::try_start(start.clone()).expect_err("the node must not start");
        assert!(log.contains(name) && log.contains("move it out"), "{log}");
        assert!(fs::read(&path).is_ok_and(|after| after == content));
        fs::remove_file(path).expect("the file exists");
    }
    let names = ["confirmed-time", "incarnations", "last_backup"];
    for name in names {
        fs::write(start.data.join(name), "damaged").expect("the file can be written");
    }
    let start = NodeProcess::start(start).terminate();
    for name in names {
        let aside = fs::read_to_string(start.data.join(format!("{name}.unreadable")));
        assert_eq!(aside.ok().as_deref(), Some("damaged"), "{name}");
    }
}

#[tokio::test]
async fn salvage_reports_a_log_whose_records_it_cannot_find() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = crashed_node(directory.path(), 20).await;
    let path = start.data.join("wal.log");
    let mut erased = fs::read(&path).expect("the file exists");
    erased[..8_192].fill(0);
    for content in [erased, Vec::new()] {
        fs::write(&path, content).expect("the file can be written");
        let (code, message) = inspect("verify", &start.data);
        assert_eq!(code, Some(1), "{message}");
        let (code, message) = run_on("salvage", &start.data);
        assert_eq!(code, Some(0), "{message}");
        assert!(message.contains("newest writes may be lost"), "{message}");
    }
}
