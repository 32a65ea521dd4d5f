//! This build opens the files of every release in `tests/data/releases`.
//!
//! `tests/system/record_fixtures.py` makes a release's folder.
//!
//! `checks.json` has requests with their expected responses. The clock of each node starts at the
//! time of the recording, so nothing expires.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Instant,
};

use flate2::read::GzDecoder;
use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::HiddenValues;
use grapevine_model::{EntityVersion, short_hash};
use grapevine_secret::Secrets;
use grapevine_store::{
    bundle::{FileKeys, restore},
    integrity::with_checksum,
};
use grapevine_util::{clock::WallClock, codec};
use redb::{Database, TableDefinition};
use reqwest::{Client, Method};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, close, get, put, url},
    program::{grapevine, run, text},
    wait::{DEADLINE, eventually, until},
};

/// The format byte of the rows of `lease.redb`.
const LEASE_FORMAT: u8 = 4;

/// The content of `checks.json`.
#[derive(Deserialize)]
struct Recording {
    unix_ms: u64,
    cluster: String,
    admin_token: String,
    checks: Vec<Check>,
}

/// A request, and what its response must have.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Check {
    method: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: String,
    status: u16,
    /// The response may have more fields.
    json: Option<Value>,
    contains: Vec<String>,
    lacks: Vec<String>,
    /// Backups and bundles do not have this data.
    needs_directory: bool,
    /// A version of 0.5.0 does not name the hidden values.
    #[serde(skip)]
    has_old_versions: bool,
}

/// Since 0.6.0, the last 8 digits of a conflict's id are a hash of the visible value.
fn convert_conflict_ids(check: &mut Check) {
    let page = check
        .json
        .as_mut()
        .filter(|_| check.path.ends_with("/conflicts"));
    let conflicts = page.and_then(|page| page["items"].as_array_mut());
    for conflict in conflicts.into_iter().flatten() {
        let visible = conflict["shown"]["value"].to_string();
        let hash = format!("{:032x}", short_hash(visible.as_bytes()));
        let id = conflict["id"].as_str().expect("a conflict has an id");
        conflict["id"] = [&id[..24], &hash[24..]].concat().into();
    }
}

/// A copy of 0.5.0 has stored the removal from a set in other words. The client converts it in this
/// way, as `clients/javascript/tests/releases.test.js` shows.
fn convert_edits(check: &mut Check) {
    if check.path != "/v1/merge" {
        return;
    }
    let mut request: Value = serde_json::from_str(&check.body).expect("the body is JSON");
    for edit in request["edits"].as_array_mut().expect("it has edits") {
        if let Some(member) = edit.as_object_mut().and_then(|edit| edit.remove("member")) {
            edit["op"] = "patch".into();
            edit["patch"] = json!({"remove": [member]});
        }
    }
    check.body = request.to_string();
}

fn remove_hidden_values(json: &mut Value) {
    if let Some(Ok(version)) = json["version"].as_str().map(EntityVersion::from_text)
        && version != version.clone().with_hidden(HiddenValues::default())
    {
        json["version"] = version
            .with_hidden(HiddenValues::default())
            .to_text()
            .into();
    }
    match json {
        Value::Object(members) => members.values_mut().for_each(remove_hidden_values),
        Value::Array(items) => items.iter_mut().for_each(remove_hidden_values),
        _ => {}
    }
}

/// A clock that runs from a time in the past.
struct RecordedClock(u64, Instant);

impl WallClock for RecordedClock {
    fn unix_ms(&self) -> u64 {
        self.0 + u64::try_from(self.1.elapsed().as_millis()).expect("tests are short")
    }
}

/// One cluster of a release, and a place for its nodes.
struct Fixture {
    folder: PathBuf,
    recording: Recording,
    secrets: Secrets,
    clock: Arc<RecordedClock>,
    site: TestCluster,
}

pub(crate) fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder exists");
    entries.map(|entry| entry.expect("the folder can be read").path())
}

/// Copies a folder of `.gz` files to `data`, and decompresses them.
pub(crate) fn unpack_folder(folder: &Path, data: &Path) {
    fs::create_dir(data).expect("the directory can be made");
    for packed in entries(folder) {
        let target = data.join(packed.file_stem().expect("an entry has a name"));
        if packed.is_dir() {
            unpack_folder(&packed, &target);
            continue;
        }
        let mut target = File::create(target).expect("the file can be made");
        let mut source = GzDecoder::new(File::open(&packed).expect("the file exists"));
        io::copy(&mut source, &mut target).expect("the file can be unpacked");
    }
}

