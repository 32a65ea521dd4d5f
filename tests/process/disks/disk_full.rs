//! A full disk: no acknowledged write is lost, reads still work, and writes work again without a
//! restart once there is space.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::support::{
    client::{NodeClient, RequestError},
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
    wait::until,
};

/// The size of one value.
const VALUE_BYTES: usize = 64 * 1024;

/// Limits every file to about 16 MiB. A shell counts in blocks of 512 or 1,024 bytes.
const FILE_LIMIT: &str = "trap '' XFSZ; ulimit -f 32768";

/// The time between two rounds of the membership loop.
const ROUND_MS: u64 = 200;

/// More writes than any of these disks can hold.
const MAX_WRITES: usize = 4_096;

/// The value of a key, different for each key.
fn value(key: &str) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    let mut stream = blake3::Hasher::new().update(key.as_bytes()).finalize_xof();
    stream.fill(&mut value);
    value
}

async fn put(node: &NodeClient, key: &str) -> (StatusCode, Option<Value>) {
    let body = Some(("application/octet-stream", value(key)));
    let response = node
        .send(Method::PUT, &format!("/v1/kv/{key}"), body)
        .await
        .expect("a full disk gets a response, not a closed connection");
    let status = response.status();
    let problem = response.json().await.ok();
    (status, problem)
}

/// Writes until the disk has no space even when everything is flushed. Returns the acknowledged
/// keys.
async fn write_until_full(node: &NodeClient) -> Vec<String> {
    let mut acknowledged = Vec::new();
    loop {
        let before = acknowledged.len();
        // A node that has space again does not flush a small memtable.
        let more = until("space, or an empty memtable", async || {
            let metrics = node.bytes(Method::GET, "/metrics", None).await?;
            let metrics = String::from_utf8_lossy(&metrics).into_owned();
            let is_flushed = metrics.contains("grapevine_store_memtable_rows 0");
            let more = write_until_refused(node, before).await;
            let is_done = is_flushed || !more.is_empty();
            is_done.then_some(more).ok_or(RequestError(String::new()))
        });
        acknowledged.extend(more.await);
        if acknowledged.len() == before {
            return acknowledged;
        }
    }
}

/// Writes keys from number `first` on until a write is refused. Returns the acknowledged keys.
async fn write_until_refused(node: &NodeClient, first: usize) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in first..MAX_WRITES {
        let key = format!("key-{number:05}");
        let (status, problem) = put(node, &key).await;
        if status.is_success() {
            acknowledged.push(key);
            continue;
        }
        assert_eq!(status, StatusCode::INSUFFICIENT_STORAGE, "{problem:?}");
        let problem = problem.expect("a problem");
        assert_eq!(
            problem["type"],
            "urn:problem-type:grapevine:insufficient-storage"
        );
        assert_eq!(problem["status"], 507);
        let detail = problem["detail"].as_str().unwrap_or_default();
        assert!(detail.contains("the storage is full"), "{detail}");
        return acknowledged;
    }
    panic!("the disk does not fill up");
}

