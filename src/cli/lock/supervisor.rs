//! The process between `grapevine lock` and its command.
//!
//! `lock` writes the end of the lease into a pipe after each renewal. Both processes end the job by
//! that time. So the job ends in time if one of them is killed or paused. The supervisor has its
//! own process group, so that a signal to the group of `lock` does not reach both.

use std::{
    fs::File,
    io::{self, IsTerminal as _, PipeReader, PipeWriter, Read as _, Write as _},
    os::{fd::AsRawFd as _, unix::process::CommandExt as _},
    process::{self, Child, Command},
    time::Duration,
};

use anyhow::Context as _;
use grapevine_client::Leadership;
use grapevine_platform::uptime;
use rustix::{
    fs::{Mode, OFlags, fcntl_setfl},
    process::{Signal, getpid, getppid, kill_process},
    thread::disable_transparent_huge_pages,
};
use tokio::time::Instant;

use super::{
    args::Lock,
    descendants,
    job::{self, Ending, Role},
};
use crate::{
    nodes::SESSION_VARIABLE,
    terminal::{Stop, printable},
};

/// Smaller changes of the lease's end are not sent. They come from converting between two clocks.
const JITTER_MS: u64 = 10;

/// Runs the command of `lock` under a supervisor.
pub(super) async fn run(
    lock: &Lock,
    leadership: &Leadership,
    signals: &mut Stop,
) -> anyhow::Result<Ending> {
    descendants::adopt_orphans()?;
    let (reader, mut writer): (PipeReader, PipeWriter) = io::pipe()?;
    // A paused supervisor must not block this process.
    fcntl_setfl(&writer, OFlags::NONBLOCK)?;
    let mut sent_ms = 0;
    let mut ends_at = move || {
        let ends = leadership.ends_at();
        let ends_ms = to_uptime(ends);
        if ends_ms.abs_diff(sent_ms) > JITTER_MS {
            sent_ms = ends_ms;
            let _paused = writer.write_all(&ends_ms.to_le_bytes());
        }
        ends
    };
    ends_at();
    // The command inherits no end of the pipe.
    let pipe = format!("/proc/{}/fd/{}", process::id(), reader.as_raw_fd());
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("grapevine")
        .args(["lock", "supervisor", "--ttl", &lock.ttl.to_string()])
        .args(["--supervise", &pipe, "--"])
        .args(&lock.command)
        .env("GRAPEVINE_LEASE", &lock.name)
        .env("GRAPEVINE_FENCING_TOKEN", leadership.token().to_string())
        .env(
            SESSION_VARIABLE,
            leadership.client().token().unwrap_or_default(),
        )
        .process_group(0);
    let child = command.spawn().context("cannot start the supervisor")?;
    let ttl = Duration::from_secs(lock.ttl);
    Ok(job::watch(child, Role::Supervisor, ttl, signals, ends_at).await?)
}

/// Is the supervisor. `pipe` is the path of the pipe from `lock`.
pub(super) async fn supervise(lock: &Lock, pipe: &str) -> anyhow::Result<Ending> {
    descendants::adopt_orphans()?;
    let mut signals = Stop::catch_all()?;
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let pipe = rustix::fs::open(pipe, flags, Mode::empty());
    let mut pipe = File::from(pipe.context("cannot reach `grapevine lock`")?);
    let mut ends_ms = 0;
    let mut is_orphan = false;
    let mut ends_at = move || {
        let mut bytes = [0; 8];
        loop {
            match pipe.read(&mut bytes) {
                Ok(8) => ends_ms = u64::from_le_bytes(bytes),
                Ok(_) if !is_orphan => {
                    // `lock` was killed. The job stops at once, as after a signal.
                    is_orphan = true;
                    let _alive = kill_process(getpid(), Signal::TERM);
                }
                Ok(_) | Err(_) => return from_uptime(ends_ms),
            }
        }
    };
    let ttl = Duration::from_secs(lock.ttl);
    if ends_at() <= Instant::now() + ttl / 3 {
        return Ok(Ending::LeaseLost);
    }
    let child = spawn(&lock.command)?;
    Ok(job::watch(child, Role::Command, ttl, &mut signals, ends_at).await?)
}

/// Starts the command. To read from a terminal, it has to be in the process group of `lock`.
/// Otherwise it gets its own.
fn spawn(words: &[String]) -> anyhow::Result<Child> {
    let (program, arguments) = words.split_first().context("there is no command")?;
    let group = if io::stdin().is_terminal() {
        getppid().and_then(descendants::process_group).unwrap_or(0)
    } else {
        0
    };
    // Our allocator has turned huge pages off for this process, and the command would inherit that.
    let _unsupported = disable_transparent_huge_pages(false);
    Command::new(program)
        .args(arguments)
        .process_group(group)
        .spawn()
        .with_context(|| format!("cannot run {}", printable(program)))
}

/// Returns the uptime at `at`, in milliseconds. A pause between the two clocks makes it earlier.
fn to_uptime(at: Instant) -> u64 {
    let at = uptime() + at.saturating_duration_since(Instant::now());
    u64::try_from(at.as_millis()).unwrap_or(0)
}

fn from_uptime(ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(ms).saturating_sub(uptime())
}
