//! `grapevine lock` leaves no worker running beside the next holder.

use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Instant,
};

use tempfile::TempDir;

use crate::support::{
    process::{NodeProcess, Start, wait},
    program::{error_message, grapevine, grapevine_behind, run, signal, text_of},
    wait::{DEADLINE, POLL_INTERVAL},
};

/// A worker that notes its process id, and its supervisor if the script has set `S`.
const WORKER: &str = "sh -c 'echo $S > supervisor; echo $$ > worker; exec sleep 600'";

/// A node that is the only voter, and a directory for the files of commands.
struct Bench {
    node: NodeProcess,
    directory: TempDir,
}

impl Bench {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
        text_of(&node.url(), &["cluster", "voters", "set", "ann"]);
        Self { node, directory }
    }

    fn prepare(&self, mut command: Command, ttl: &str, script: &str) -> Command {
        // `--` ends the arguments of the program, so the node comes from the environment.
        command
            .env("GRAPEVINE_NODE", self.node.url())
            .current_dir(self.directory.path())
            .args(["lock", "job", "--ttl", ttl, "--", "sh", "-c", script]);
        command
    }

    /// Runs `script` under the lease. Returns `lock`, and the worker once it runs.
    fn lock(&self, command: Command, ttl: &str, script: &str) -> (Child, u32) {
        let _first_run = fs::remove_file(self.directory.path().join("worker"));
        let mut command = self.prepare(command, ttl, script);
        let lock = command.stdout(Stdio::null()).spawn();
        (lock.expect("the program can be run"), self.noted("worker"))
    }

    fn noted(&self, file: &str) -> u32 {
        let began = Instant::now();
        loop {
            let text = fs::read_to_string(self.directory.path().join(file));
            if let Ok(id) = text.unwrap_or_default().trim().parse() {
                return id;
            }
            assert!(began.elapsed() < DEADLINE, "{file} was not written");
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for the lease, and checks that the worker has ended by then.
    #[track_caller]
    fn assert_next_holder_is_alone(&self, worker: u32) {
        let script = format!("if kill -9 {worker} 2>/dev/null; then exit 9; fi");
        let next = run(&mut self.prepare(grapevine(), "60", &script));
        assert_eq!(next.status.code(), Some(0), "{}", error_message(&next));
    }
}

#[test]
fn every_stop_signal_ends_all_descendants_before_the_lease_is_released() {
    let bench = Bench::start();
    for name in ["TERM", "INT", "HUP", "QUIT"] {
        // `timeout` starts a process group, and `setsid` a session.
        for wrapper in ["timeout 600", "setsid"] {
            let script = format!("{wrapper} {WORKER}; echo done");
            let (mut lock, worker) = bench.lock(grapevine(), "600", &script);
            signal(lock.id(), name);
            assert_eq!(wait(&mut lock).code(), Some(128 + 15), "{name} {wrapper}");
            bench.assert_next_holder_is_alone(worker);
        }
    }
}

#[test]
fn the_command_may_use_huge_pages() {
    let bench = Bench::start();
    let script = "grep THP_enabled /proc/self/status";
    let direct = run(Command::new("sh").args(["-c", script]));
    let locked = run(&mut bench.prepare(grapevine(), "60", script));
    assert_eq!(
        String::from_utf8_lossy(&locked.stdout),
        String::from_utf8_lossy(&direct.stdout)
    );
}

#[test]
fn the_lease_is_held_until_a_slow_child_has_stopped() {
    let bench = Bench::start();
    let slow = "trap 'sleep 1; echo 1 > stopped; exit' TERM; echo $$ > worker; \
                while :; do sleep 0.1; done";
    fs::write(bench.directory.path().join("slow"), slow).expect("the script is written");
    let (mut lock, worker) = bench.lock(grapevine(), "600", "sh slow & wait");
    signal(lock.id(), "TERM");
    bench.assert_next_holder_is_alone(worker);
    assert_eq!(bench.noted("stopped"), 1);
    wait(&mut lock);
}

#[test]
fn a_command_that_ends_leaves_no_worker_behind_and_gives_its_exit_code() {
    let bench = Bench::start();
    let script = format!("setsid {WORKER} & until test -s worker; do sleep 0.1; done; exit 7");
    let (mut lock, worker) = bench.lock(grapevine(), "600", &script);
    assert_eq!(wait(&mut lock).code(), Some(7));
    bench.assert_next_holder_is_alone(worker);
}

#[test]
fn a_worker_ends_in_time_if_lock_or_its_supervisor_is_killed_or_paused() {
    thread::scope(|scope| {
        for (of_supervisor, name) in [(false, "KILL"), (false, "STOP"), (true, "KILL")] {
            scope.spawn(move || {
                let bench = Bench::start();
                // Only SIGKILL ends it.
                let script = format!("trap '' TERM; export S=$PPID; setsid {WORKER}; echo done");
                let (mut lock, worker) = bench.lock(grapevine(), "6", &script);
                if of_supervisor {
                    signal(bench.noted("supervisor"), name);
                    text_of(&bench.node.url(), &["lease", "release", "job"]);
                    assert_eq!(wait(&mut lock).code(), Some(75));
                } else {
                    signal(lock.id(), name);
                }
                bench.assert_next_holder_is_alone(worker);
                if name == "STOP" {
                    signal(lock.id(), "CONT");
                    assert_eq!(wait(&mut lock).code(), Some(75));
                }
                wait(&mut lock);
            });
        }
    });
}

#[test]
fn a_lost_lease_has_its_own_exit_code_even_if_the_command_succeeds() {
    let bench = Bench::start();
    let script = format!("trap 'exit 0' TERM; {WORKER} & wait");
    let (mut lock, worker) = bench.lock(grapevine(), "6", &script);
    let mut busy = grapevine();
    busy.env("GRAPEVINE_NODE", bench.node.url());
    let busy = run(busy.args(["lock", "job", "--wait", "0", "--", "true"]));
    assert!(error_message(&busy).contains("holds the lease"), "{busy:?}");
    bench.node.signal("STOP");
    assert_eq!(wait(&mut lock).code(), Some(75));
    assert!(!Path::new(&format!("/proc/{worker}")).exists());
}

#[test]
fn a_lease_that_is_lost_just_before_the_command_ends_has_the_same_exit_code() {
    let bench = Bench::start();
    let program = env!("CARGO_BIN_EXE_grapevine");
    let script = format!("'{program}' lease release job");
    let lock = run(&mut bench.prepare(grapevine(), "600", &script));
    assert_eq!(lock.status.code(), Some(75), "{lock:?}");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "needs the program `script`: use .ci/run")]
