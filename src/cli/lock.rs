//! `grapevine lock`: runs a command on one machine at a time.

use std::{
    io::{IsTerminal as _, stdin},
    process::{Child, Command, ExitCode, ExitStatus},
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::Args;
use grapevine_client::Leadership;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep_until, timeout},
};

use super::{
    nodes::NodeArgs,
    terminal::{output::printable, stop::Stop},
};

/// Run a command while holding a lease, so that only one machine runs it at a time
///
/// Waits until no other holder has the lease, and renews the lease while the command runs. When the
/// command ends, the next holder starts at once. If the lease is lost, the command gets SIGTERM,
/// and SIGKILL before another holder can start. The command gets its fencing token in
/// `GRAPEVINE_FENCING_TOKEN`. Exits with the exit code of the command.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine lock nightly-report -- ./report.sh\n  \
            grapevine lock backup --ttl 60 --wait 0 -- tar czf /backup.tgz /data"
)]
pub(super) struct Lock {
    #[command(flatten)]
    nodes: NodeArgs,
    /// Name of the lease
    name: String,
    /// Seconds without contact after which another machine may start
    #[arg(long, default_value_t = 15, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(3..=3_600))]
    ttl: u64,
    /// Give up after this time [default: wait for ever]
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u64>,
    /// Name that others see as the holder [default: the host name and the process id]
    #[arg(long, value_name = "TEXT")]
    holder: Option<String>,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl Lock {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.nodes.client()?;
        let holder = self.holder.clone().unwrap_or_else(own_name);
        let mut stop = Stop::catch()?;
        let leases = client.leases();
        let electing = leases.elect(&self.name, &holder, Duration::from_secs(self.ttl));
        let electing = async {
            let Some(wait) = self.wait else {
                return Ok(electing.await?);
            };
            // A free lease needs a moment too.
            let wait = Duration::from_secs(wait.max(1));
            match timeout(wait, electing).await {
                Ok(elected) => Ok(elected?),
                Err(_elapsed) => match client.leases().get(&self.name).await? {
                    Some(current) => bail!("{} holds the lease", printable(&current.holder)),
                    None => bail!("the lease was not free in time"),
                },
            }
        };
        let leadership = tokio::select! {
            elected = electing => elected?,
            signal = stop.requested() => {
                signal?;
                return Ok(ExitCode::SUCCESS);
            }
        };
        let started = self.start(leadership.token());
        let (child, group) = match started {
            Ok(started) => started,
            Err(error) => {
                leadership.resign().await?;
                return Err(error);
            }
        };
        let status = watch(child, group, &leadership, &mut stop).await?;
        if let Err(error) = leadership.resign().await {
            eprintln!("grapevine: the lease was not released and ends by itself: {error}");
        }
        Ok(exit_code(status))
    }

    /// Starts the command. Returns it, and whether it has a process group of its own.
    fn start(&self, token: u64) -> anyhow::Result<(Child, bool)> {
        let Some((program, arguments)) = self.command.split_first() else {
            bail!("there is no command");
        };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env("GRAPEVINE_LEASE", &self.name)
            .env("GRAPEVINE_FENCING_TOKEN", token.to_string());
        // A command that reads from the terminal has to stay in the group of the terminal.
        let group = cfg!(unix) && !stdin().is_terminal();
        #[cfg(unix)]
        if group {
            use std::os::unix::process::CommandExt as _;
            command.process_group(0);
        }
        let child = command.spawn();
        let child = child.with_context(|| format!("cannot run {}", printable(program)))?;
        Ok((child, group))
    }
}

/// Waits for the end of the command. Ends it if the lease is lost, or if this process is asked to
/// stop.
async fn watch(
    mut child: Child,
    group: bool,
    leadership: &Leadership,
    stop: &mut Stop,
) -> anyhow::Result<ExitStatus> {
    let id = child.id();
    let mut ended = spawn_blocking(move || child.wait());
    let mut killed_at = None;
    loop {
        tokio::select! {
            status = &mut ended => return Ok(status??),
            () = leadership.lost(), if killed_at.is_none() => {
                eprintln!("grapevine: the lease is lost; stopping the command");
                end(id, group, false);
                // A third of the time was left. Most of it is for the command.
                let left = leadership.ends_at().saturating_duration_since(Instant::now());
                killed_at = Some(Instant::now() + left * 2 / 3);
            }
            () = until(killed_at) => {
                end(id, group, true);
                killed_at = Some(Instant::now() + Duration::from_secs(1));
            }
            signal = stop.requested() => {
                signal?;
                end(id, group, false);
            }
        }
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Asks the process `id` to end, or kills it. With `group`, all processes that it has started get
/// the signal too.
#[cfg(unix)]
fn end(id: u32, group: bool, kill: bool) {
    use rustix::process::{Pid, Signal, kill_process, kill_process_group};
    let signal = if kill { Signal::KILL } else { Signal::TERM };
    let id = i32::try_from(id).ok().and_then(Pid::from_raw);
    let Some(id) = id else {
        return;
    };
    let _ended_before = if group {
        kill_process_group(id, signal)
    } else {
        kill_process(id, signal)
    };
}

/// Ends the process `id` and all that it has started.
#[cfg(not(unix))]
fn end(id: u32, _group: bool, _kill: bool) {
    let id = id.to_string();
    let _ended_before = Command::new("taskkill")
        .args(["/T", "/F", "/PID", &id])
        .status();
}

/// Returns the exit code of the command as a shell does: 128 and the number of the signal if one
/// ended it.
fn exit_code(status: ExitStatus) -> ExitCode {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    #[cfg(not(unix))]
    let signal: Option<i32> = None;
    let code = status.code().or_else(|| signal.map(|signal| 128 + signal));
    let code = code.and_then(|code| u8::try_from(code).ok());
    code.map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Returns the name of this machine and the id of this process.
fn own_name() -> String {
    let host = std::fs::read_to_string("/etc/hostname");
    let host = host.or_else(|_| std::env::var("COMPUTERNAME"));
    let host = host.unwrap_or_default();
    format!("{}:{}", host.trim(), std::process::id())
}