async fn all_there(node: &NodeClient, keys: &[String]) {
    for key in keys {
        let stored = node
            .bytes(Method::GET, &format!("/v1/kv/{key}"), None)
            .await
            .unwrap_or_else(|error| panic!("{key} was acknowledged: {error:?}"));
        assert!(stored == value(key), "{key} has another value");
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs ulimit")]
async fn a_file_at_its_size_limit_loses_no_acknowledged_write() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let start = Start {
        prelude: Some(FILE_LIMIT.to_owned()),
        ..Start::new("one", directory.path(), &[])
    };
    let node = NodeProcess::start(start);
    let client = NodeClient::new(node.url());
    let acknowledged = write_until_refused(&client, 0).await;
    assert_ne!(acknowledged, [] as [String; 0]);
    // Reads still work, and writes of any size are refused.
    for _ in 0..3 {
        all_there(&client, &acknowledged).await;
        let (status, problem) = put(&client, "more").await;
        assert_eq!(status, StatusCode::INSUFFICIENT_STORAGE, "{problem:?}");
    }
    // The log reports the problem once, not again in every round.
    let warning = "cannot update the member list";
    until(warning, async || {
        let log = node.logged();
        log.contains(warning).then_some(()).ok_or(log)
    })
    .await;
    let uptime = async || -> Result<u64, RequestError> {
        let cluster = client.get("/v1/cluster").await?;
        Ok(cluster["node"]["uptime_ms"].as_u64().unwrap_or_default())
    };
    let before = uptime().await.expect("the node answers");
    until("some rounds", async || {
        let now = uptime().await?;
        let is_late = now > before + 10 * ROUND_MS;
        is_late.then_some(()).ok_or(RequestError(now.to_string()))
    })
    .await;
    let log = fs::read_to_string(directory.path().join("one.log")).expect("the node writes a log");
    assert_eq!(log.matches(warning).count(), 1, "{log}");
    // An import is first stored in a temporary file, for which there is no space either.
    let card = "BEGIN:VCARD\r\nVERSION:3.0\r\nFN:Ada\r\nEND:VCARD\r\n";
    let cards = card.repeat(34 * 1024 * 1024 / card.len()).into_bytes();
    let request = client.send(
        Method::POST,
        "/v1/contacts/import",
        Some(("text/vcard", cards)),
    );
    let refused = request
        .await
        .expect("a full disk gets a response, not a closed connection");
    assert_eq!(refused.status(), StatusCode::INSUFFICIENT_STORAGE);
    let again = Start {
        prelude: None,
        ..node.terminate()
    };
    let node = NodeProcess::start(again);
    let client = NodeClient::new(node.url());
    all_there(&client, &acknowledged).await;
    let (status, problem) = put(&client, "more").await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem:?}");
}

/// A small file system of its own. Only root on Linux can mount one.
pub(crate) struct SmallDisk(pub(crate) PathBuf);

impl SmallDisk {
    pub(crate) fn mount(at: &Path, mebibytes: usize) -> Self {
        Self::try_mount(at, mebibytes).expect("this test runs as root, and may mount a tmpfs")
    }

    pub(crate) fn try_mount(at: &Path, mebibytes: usize) -> Option<Self> {
        fs::create_dir_all(at).expect("the directory can be made");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"])
            .arg(at)
            .output();
        mounted
            .is_ok_and(|output| output.status.success())
            .then(|| Self(at.to_owned()))
    }

