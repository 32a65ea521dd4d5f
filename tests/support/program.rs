//! The `grapevine` program as a command that does not depend on how the tests were started.

use std::{
    env,
    io::Write as _,
    path::Path,
    process::{Command, Output, Stdio},
    sync::LazyLock,
};

use serde_json::Value;

const PROGRAM: &str = env!("CARGO_BIN_EXE_grapevine");

/// The only variables that a command inherits. The last one is for coverage tools.
const INHERITED: [&str; 3] = ["TMPDIR", "LD_LIBRARY_PATH", "LLVM_PROFILE_FILE"];

/// Undoes what `nohup` or a shell's `&` did to signals. A shell cannot do that itself.
const RESET_SIGNALS: &str = "--default-signal";

/// The program under test, in the surroundings of [`shell`].
pub(crate) fn grapevine() -> Command {
    grapevine_behind("true")
}

/// The program under test, started by a [`shell`] that runs `prelude` first.
pub(crate) fn grapevine_behind(prelude: &str) -> Command {
    let mut command = shell(&format!("{prelude}; exec \"$@\""));
    command.args(["sh", PROGRAM]);
    command
}

/// A shell that runs `script`, and finds `grapevine` in its `PATH`. It has no input, the usual
/// umask, no ignored or blocked signals, and no settings, locale or proxy of the caller.
pub(crate) fn shell(script: &str) -> Command {
    // Only the `env` of GNU has this option.
    static CAN_RESET_SIGNALS: LazyLock<bool> = LazyLock::new(|| {
        let probe = Command::new("env").args([RESET_SIGNALS, "true"]).output();
        probe.is_ok_and(|output| output.status.success())
    });
    let programs = Path::new(PROGRAM).with_file_name("");
    let path = env::var("PATH").unwrap_or_default();
    let inherited =
        env::vars_os().filter(|(name, _)| INHERITED.iter().any(|inherited| name == inherited));
    let mut command = Command::new("env");
    command
        .args(CAN_RESET_SIGNALS.then_some(RESET_SIGNALS))
        .args(["sh", "-c", &format!("umask 022; {script}")])
        .env_clear()
        .envs(inherited)
        .env("PATH", format!("{}:{path}", programs.display()))
        .stdin(Stdio::null());
    command
}

/// Runs a command until it ends.
pub(crate) fn run(command: &mut Command) -> Output {
    command.output().expect("the program can be run")
}

/// The text on standard error.
pub(crate) fn error_message(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Sends a signal (`INT`, `TERM`, `STOP`, ...) to a process that the test started.
pub(crate) fn signal(pid: u32, name: &str) {
    let status = Command::new("sh")
        .args(["-c", &format!("kill -{name} {pid}")])
        .status()
        .expect("a shell can be run");
    assert!(status.success(), "kill -{name} {pid}: {status}");
}

/// Returns a command that uses these nodes.
pub(crate) fn command_for(nodes: &[&str], arguments: &[&str]) -> Command {
    let mut command = grapevine();
    command.args(arguments);
    for node in nodes {
        command.args(["--node", node]);
    }
    command
}

pub(crate) fn run_on(node: &str, arguments: &[&str]) -> Output {
    run(&mut command_for(&[node], arguments))
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn text_of(node: &str, arguments: &[&str]) -> String {
    stdout_of(&run_on(node, arguments))
}

pub(crate) fn stdout_of(output: &Output) -> String {
    assert!(output.status.success(), "{}", error_message(output));
    String::from_utf8(output.stdout.clone()).expect("the text is UTF-8")
}

/// The JSON that a command has printed, which must have succeeded.
pub(crate) fn report(output: &Output) -> Value {
    serde_json::from_str(&stdout_of(output)).expect("the output is JSON")
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

/// Runs a command that must succeed with `--json`, and returns the JSON values.
pub(crate) fn json_of(node: &str, arguments: &[&str]) -> Vec<Value> {
    let arguments = [arguments, &["--json"]].concat();
    text_of(node, &arguments)
        .lines()
        .map(|line| serde_json::from_str(line).expect("a line is JSON"))
        .collect()
}

pub(crate) fn run_with_input(node: &str, arguments: &[&str], input: &[u8]) -> Output {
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
