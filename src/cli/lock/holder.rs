//! Acquires the lease, runs the command under its supervisor, and releases the lease.

use std::{
    io::{Write as _, stderr},
    os::unix::process::ExitStatusExt as _,
    process::{ExitCode, ExitStatus},
    time::Duration,
};

use anyhow::bail;
use grapevine_client::ProblemKind;
use tokio::time::{sleep, timeout};

use super::{args::Lock, job::Ending, supervisor};
use crate::terminal::{Stop, failure, printable};

/// How often and how long `lock` goes on after `--wait`, while no other holder has the lease.
const FREE_LEASE_CHECKS: usize = 10;
const FREE_LEASE_CHECK_PERIOD: Duration = Duration::from_millis(500);

impl Lock {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        if let Some(pipe) = &self.supervise {
            return Ok(exit_code(supervisor::supervise(&self, pipe).await?));
        }
        let client = self.nodes.client()?;
        let holder = self.holder.clone().unwrap_or_else(own_name);
        let mut signals = Stop::catch_all()?;
        let leases = client.leases();
        let electing = leases.elect(&self.name, &holder, Duration::from_secs(self.ttl));
        let electing = async {
            let Some(wait) = self.wait else {
                return Ok(electing.await?);
            };
            tokio::pin!(electing);
            if let Ok(elected) = timeout(Duration::from_secs(wait), &mut electing).await {
                return Ok(elected?);
            }
            // A free lease needs a few round trips too.
            let refusal = async {
                for _ in 0..FREE_LEASE_CHECKS {
                    match leases.get(&self.name).await? {
                        Some(current) if current.holder != holder => {
                            bail!("{} holds the lease", printable(&current.holder));
                        }
                        Some(_) | None => sleep(FREE_LEASE_CHECK_PERIOD).await,
                    }
                }
                bail!("the lease was not free in time")
            };
            tokio::select! {
                elected = electing => Ok(elected?),
                refusal = refusal => refusal,
            }
        };
        let leadership = tokio::select! {
            elected = electing => elected?,
            Ok(()) = signals.requested() => return Ok(ExitCode::SUCCESS),
        };
        let ending = supervisor::run(&self, &leadership, &mut signals).await;
        if let Ok(Ending::LeaseLost) = ending {
            return Ok(lease_lost("the lease was lost; the command was stopped"));
        }
        // The lease can have gone to another holder since the last renewal.
        let released = match leases.renew(&self.name, leadership.token()).await {
            Ok(_) => leadership.resign().await,
            Err(error) if error.is(ProblemKind::LeaseNotHeld) => {
                return ending.map(|_| lease_lost("the lease was lost before it was released"));
            }
            Err(error) => Err(error),
        };
        if let Err(error) = released {
            let message = "the lease was not released and ends by itself";
            let _terminal_is_gone = writeln!(stderr(), "grapevine: {message}: {error}");
        }
        ending.map(exit_code)
    }
}

fn lease_lost(message: &str) -> ExitCode {
    let _terminal_is_gone = writeln!(stderr(), "grapevine: {message}");
    ExitCode::from(failure::LEASE_LOST)
}

/// Returns the exit code of the command as a shell does: 128 and the number of the signal if one
/// ended it.
fn exit_code(ending: Ending) -> ExitCode {
    let status: ExitStatus = match ending {
        Ending::Exited(status) => status,
        Ending::LeaseLost => return ExitCode::from(failure::LEASE_LOST),
    };
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    let code = code.and_then(|code| u8::try_from(code).ok());
    code.map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Returns the name of this machine and the id of this process.
fn own_name() -> String {
    format!("{}:{}", grapevine_platform::host_name(), std::process::id())
}
