//! This build refuses the directories, backups, bundles and peers of old versions, and changes no
//! file. `tests/cli/dump.rs` loads their dumps.
//!
//! The directories in `tests/data/old_versions` are from killed nodes, so redb would repair them as
//! soon as it opens them.

use std::{
    collections::BTreeMap,
    fs,
    io::Cursor,
    path::{Path, PathBuf},
    process::Command,
};

use grapevine_cluster::transport::{Connection, Role, admit};
use grapevine_secret::Keyring;
use grapevine_sync::PROTOCOL_VERSION;

use crate::{
    releases::{entries, unpack_folder},
    support::{
        process::{NodeProcess, Start},
        program::{error_message, grapevine, run, text},
    },
};

fn old_versions() -> impl Iterator<Item = PathBuf> {
    entries(Path::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/old_versions"
    )))
}

/// Returns all paths below `folder`, with the hashes of the files.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Option<blake3::Hash>> {
    let mut hashes = BTreeMap::new();
    for path in entries(folder) {
        if path.is_dir() {
            hashes.extend(contents(&path));
        }
        let hash = fs::read(&path).ok().map(|bytes| blake3::hash(&bytes));
        hashes.insert(path, hash);
    }
    hashes
}

fn assert_refused(command: &mut Command) {
    let output = run(command);
    let message = error_message(&output);
    assert!(!output.status.success(), "{command:?}");
    for part in ["an older version", "`dump`", "`load`"] {
        assert!(message.contains(part), "{command:?}: {message}");
    }
}

#[test]
fn every_command_refuses_an_old_directory_and_changes_nothing() {
    for version in old_versions() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("home");
        unpack_folder(&version.join("home"), &data);
        let before = contents(&data);
        for command in [
            "serve --name home --http 127.0.0.1:0 --peer 127.0.0.1:0",
            "verify",
            "salvage",
            "compact",
            "repair-clock",
            "token bootstrap",
            "token new --role read",
            "token revoke-all",
        ] {
            assert_refused(
                grapevine()
                    .args(command.split(' '))
                    .args(["--data", text(&data)]),
            );
            assert_eq!(contents(&data), before, "{command}");
        }
    }
}

#[test]
fn every_command_refuses_an_old_backup_or_bundle() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
    let url = node.url();
    let data = directory.path().join("restored");
    for version in old_versions() {
        for file in ["backup", "bundle"] {
            for command in [
                &["restore", "--data", text(&data)][..],
                &["recover", "--node", &url],
                &["bundle", "import", "--node", &url],
            ] {
                assert_refused(grapevine().args(command).arg(version.join(file)));
            }
            assert!(!data.exists());
        }
    }
}

#[tokio::test]
async fn an_old_peer_is_refused_with_its_protocol_version() {
    // Those of 0.2.0, 0.3.0, 0.4.0, 0.7.0 and 0.8.0.
    for version in [9, 13, 14, 16, 17] {
        let preface = [*b"GRPV", [version, version, 0, 0]].concat();
        let connection = Connection {
            reading: Box::new(Cursor::new(preface)),
            writing: Box::new(tokio::io::sink()),
            remote: "old".to_owned(),
        };
        let keyring = Keyring::without_secret();
        let admitted = admit(
            connection,
            Role::Accepted,
            &keyring,
            "home",
            PROTOCOL_VERSION,
        );
        let Err(error) = admitted.await else {
            panic!("version {version} is admitted");
        };
        let reason = format!("it speaks protocol version {version},");
        assert!(error.to_string().contains(&reason), "{error}");
    }
}
