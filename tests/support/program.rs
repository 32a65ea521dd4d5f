//! The `grapevine` program as a command that does not depend on how the tests were started.
//!
//! On Windows, the `PATH` must have `python`, and the `sh` of Git for Windows.

use std::{
    env, fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::LazyLock,
    thread,
    time::Instant,
};

use serde_json::Value;

use super::wait::{DEADLINE, POLL_INTERVAL};

/// Cargo names the program to a running test since version 1.94. Without that, a test in
/// `target/debug/deps` finds it in `target/debug`.
static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    if let Some(path) = env::var_os("CARGO_BIN_EXE_grapevine") {
        return path.into();
    }
    let test = env::current_exe().expect("the test has a file");
    let deps = test.parent().expect("a file is in a directory");
    deps.with_file_name(format!("grapevine{}", env::consts::EXE_SUFFIX))
});

/// The only variables that a command inherits. Windows has no sockets without `SYSTEMROOT`. The
/// last one is for coverage tools.
const INHERITED: [&str; 5] = [
    "SYSTEMROOT",
    "TMP",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "LLVM_PROFILE_FILE",
];

/// Undoes what `nohup` or a shell's `&` did to signals. A shell cannot do that itself.
const RESET_SIGNALS: &str = "--default-signal";

/// The program under test, in the surroundings of [`shell`].
pub fn grapevine() -> Command {
    if cfg!(windows) {
        // Windows has no `exec`, so a test would get the process of the shell.
        isolated(text(&PROGRAM))
    } else {
        grapevine_behind("true")
    }
}

/// The program under test, started by a [`shell`] that runs `prelude` first. Only for Unix.
pub fn grapevine_behind(prelude: &str) -> Command {
    let mut command = shell(&format!("{prelude}; exec \"$@\""));
    command.args(["sh", text(&PROGRAM)]);
    command
}

/// A shell that runs `script`, and finds `grapevine` in its `PATH`. It has no input, the usual
/// umask, no ignored or blocked signals, and no settings, locale or proxy of the caller.
pub fn shell(script: &str) -> Command {
    // Only the `env` of GNU has this option.
    static CAN_RESET_SIGNALS: LazyLock<bool> = LazyLock::new(|| {
        let probe = Command::new("env").args([RESET_SIGNALS, "true"]).output();
        probe.is_ok_and(|output| output.status.success())
    });
    let mut command = isolated("env");
    command
        .args(CAN_RESET_SIGNALS.then_some(RESET_SIGNALS))
        .args(["sh", "-c", &format!("umask 022; {script}")]);
    command
}

fn isolated(program: &str) -> Command {
    let mut path = vec![PROGRAM.with_file_name("")];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let inherited = INHERITED
        .iter()
        .filter_map(|name| Some((name, env::var_os(name)?)));
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(inherited)
        .env(
            "PATH",
            env::join_paths(path).expect("no directory has the separator in its name"),
        )
        .stdin(Stdio::null());
    #[cfg(windows)]
    {
        // Ctrl-Break reaches a whole group, and must not stop the tests.
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        std::os::windows::process::CommandExt::creation_flags(
            &mut command,
            CREATE_NEW_PROCESS_GROUP,
        );
    }
    command
}

/// Runs a command until it ends.
pub fn run(command: &mut Command) -> Output {
    command.output().expect("the program can be run")
}

/// The text on standard error.
pub fn error_message(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Sends a signal (`INT`, `TERM`, `STOP`, ...) to a process that the test started.
pub fn signal(pid: u32, name: &str) {
    let status = if cfg!(windows) {
        let script = include_str!("windows_signal.py");
        Command::new("python")
            .args(["-c", script, name, &pid.to_string()])
            .status()
    } else {
        Command::new("sh")
            .args(["-c", &format!("kill -{name} {pid}")])
            .status()
    };
    let status = status.expect("the interpreter can be run");
    assert!(status.success(), "kill -{name} {pid}: {status}");
    // The other threads can still answer a request until one thread has received the signal.
    let began = Instant::now();
    while name == "STOP" && is_running(pid) {
        assert!(began.elapsed() < DEADLINE, "{pid} does not stop");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns false if a process is stopped or has ended, and on other systems than Linux.
fn is_running(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/status"))
        .is_ok_and(|status| !status.contains("(stopped)") && !status.contains("(zombie)"))
}

/// Returns a command that uses these nodes.
pub fn command_for(nodes: &[&str], arguments: &[&str]) -> Command {
    let mut command = grapevine();
    command.args(arguments);
    for node in nodes {
        command.args(["--node", node]);
    }
    command
}

pub fn run_on(node: &str, arguments: &[&str]) -> Output {
    run(&mut command_for(&[node], arguments))
}

/// Runs a command that must succeed, and returns its output.
pub fn text_of(node: &str, arguments: &[&str]) -> String {
    stdout_of(&run_on(node, arguments))
}

pub fn stdout_of(output: &Output) -> String {
    assert!(output.status.success(), "{}", error_message(output));
    String::from_utf8(output.stdout.clone()).expect("the text is UTF-8")
}

/// The JSON that a command has printed, which must have succeeded.
pub fn report(output: &Output) -> Value {
    serde_json::from_str(&stdout_of(output)).expect("the output is JSON")
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

/// Runs a command that must succeed with `--json`, and returns the JSON values.
pub fn json_of(node: &str, arguments: &[&str]) -> Vec<Value> {
    let arguments = [arguments, &["--json"]].concat();
    text_of(node, &arguments)
        .lines()
        .map(|line| serde_json::from_str(line).expect("a line is JSON"))
        .collect()
}

pub fn run_with_input(node: &str, arguments: &[&str], input: &[u8]) -> Output {
    let mut command = command_for(&[node], arguments);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program can be run");
    let mut stdin = child.stdin.take().expect("the stream is piped");
    stdin.write_all(input).expect("the program reads its input");
    drop(stdin);
    child.wait_with_output().expect("the program ends")
}
