//! A node as a real process: started, killed, and restarted on the same directory and ports.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, ChildStdout, ExitStatus, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Instant,
};

use serde::Deserialize;

use super::{
    ports::unused_address,
    program::{grapevine, grapevine_behind, signal},
    wait::{DEADLINE, POLL_INTERVAL},
};

/// The way to start a node.
#[derive(Clone, Debug)]
pub struct Start {
    pub name: String,
    /// Each test has its own cluster name, so that a reused port never connects the nodes of two
    /// tests.
    pub cluster: String,
    pub data: PathBuf,
    pub http: String,
    pub peer: String,
    pub seeds: Vec<String>,
    pub more: Vec<OsString>,
    /// Environment variables.
    pub variables: Vec<(&'static str, OsString)>,
    /// A shell command that runs first in the node's process, to set limits. Only for Unix.
    pub prelude: Option<String>,
}

impl Start {
    /// A node on free ports with its data in `parent/name`.
    pub fn new(name: &str, parent: &Path, seeds: &[String]) -> Self {
        let cluster = parent.file_name().expect("the value has a name");
        Self {
            name: name.to_owned(),
            cluster: cluster.to_string_lossy().into_owned(),
            data: parent.join(name),
            http: unused_address().to_string(),
            peer: unused_address().to_string(),
            seeds: seeds.to_vec(),
            more: Vec::new(),
            variables: Vec::new(),
            prelude: None,
        }
    }

    /// The same node on other ports and without seeds.
    pub fn alone(self) -> Self {
        Self {
            http: unused_address().to_string(),
            peer: unused_address().to_string(),
            seeds: Vec::new(),
            ..self
        }
    }
}

/// The line that a node prints when it serves.
#[derive(Debug, Deserialize)]
struct Announcement {
    ready: bool,
    name: String,
    http: SocketAddr,
    peer: SocketAddr,
    redis: Option<SocketAddr>,
}

/// A running node. Dropping it kills the process, and prints its log if the test fails.
#[derive(Debug)]
pub struct NodeProcess {
    start: Start,
    child: Child,
    log: PathBuf,
    pub http: SocketAddr,
    peer: SocketAddr,
    pub redis: Option<SocketAddr>,
    _lines: Receiver<String>,
}

impl NodeProcess {
    /// Starts a node and waits until it serves.
    pub fn start(start: Start) -> Self {
        Self::try_start(start).unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// Like [`Self::start`]. If the node does not start, it returns the exit status and the log.
    pub fn try_start(start: Start) -> Result<Self, String> {
        let log = log_beside(&start.data);
        let mut command = start
            .prelude
            .as_ref()
            .map_or_else(grapevine, |prelude| grapevine_behind(prelude));
        command
            .args(["serve", "--name", &start.name, "--cluster", &start.cluster])
            .arg("--data")
            .arg(&start.data)
            .args(["--http", &start.http, "--peer", &start.peer])
            .args(start.seeds.iter().flat_map(|seed| ["--seed", seed]))
            .args(&start.more)
            .envs(start.variables.clone())
            .stdout(Stdio::piped())
            .stderr(open_log(&log));
        let mut child = command.spawn().expect("the program can be run");
        let lines = lines_of(child.stdout.take().expect("standard output is piped"));
        let Ok(line) = lines.recv_timeout(DEADLINE) else {
            let _gone = child.kill();
            let status = child.wait();
            return Err(format!(
                "{} did not start ({status:?}); it logged:\n{}",
                start.name,
                fs::read_to_string(&log).unwrap_or_default()
            ));
        };
        let announcement: Announcement = serde_json::from_str(&line)
            .unwrap_or_else(|error| panic!("{line:?} does not say where the node serves: {error}"));
        assert!(announcement.ready);
        assert_eq!(announcement.name, start.name);
        Ok(Self {
            child,
            log,
            http: announcement.http,
            peer: announcement.peer,
            redis: announcement.redis,
            _lines: lines,
            start,
        })
    }

    pub fn name(&self) -> &str {
        &self.start.name
    }

    pub fn data(&self) -> &Path {
        &self.start.data
    }

    /// Peak memory use of the process so far, in MiB. Only for Linux.
    pub fn largest_memory_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        let status = status.expect("Linux shows the status of a process");
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:");
        let kib = words.nth(1).and_then(|kib| kib.parse::<u64>().ok());
        kib.expect("the status has the memory") / 1_024
    }

    /// The log of the node so far.
    pub fn logged(&self) -> String {
        fs::read_to_string(&self.log).expect("the log can be read")
    }

    /// The base URL, as `http://host:port`.
    pub fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// The peer address, which another node can use as its seed.
    pub fn seed(&self) -> String {
        self.peer.to_string()
    }

    /// Returns how to restart the node on the same ports.
    pub fn again(&self) -> Start {
        Start {
            http: self.http.to_string(),
            peer: self.peer.to_string(),
            ..self.start.clone()
        }
    }

    /// Kills the node as `kill -9` does. Returns how to restart it.
    pub fn kill_nine(mut self) -> Start {
        self.child
            .kill()
            .expect("no one has waited for the process yet");
        self.child
            .wait()
            .expect("no one has waited for the process yet");
        self.again()
    }

    /// Sends a signal (`STOP`, `CONT`, ...).
    pub fn signal(&self, name: &str) {
        signal(self.child.id(), name);
    }

    /// Sends SIGTERM and waits for the end of the process. Returns how to restart the node.
    pub fn terminate(mut self) -> Start {
        signal(self.child.id(), "TERM");
        let status = wait(&mut self.child);
        assert!(
            status.success(),
            "{} ended with {status} on SIGTERM",
            self.name()
        );
        self.again()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        let _ended_before = self.child.kill();
        let _ended_before = self.child.wait();
        if thread::panicking() {
            eprintln!(
                "--- {} logged:\n{}",
                self.start.name,
                fs::read_to_string(&self.log).unwrap_or_default()
            );
        }
    }
}

/// Waits until a process ends, for [`DEADLINE`] at most.
pub fn wait(child: &mut Child) -> ExitStatus {
    let start = Instant::now();
    loop {
        if let Some(status) = child
            .try_wait()
            .expect("the process is a child of the test")
        {
            return status;
        }
        if start.elapsed() > DEADLINE {
            let _gone = child.kill();
            panic!("the process did not end within {DEADLINE:?}");
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the lines of a process as they arrive. A thread always reads the pipe, so that the
/// process never blocks on it.
pub fn lines_of(out: ChildStdout) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(out).lines().map_while(Result::ok) {
            let _nobody_reads = sender.send(line);
        }
    });
    lines
}

/// Copies a data directory.
pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the copy's directory can be made");
    for entry in fs::read_dir(from).expect("the directory can be read") {
        let entry = entry.expect("the directory can be read");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("it has a type").is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("the file can be copied");
        }
    }
}

fn log_beside(data: &Path) -> PathBuf {
    let mut name = data.file_name().expect("the value has a name").to_owned();
    name.push(".log");
    data.with_file_name(name)
}

fn open_log(path: &Path) -> File {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).expect("the test's directory can be made");
    }
    File::options()
        .create(true)
        .append(true)
        .open(path)
        .expect("the log can be written")
}
