//! Five nodes, each in its own network namespace, and the faults that happen to them.

use std::{
    env, fs,
    ops::Range,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    network::{MAX_NODES, NODES, Network, port_datagram},
    port::{DIRECTORY, NODE, http_address, peer_address},
    schedule::{Fault, ScheduledFault, conditions},
};
use crate::support::{
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
    wait::until,
};

/// The way in which a process gets its own network.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Isolation {
    /// As root.
    Network,
    /// In a user namespace.
    User,
}

/// The nodes and their network.
#[derive(Debug)]
pub(crate) struct Site {
    nodes: Vec<Option<NodeProcess>>,
    dead: Vec<Option<Start>>,
    ports: Vec<Port>,
    network: Network,
    resets: [u64; MAX_NODES],
}

/// A namespace, with the process that is its network. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Port {
    child: Child,
    isolation: Isolation,
    node: usize,
}

impl Isolation {
    /// Returns the way that this machine allows.
    pub(crate) fn find() -> Self {
        let allowed = [Self::Network, Self::User].into_iter().find(|isolation| {
            let mut command = Command::new("unshare");
            command.args(isolation.unshare());
            command.args(["sh", "-c", "ip link set lo up && command -v nsenter"]);
            command.stdout(Stdio::null()).stderr(Stdio::null());
            command.status().is_ok_and(|status| status.success())
        });
        allowed.expect("this machine allows network namespaces (unshare, nsenter, ip)")
    }

    fn unshare(self) -> &'static [&'static str] {
        match self {
            Self::Network => &["--net"],
            Self::User => &["--user", "--map-root-user", "--net"],
        }
    }

    /// Returns a shell command that moves the program into the namespace of process `pid`.
    fn enter(self, pid: u32) -> String {
        let how = match self {
            Self::Network => "--net",
            Self::User => "--user --preserve-credentials --net",
        };
        format!("set -- nsenter --target {pid} {how} -- \"$@\"")
    }
}

impl Port {
    pub(crate) async fn start(isolation: Isolation, directory: &Path, node: usize) -> Self {
        let child = Command::new("unshare")
            .args(isolation.unshare())
            .args(["sh", "-c", "ip link set lo up && exec \"$@\"", "sh"])
            .arg(env::current_exe().expect("a process has a program"))
            .args(["--ignored", "--exact", "nemesis::the_port_of_a_node"])
            .env(DIRECTORY, directory)
            .env(NODE, node.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .expect("`unshare` exists");
        let port = Self {
            child,
            isolation,
            node,
        };
        let socket = port_datagram(directory, node);
        until("port of a node", async || {
            if socket.exists() { Ok(()) } else { Err("none") }
        })
        .await;
        port
    }

    /// Returns how to start the node of this port, with its data in `directory`.
    pub(crate) fn node(&self, directory: &Path, seeds: Range<usize>) -> Start {
        let seeds = seeds.filter(|seed| *seed != self.node);
        let seeds: Vec<_> = seeds.map(|seed| peer_address(seed).to_string()).collect();
        Start {
            http: http_address(self.node).to_string(),
            peer: peer_address(self.node).to_string(),
            prelude: Some(self.isolation.enter(self.child.id())),
            ..Start::new(&format!("node{}", self.node), directory, &seeds)
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        let _ended_before = self.child.kill();
        let _ended_before = self.child.wait();
    }
}

impl Site {
    pub(crate) async fn start(isolation: Isolation, directory: &Path) -> Self {
        let network = Network::start(directory).await;
        let secret = directory.join("secret");
        let output = run(grapevine().args(["secret", "new"]));
        fs::write(&secret, output.stdout).expect("the test's directory can be written");
        let mut ports = Vec::new();
        let mut nodes = Vec::new();
        for node in 0..NODES {
            let port = Port::start(isolation, directory, node).await;
            let mut start = port.node(directory, 0..NODES);
            start.more = vec!["--cluster-secret-file".into(), secret.clone().into()];
            nodes.push(Some(run_node(start).await));
            ports.push(port);
        }
        Self {
            nodes,
            dead: vec![None; NODES],
            ports,
            network,
            resets: [0; MAX_NODES],
        }
    }

    /// The HTTP address of each node, for clients.
    pub(crate) fn http(&self) -> &[String] {
        &self.network.http()[..NODES]
    }

    /// Runs all planned faults, and returns after `length`.
    pub(crate) async fn run_faults(
        &mut self,
        planned: &[ScheduledFault],
        began: Instant,
        length: Duration,
    ) {
        let mut events: Vec<(Duration, bool, Fault)> = Vec::new();
        for planned in planned {
            events.push((planned.begins, true, planned.fault));
            events.push((planned.ends, false, planned.fault));
        }
        events.sort_by_key(|(at, ..)| *at);
        let mut active: Vec<Fault> = Vec::new();
        for (at, begins, fault) in events {
            tokio::time::sleep_until((began + at).into()).await;
            let word = if begins { "begins" } else { "ends" };
            println!("{:>7} ms: {fault:?} {word}", began.elapsed().as_millis());
            if begins {
                active.push(fault);
                self.begin(fault);
            } else {
                let index = active.iter().position(|other| *other == fault);
                active.remove(index.expect("the fault has begun"));
                self.end(fault).await;
            }
            self.network.set(conditions(&active, self.resets));
        }
        tokio::time::sleep_until((began + length).into()).await;
    }

    fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::Kill(node) => {
                let process = self.nodes[node].take().expect("the node is running");
                self.dead[node] = Some(process.kill_nine());
            }
            Fault::Pause(node) => self.signal(node, "STOP"),
            Fault::Reset(node) => self.resets[node] += 1,
            Fault::Split(_)
            | Fault::CutPair(..)
            | Fault::CutOneWay(..)
            | Fault::Bridge { .. }
            | Fault::Cities { .. }
            | Fault::BadLine { .. }
            | Fault::BadNetwork { .. }
            | Fault::Mute(_) => {}
        }
    }