    /// Takes all the space that is left, as another program could. Returns the path of that file.
    pub(crate) fn fill(&self, node: &NodeProcess) -> PathBuf {
        let path = self.0.join("others");
        let mut file = File::create(&path).expect("the disk has space for a name");
        // A running node would free its reserve, and the file would take that space too.
        node.signal("STOP");
        for block in [1024 * 1024, 4096] {
            while file.write_all(&vec![1; block]).is_ok() {}
        }
        node.signal("CONT");
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _gone_with_the_machine = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

#[tokio::test]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn writes_work_again_without_a_restart_when_a_full_disk_has_space() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let disk = SmallDisk::mount(&directory.path().join("disk"), 40);
    let ballast = disk.0.join("ballast");
    fs::write(&ballast, vec![1; 16 * 1024 * 1024]).expect("the file system has space for the file");
    let start = Start {
        data: disk.0.join("data"),
        ..Start::new("one", directory.path(), &[])
    };
    let node = NodeProcess::start(start);
    let client = NodeClient::new(node.url());
    let mut acknowledged = write_until_full(&client).await;
    for _ in 0..3 {
        all_there(&client, &acknowledged).await;
        let (status, problem) = put(&client, "more").await;
        assert_eq!(status, StatusCode::INSUFFICIENT_STORAGE, "{problem:?}");
    }
    fs::remove_file(&ballast).expect("the file exists");
    until("an accepted write", async || {
        let (status, problem) = put(&client, "more").await;
        if status.is_success() {
            return Ok(());
        }
        Err(RequestError(format!("{problem:?}")))
    })
    .await;
    acknowledged.push("more".to_owned());
    all_there(&client, &acknowledged).await;
    let node = NodeProcess::start(node.kill_nine());
    all_there(&NodeClient::new(node.url()), &acknowledged).await;
}

async fn delete(node: &NodeClient, keys: &[String]) {
    for key in keys {
        let path = format!("/v1/kv/{key}");
        let deletion = node.send(Method::DELETE, &path, None).await;
        let status = deletion.expect("the node answers").status();
        assert_eq!(status, StatusCode::NO_CONTENT, "{key}");
    }
}

#[tokio::test]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn a_full_disk_can_be_left_by_deleting_and_compacting() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let disk = SmallDisk::mount(&directory.path().join("disk"), 96);
    let start = Start {
        data: disk.0.join("data"),
        ..Start::new("one", directory.path(), &[])
    };
    let node = NodeProcess::start(start);
    let client = NodeClient::new(node.url());
    let keys = write_until_full(&client).await;
    disk.fill(&node);
    let (first, rest) = keys.split_at(keys.len() / 3);
    let (second, retained) = rest.split_at(rest.len() - 3);
    delete(&client, first).await;
    all_there(&client, rest).await;
    until("a write into the freed pages", async || {
        let (status, problem) = put(&client, "more").await;
        status
            .is_success()
            .then_some(())
            .ok_or(format!("{problem:?}"))
    })
    .await;
    // A start works, although the disk is still full.
    let node = NodeProcess::start(node.kill_nine());
    let client = NodeClient::new(node.url());
    all_there(&client, rest).await;
    delete(&client, second).await;
    let start = node.terminate();
    let compacted = run(grapevine().arg("compact").arg("--data").arg(&start.data));
    assert!(compacted.status.success(), "{}", error_message(&compacted));
    let node = NodeProcess::start(start);
    let client = NodeClient::new(node.url());
    all_there(&client, retained).await;
    let (status, problem) = put(&client, "more").await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem:?}");
}

#[tokio::test]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn a_full_disk_accepts_more_deletions_than_its_log_has_space_for() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let disk = SmallDisk::mount(&directory.path().join("disk"), 80);
    let node = NodeProcess::start(Start {
        data: disk.0.join("data"),
        ..Start::new("one", directory.path(), &[])
    });
    let client = NodeClient::new(node.url());
    // A tombstone has the name of its field, so these deletions are as large as the data.
    let fields: Value = (0..200)
        .map(|field| (format!("{field:01000}"), 1))
        .collect();
    let paths = || (0..64).map(|number| format!("/v1/maps/{number}"));
    for path in paths() {
        let body = Some(("application/json", fields.to_string().into_bytes()));
        let response = client.send(Method::PUT, &path, body).await;
        assert_eq!(
            response.expect("the node responds").status(),
            StatusCode::CREATED
        );
    }
    let start = node.terminate();
    let compacted = run(grapevine().arg("compact").arg("--data").arg(&start.data));
    assert!(compacted.status.success(), "{}", error_message(&compacted));
    let node = NodeProcess::start(start);
    let client = NodeClient::new(node.url());
    disk.fill(&node);
    for path in paths() {
        let response = client.send(Method::DELETE, &path, None).await;
        assert_eq!(
            response.expect("the node responds").status(),
            StatusCode::NO_CONTENT,
            "{path}"
        );
    }
    let edit = json!({
        "id": uuid::Uuid::now_v7(), "at": 0, "collection": "kv", "key": "unknown", "op": "delete",
    });
    let body = json!({"now": 0, "edits": [edit]}).to_string().into_bytes();
    let response = client
        .send(Method::POST, "/v1/merge", Some(("application/json", body)))
        .await;
    assert_eq!(
        response.expect("the node responds").status(),
        StatusCode::OK
    );
}
