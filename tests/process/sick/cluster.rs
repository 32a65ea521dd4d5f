//! Sharded nodes whose disks can fail, hang, fill up or get lost.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::Command,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    disks::disk_full::SmallDisk,
    support::{
        client::{NodeClient, http_client},
        cluster::all_see_all,
        process::{NodeProcess, Start},
        program::{error_message, json_of, run_on, text_of},
        wait::until,
    },
};

const KEYS: usize = 100;
const SMALL_DISK_MIB: usize = 64;
/// The node that has the small disk.
pub(super) const SICK: usize = 1;

/// A fault of the disk of [`SICK`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Fails,
    Hangs,
    Full,
}

impl Fault {
    pub(super) const fn condition(self) -> &'static str {
        match self {
            Self::Fails => "disk_failed",
            Self::Hangs => "disk_stalled",
            Self::Full => "disk_full",
        }
    }
}

/// The nodes `n0`, `n1` and so on. `n0` gets the commands.
pub(super) struct Cluster {
    pub(super) nodes: BTreeMap<usize, NodeProcess>,
    /// `None` without the right to mount. Only [`Fault::Full`] needs it.
    small_disk: Option<SmallDisk>,
    directory: TempDir,
}

impl Cluster {
    /// Starts a node with each of these lists of flags, and writes some keys.
    pub(super) async fn unsharded(flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "tests/process/sick/disk.c", "-o"]);
        let status = compiler.arg(directory.path().join("disk.so")).status();
        assert!(status.is_ok_and(|status| status.success()));
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            small_disk: SmallDisk::try_mount(
                &directory.path().join(format!("n{SICK}")),
                SMALL_DISK_MIB,
            ),
            directory,
        };
        for (number, flags) in flags.iter().enumerate() {
            cluster.add(number, flags);
        }
        cluster.until_all_ready().await;
        cluster.fill("first", "all").await;
        cluster
    }

    pub(super) async fn start(flags: &[&str], copies: u8) -> Self {
        let cluster = Self::unsharded(flags).await;
        cluster.run(&format!("cluster rebalance --replication-factor {copies}"));
        cluster.run("cluster wait");
        cluster
    }

    pub(super) fn add(&mut self, number: usize, flags: &str) {
        let mut start = Start::new(&format!("n{number}"), self.directory.path(), &[]);
        let flags = ["--redis", "127.0.0.1:0"]
            .into_iter()
            .chain(flags.split_whitespace());
        start.more = flags.map(Into::into).collect();
        let library = self.directory.path().join("disk.so");
        let data = start.data.display();
        start.prelude = Some(format!(
            "export LD_PRELOAD='{}' SICK_DISK='{data}'",
            library.display()
        ));
        self.restart(number, start);
    }

    pub(super) fn restart(&mut self, number: usize, start: Start) {
        let seeds = self.nodes.values().map(NodeProcess::seed).collect();
        self.nodes
            .insert(number, NodeProcess::start(Start { seeds, ..start }));
    }

    pub(super) fn take(&mut self, number: usize) -> NodeProcess {
        self.nodes.remove(&number).expect("the node runs")
    }

    /// Kills a node, and waits until the others know that.
    pub(super) async fn kill(&mut self, number: usize) -> Start {
        let start = self.take(number).kill_nine();
        all_see_all(&self.clients()).await;
        start
    }

    /// Gives nodes empty disks, under their names and addresses.
    pub(super) fn wipe(&mut self, numbers: &[usize], stop: fn(NodeProcess) -> Start) {
        let starts: Vec<_> = numbers
            .iter()
            .map(|number| stop(self.take(*number)))
            .collect();
        for (number, start) in numbers.iter().zip(starts) {
            for file in fs::read_dir(&start.data).expect("a directory").flatten() {
                fs::remove_file(file.path()).expect("the file can be removed");
            }
            self.restart(*number, start);
        }
    }

    /// Begins a fault, and returns the file whose removal ends it.
    pub(super) fn begin(&self, fault: Fault) -> PathBuf {
        let data = self.nodes[&SICK].data();
        let path = match fault {
            Fault::Fails => data.with_extension("fails"),
            Fault::Hangs => data.with_extension("hangs"),
            Fault::Full => {
                let disk = self.small_disk.as_ref();
                let disk = disk.expect("this test runs as root, and may mount a tmpfs");
                return disk.fill(&self.nodes[&SICK]);
            }
        };
        File::create(&path).expect("the file can be made");
        path
    }

    pub(super) fn client(&self, number: usize) -> NodeClient {
        NodeClient::new(self.nodes[&number].url())
    }

    fn clients(&self) -> Vec<NodeClient> {
        self.nodes
            .keys()
            .map(|number| self.client(*number))
            .collect()
    }

    pub(super) fn run(&self, command: &str) -> String {
        text_of(&self.nodes[&0].url(), &words(command))
    }

    pub(super) fn json(&self, command: &str) -> Value {
        json_of(&self.nodes[&0].url(), &words(command)).remove(0)
    }

    /// Checks that a command fails with a message that has `reason`.
    #[track_caller]
    pub(super) fn assert_refused(&self, number: usize, command: &str, reason: &str) {
        let output = run_on(&self.nodes[&number].url(), &words(command));
        assert!(
            !output.status.success() && error_message(&output).contains(reason),
            "{output:?}"
        );
    }

    pub(super) async fn until_ready(&self, number: usize) {
        let client = self.client(number);
        until("a ready node", || client.get("/readyz")).await;
    }

    pub(super) async fn until_all_ready(&self) {
        all_see_all(&self.clients()).await;
        for number in self.nodes.keys() {
            self.until_ready(*number).await;
            self.until_condition(*number, "healthy").await;
        }
    }

    /// Waits until all nodes know the condition of one.
    pub(super) async fn until_condition(&self, number: usize, condition: &str) {
        for client in self.clients() {
            until(condition, async || {
                let status = client.get("/v1/cluster").await.map_err(|error| error.0)?;
                let mut members = status["members"].as_array().into_iter().flatten();
                let is_known = members.any(|member| {
                    member["name"] == format!("n{number}") && member["condition"] == condition
                });
                is_known.then_some(()).ok_or(status.to_string())
            })
            .await;
        }
    }

    /// Writes `value` to all keys, through `n0`.
    pub(super) async fn fill(&self, value: &str, concern: &str) {
        let put =
            |key| json!({"collection": "kv", "op": "put", "key": format!("k{key}"), "text": value});
        let batch = json!({ "writes": (0..KEYS).map(put).collect::<Vec<_>>() });
        let (status, body) = self.write("POST", "/v1/batch", concern, &batch).await;
        assert!(status == 200 && !body.contains("detail"), "{body}");
    }

    /// Sends a write to `n0`, and returns the status and the body of the response.
    pub(super) async fn write(
        &self,
        method: &str,
        path: &str,
        concern: &str,
        body: &Value,
    ) -> (u16, String) {
        let method = method.parse().expect("a method");
        let url = self.nodes[&0].url();
        let mut request = http_client().request(method, url + path).json(body);
        if !concern.is_empty() {
            request = request.header("grapevine-write-concern", concern);
        }
        let response = request.send().await.expect("the node responds");
        (
            response.status().as_u16(),
            response.text().await.expect("a body"),
        )
    }

    /// Checks that the first read of each key returns `value`.
    pub(super) async fn assert_values(&self, number: usize, value: &str) {
        let client = self.client(number);
        for key in 0..KEYS {
            let read = client
                .get_kv(&format!("k{key}"))
                .await
                .expect("the key can be read");
            assert_eq!(read.as_deref(), Some(value), "k{key} on n{number}");
        }
    }
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}