/// A voter gives up its vote if its lease file has another inode than the recorded one. An upgrade
/// keeps the inode, but unpacking does not.
fn record_inode(path: &Path) {
    let inode = grapevine_platform::file_id(path).expect("the file exists");
    let row = codec::encode_versioned(LEASE_FORMAT, &inode).expect("a number can be encoded");
    let database = Database::open(path).expect("the file opens");
    let writing = database.begin_write().expect("the file can be written");
    let table = "meta_v2";
    let row = with_checksum(table, b"inode", &row);
    let mut meta = writing
        .open_table(TableDefinition::<&str, &[u8]>::new(table))
        .expect("the table opens");
    let replaced = meta
        .insert("inode", row.as_slice())
        .map(|old| old.is_some());
    assert!(replaced.expect("the row can be written"));
    drop(meta);
    writing.commit().expect("the file can be written");
}

impl Fixture {
    /// Returns the cluster `kind` of each release.
    fn all(kind: &str) -> Vec<Self> {
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases");
        assert!(
            releases.join(env!("CARGO_PKG_VERSION")).exists(),
            "record the files of this version with tests/system/record_fixtures.py"
        );
        let read = |release: PathBuf| {
            let folder = release.join(kind);
            let json = fs::read(folder.join("checks.json")).expect("the file exists");
            let mut recording: Recording =
                serde_json::from_slice(&json).expect("the file is valid");
            if release.ends_with("0.5.0") {
                for check in &mut recording.checks {
                    convert_conflict_ids(check);
                    convert_edits(check);
                    check.has_old_versions = true;
                }
            }
            let secret = fs::read_to_string(release.join("secret")).expect("the file exists");
            Self {
                secrets: Secrets::parse(&secret).expect("the secret is valid"),
                clock: Arc::new(RecordedClock(recording.unix_ms, Instant::now())),
                site: TestCluster::new(),
                folder,
                recording,
            }
        };
        entries(&releases).map(read).collect()
    }

    /// Unpacks the data directory of the node `name`.
    fn unpack(&self, name: &str) {
        let data = self.site.data(name);
        unpack_folder(&self.folder.join(name), &data);
        record_inode(&data.join("lease.redb"));
    }

    async fn start(&self, name: &str, seeds: &[&TestNode]) -> TestNode {
        let mut config = self.site.config(name, seeds);
        config.cluster.clone_from(&self.recording.cluster);
        config.cluster_secrets = self.secrets.clone();
        TestNode::start(config).clock(self.clock.clone()).await
    }

    /// Unpacks and starts a leaf, which has its key in its directory.
    async fn start_leaf(&self, name: &str, hub: &TestNode) -> TestNode {
        unpack_folder(&self.folder.join(name), &self.site.data(name));
        let mut config = self.site.config(name, &[hub]);
        config.cluster.clone_from(&self.recording.cluster);
        config.read_credential().expect("the credential is valid");
        TestNode::start(config).clock(self.clock.clone()).await
    }

    /// Runs the checks in their order. Each waits, because leases and replicas need a moment.
    async fn check(&self, node: &TestNode, has_directory: bool) {
        let client = Client::builder().no_proxy().build().expect("a client");
        let base = url(node);
        let token = &self.recording.admin_token;
        let checks = self.recording.checks.iter();
        for check in checks.filter(|check| has_directory || !check.needs_directory) {
            let what = format!(
                "{} {} of {}",
                check.method,
                check.path,
                self.folder.display()
            );
            until(&what, || check.run(&client, &base, token)).await;
        }
    }
}

impl Check {
    /// Returns the response as an error if it is not the expected one.
    async fn run(&self, client: &Client, base: &str, token: &str) -> Result<(), String> {
        let method = self.method.parse().expect("the method is valid");
        let mut request = client.request(method, format!("{base}{}", self.path));
        if !self.headers.contains_key("Authorization") {
            request = request.bearer_auth(token);
        }
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let response = request.body(self.body.clone()).send().await;
        let response = response.expect("the node responds");
        let status = response.status();
        let text = response.text().await.expect("the response is complete");
        let mut actual = serde_json::from_str(&text).unwrap_or_default();
        if self.has_old_versions {
            remove_hidden_values(&mut actual);
        }
        let is_expected = status == self.status
            && self.json.iter().all(|json| includes(&actual, json))
            && self.contains.iter().all(|part| text.contains(part))
            && !self.lacks.iter().any(|part| text.contains(part));
        is_expected.then_some(()).ok_or(format!("{status} {text}"))
    }
}

/// Returns true if the values are equal, except for fields that only `actual` has.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, field)| actual.get(name).is_some_and(|value| includes(value, field))),
        (Value::Array(actual), Value::Array(expected)) => {
            let mut pairs = actual.iter().zip(expected);
            actual.len() == expected.len() && pairs.all(|(left, right)| includes(left, right))
        }
        _ => actual == expected,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_every_release_opens() {
    for fixture in Fixture::all("replicated") {
        fixture.unpack("home");
        let home = fixture.start("home", &[]).await;
        fixture.check(&home, true).await;
        home.shutdown().await;
    }
}

