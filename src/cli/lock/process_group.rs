//! Signals a child and its process group, on systems that cannot find all descendants.

use std::{
    io,
    process::{Child, ExitStatus},
};

/// Collects the status of `child`. Returns true if it has ended, and its group too.
pub(super) fn reap(child: &mut Child, status: &mut Option<ExitStatus>) -> io::Result<bool> {
    *status = child.try_wait()?;
    #[cfg(unix)]
    if rustix::process::test_kill_process_group(rustix::process::Pid::from_child(child)).is_ok() {
        return Ok(false);
    }
    Ok(status.is_some())
}

/// Asks only `child` to end.
pub(super) fn terminate_child(child: &Child) {
    terminate(child);
}

/// Asks the processes to end.
pub(super) fn terminate(child: &Child) {
    signal(child, false);
}

/// Kills the processes. Returns 0, because it cannot count them.
pub(super) fn kill(child: &Child) -> usize {
    signal(child, true);
    0
}

#[cfg(unix)]
fn signal(child: &Child, kill: bool) {
    use rustix::process::{Pid, Signal, kill_process, kill_process_group};
    let signal = if kill { Signal::KILL } else { Signal::TERM };
    let id = Pid::from_child(child);
    // A command that reads from the terminal has no group of its own.
    let _ended_before = kill_process_group(id, signal).or_else(|_| kill_process(id, signal));
}

#[cfg(not(unix))]
fn signal(child: &Child, _kill: bool) {
    let _ended_before = std::process::Command::new("taskkill")
        .args(["/T", "/F", "/PID", &child.id().to_string()])
        .status();
}