    async fn end(&mut self, fault: Fault) {
        match fault {
            Fault::Kill(node) => {
                let start = self.dead[node].take().expect("the process was killed");
                self.nodes[node] = Some(run_node(start).await);
            }
            Fault::Pause(node) => self.signal(node, "CONT"),
            Fault::Split(_)
            | Fault::CutPair(..)
            | Fault::CutOneWay(..)
            | Fault::Bridge { .. }
            | Fault::Cities { .. }
            | Fault::BadLine { .. }
            | Fault::BadNetwork { .. }
            | Fault::Mute(_)
            | Fault::Reset(_) => {}
        }
    }

    fn signal(&self, node: usize, name: &str) {
        let process = self.nodes[node].as_ref().expect("the node is running");
        process.signal(name);
    }

    /// Repairs the network. All faults have ended.
    pub(crate) async fn heal(&mut self) {
        self.network.set(conditions(&[], self.resets));
        for node in 0..NODES {
            if let Some(start) = self.dead[node].take() {
                self.nodes[node] = Some(run_node(start).await);
            }
        }
    }

    /// Stops all nodes. Returns the errors in their logs and in their closed stores.
    pub(crate) fn close(mut self) -> Vec<String> {
        let mut wrong = Vec::new();
        for process in self.nodes.iter_mut().filter_map(Option::take) {
            wrong.extend(stop_and_verify(process));
        }
        self.ports.clear();
        wrong
    }
}

pub(crate) async fn run_node(start: Start) -> NodeProcess {
    let started = tokio::task::spawn_blocking(|| NodeProcess::start(start)).await;
    started.expect("a node starts")
}

/// Stops a node. Returns the errors in its log and in its closed store.
pub(crate) fn stop_and_verify(process: NodeProcess) -> Vec<String> {
    let start = process.terminate();
    let log = fs::read_to_string(start.data.with_extension("log")).expect("a node logs");
    let alarms = log.lines().filter(|line| {
        line.contains("panicked") || line.contains("ERROR") || line.contains("\"level\":\"error\"")
    });
    let mut wrong: Vec<_> = alarms
        .map(|line| format!("{} logged {line}", start.name))
        .collect();
    let output = run(grapevine().arg("verify").arg("--data").arg(&start.data));
    if !output.status.success() {
        let stdout = String::from_utf8_lossy(&output.stdout);
        wrong.push(format!(
            "{}: {stdout}{}",
            start.name,
            error_message(&output)
        ));
    }
    wrong
}