/// Runs `compact`, and kills it when it has changed the files `changes` times. Returns false if it
/// has ended before.
fn kill_compaction(data: &Path, changes: usize) -> bool {
    let modified = || {
        ["wal.log", "data.redb"].map(|name| {
            let time = fs::metadata(data.join(name)).and_then(|file| file.modified());
            time.expect("the file exists")
        })
    };
    let mut times = vec![modified()];
    let mut command = grapevine();
    command.args(["compact", "--data", text(data)]);
    let mut child = command.stdout(Stdio::null()).spawn().expect("it starts");
    let start = Instant::now();
    while times.len() <= changes && start.elapsed() < DEADLINE {
        if let Some(status) = child.try_wait().expect("it has a status") {
            assert!(status.success());
            return false;
        }
        times.push(modified());
        times.dedup();
        std::thread::yield_now();
    }
    child.kill().expect("it can be killed");
    child.wait().expect("it ends");
    assert!(times.len() > changes, "the compaction hangs");
    true
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_kill_during_the_conversion_of_a_directory_loses_nothing() {
    for changes in (0..).map(|power| 3_usize.pow(power)) {
        let mut was_killed = false;
        for fixture in Fixture::all("replicated") {
            fixture.unpack("home");
            let data = fixture.site.data("home");
            was_killed |= kill_compaction(&data, changes);
            let verified = run(grapevine().args(["verify", "--data", text(&data)]));
            assert!(verified.status.success(), "{changes}: {verified:?}");
            let home = fixture.start("home", &[]).await;
            fixture.check(&home, true).await;
            home.shutdown().await;
        }
        if !was_killed {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leaf_of_every_release_connects_with_its_key() {
    for fixture in Fixture::all("replicated") {
        fixture.unpack("home");
        let home = fixture.start("home", &[]).await;
        let shop = fixture.start_leaf("shop", &home).await;
        assert!(get(shop.store(), "logged").is_some());
        put(shop.store(), "sale", b"bread").await;
        eventually("the leaf's write", async || get(home.store(), "sale")).await;
        close(vec![shop, home]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scoped_leaf_of_every_release_sends_its_write_and_gets_only_its_scope() {
    // Scopes came after 0.5.0.
    let mut fixtures = Fixture::all("replicated");
    fixtures.retain(|fixture| !fixture.folder.ends_with("0.5.0/replicated"));
    assert!(!fixtures.is_empty());
    for fixture in fixtures {
        fixture.unpack("home");
        let home = fixture.start("home", &[]).await;
        put(home.store(), "salary", b"secret").await;
        put(home.store(), "logged-price", b"250").await;
        let kiosk = fixture.start_leaf("kiosk", &home).await;
        eventually("the sale", async || get(home.store(), "kiosk/unsent")).await;
        eventually("the price", async || get(kiosk.store(), "logged-price")).await;
        assert!(get(kiosk.store(), "logged").is_some());
        for key in ["flushed", "salary"] {
            assert!(get(kiosk.store(), key).is_none(), "{key}");
        }
        close(vec![kiosk, home]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_sharded_cluster_of_every_release_starts_and_delivers_its_hint() {
    for fixture in Fixture::all("sharded") {
        fixture.unpack("home");
        fixture.unpack("ship");
        let home = fixture.start("home", &[]).await;
        let ship = fixture.start("ship", &[&home]).await;
        fixture.check(&home, true).await;
        close(vec![home, ship]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_every_release_is_restored() {
    for fixture in Fixture::all("replicated") {
        let file = File::open(fixture.folder.join("backup")).expect("the backup exists");
        let data = fixture.site.data("new");
        let keys = FileKeys {
            secrets: fixture.secrets.keys(""),
            file_key: None,
            needs_seal: true,
        };
        let clock = fixture.clock.clone();
        let restoring = move || restore(&file, &keys, &data, clock, STORE_HOOKS, |_| Ok(()));
        let restored = spawn_blocking(restoring).await.expect("no panic");
        restored.expect("the backup is restored");
        let node = fixture.start("new", &[]).await;
        fixture.check(&node, false).await;
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bundle_of_every_release_is_imported() {
    for fixture in Fixture::all("replicated") {
        let node = fixture.start("new", &[]).await;
        let bundle = fs::read(fixture.folder.join("bundle")).expect("the file exists");
        let body = Some(("application/octet-stream", bundle));
        let client = NodeClient::new(url(&node));
        let imported = client.bytes(Method::POST, "/v1/bundle", body).await;
        imported.expect("the bundle is imported");
        fixture.check(&node, false).await;
        node.shutdown().await;
    }
}
