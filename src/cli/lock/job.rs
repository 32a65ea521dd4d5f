//! A child process with all its descendants, and the loop that ends them in time.

use std::{
    io,
    process::{Child, ExitStatus},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::descendants;
use crate::terminal::Stop;

/// How often the lease and the processes are checked.
const POLL_PERIOD: Duration = Duration::from_millis(25);
/// How long descendants may take to stop after the command has ended. The lease is held meanwhile.
const LEFTOVERS_KILLED_AFTER: Duration = Duration::from_secs(30);

/// How a job has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    /// The child has ended like this, and everything ran under the lease.
    Exited(ExitStatus),
    /// The lease was lost before all processes had ended.
    LeaseLost,
}

/// The kind of the child process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The command of the user.
    Command,
    /// It passes SIGTERM on, so that no process gets it twice.
    Supervisor,
}

/// Waits until `child` and all its descendants have ended.
///
/// `ends_at` returns when the lease ends without a further renewal. The processes get SIGTERM when
/// a third of `ttl` is left, after a signal to this process, and when the child has ended. They get
/// SIGKILL when a ninth is left.
pub(super) async fn watch(
    child: Child,
    role: Role,
    ttl: Duration,
    signals: &mut Stop,
    mut ends_at: impl FnMut() -> Instant,
) -> io::Result<Ending> {
    let mut status = None;
    let mut exited_at = None;
    let mut is_lost = false;
    let mut has_new_signal = false;
    let mut has_terminated = false;
    let mut ends = ends_at();
    loop {
        let has_ended = descendants::reap(&child, &mut status)?;
        // A late renewal does not bring back a job that has begun to stop.
        ends = if is_lost {
            ends.min(ends_at())
        } else {
            ends_at()
        };
        let left = ends.saturating_duration_since(Instant::now());
        is_lost |= left <= ttl / 3;
        let exited_at = status.map(|_| *exited_at.get_or_insert_with(Instant::now));
        let is_overdue = exited_at.is_some_and(|at| at.elapsed() > LEFTOVERS_KILLED_AFTER);
        if (is_lost || has_new_signal || status.is_some()) && !has_ended {
            // A running supervisor stops its own descendants. If this process sent SIGTERM to them
            // too, they would get the signal twice.
            if role == Role::Supervisor && status.is_none() {
                if has_new_signal {
                    descendants::terminate_child(&child);
                }
            } else if has_new_signal || !has_terminated {
                descendants::terminate();
                has_terminated = true;
            }
            has_new_signal = false;
        }
        // This process may lack the permission to kill a descendant. `kill` does not count such a
        // descendant, so the loop does not wait for it for ever.
        let is_killed = || (left <= ttl / 9 || is_overdue) && descendants::kill() == 0;
        if let (true, Some(status)) = (has_ended || is_killed(), status) {
            return Ok(if is_lost {
                Ending::LeaseLost
            } else {
                Ending::Exited(status)
            });
        }
        tokio::select! {
            () = sleep(POLL_PERIOD) => {}
            Ok(()) = signals.requested() => has_new_signal = true,
        }
    }
}
