//! Waits for the signals that stop the process: Ctrl-C, or SIGTERM from a supervisor.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that stop the process. They stay caught as long as the process runs.
#[derive(Debug)]
pub(crate) struct Stop {
    #[cfg(unix)]
    signals: Vec<Signal>,
}

impl Stop {
    /// Starts to catch SIGTERM and SIGINT.
    pub(crate) fn catch() -> io::Result<Self> {
        Ok(Self {
            #[cfg(unix)]
            signals: vec![
                signal(SignalKind::terminate())?,
                signal(SignalKind::interrupt())?,
            ],
        })
    }

    /// Also catches SIGQUIT and SIGHUP, because no signal may end `grapevine lock` before its job.
    pub(crate) fn catch_all() -> io::Result<Self> {
        #[cfg_attr(not(unix), allow(unused_mut, reason = "there is only Ctrl-C"))]
        let mut stop = Self::catch()?;
        #[cfg(unix)]
        stop.signals.push(signal(SignalKind::quit())?);
        #[cfg(unix)]
        if !is_hangup_ignored() {
            stop.signals.push(signal(SignalKind::hangup())?);
        }
        Ok(stop)
    }

    /// Waits for a signal.
    pub(crate) async fn requested(&mut self) -> io::Result<()> {
        #[cfg(unix)]
        let signal = std::future::poll_fn(|context| {
            let mut signals = self.signals.iter_mut();
            if signals.any(|signal| signal.poll_recv(context).is_ready()) {
                std::task::Poll::Ready(Ok(()))
            } else {
                std::task::Poll::Pending
            }
        });
        #[cfg(not(unix))]
        let signal = tokio::signal::ctrl_c();
        signal.await
    }

    /// Waits for `closing`. A second signal ends the wait with an error.
    pub(crate) async fn close(mut self, closing: impl Future<Output = ()>) -> anyhow::Result<()> {
        tokio::select! {
            () = closing => Ok(()),
            signal = self.requested() => {
                signal?;
                anyhow::bail!(
                    "stopped by a second signal before everything was closed; no acknowledged write is lost"
                )
            }
        }
    }
}

/// Returns true under `nohup`. Only Linux shows it.
#[cfg(unix)]
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}