fn a_command_can_read_from_a_terminal_and_its_workers_end_with_lock() {
    let bench = Bench::start();
    let script = format!("read line; echo $line > read; (timeout 600 {WORKER}); echo done");
    fs::write(bench.directory.path().join("job"), script).expect("the script is written");
    // `script` runs a command in a terminal, and types its input into it.
    let mut terminal = grapevine_behind(
        "echo 42 > input; \
         exec script -qec \"echo \\$\\$ > lock; exec $1 lock job --ttl 600 -- sh job\" /dev/null < input",
    );
    terminal.env("SHELL", "/bin/sh");
    let (mut terminal, worker) = bench.lock(terminal, "600", "");
    assert_eq!(bench.noted("read"), 42);
    signal(bench.noted("lock"), "TERM");
    bench.assert_next_holder_is_alone(worker);
    wait(&mut terminal);
}

#[test]
fn a_command_gets_a_greater_token_each_time_and_a_session() {
    let bench = Bench::start();
    let script = "test -n \"$GRAPEVINE_SESSION\" && echo $GRAPEVINE_FENCING_TOKEN > worker";
    let tokens = [(); 2].map(|()| {
        let (mut lock, token) = bench.lock(grapevine(), "600", script);
        assert!(wait(&mut lock).success());
        token
    });
    assert!(tokens[0] < tokens[1], "{tokens:?}");
    // The other commands continue that session.
    let mut get = grapevine();
    get.env("GRAPEVINE_SESSION", "no token");
    let get = run(get.args(["kv", "get", "k", "--node", &bench.node.url()]));
    assert!(error_message(&get).contains("token"), "{get:?}");
}

#[test]
#[cfg_attr(not(root_tests), ignore = "needs a namespace: run .ci/run as root")]
fn a_command_runs_in_a_pid_namespace_whose_process_group_is_outside() {
    let unshare = "unshare --map-root-user --pid --fork --mount-proc";
    let bench = Bench::start();
    let isolated = grapevine_behind(&format!("set -- {unshare} \"$@\""));
    let lock = run(&mut bench.prepare(isolated, "60", "exit 7"));
    assert_eq!(lock.status.code(), Some(7), "{lock:?}");
}
