//! Waits for the signals that stop the process: Ctrl-C, or SIGTERM from a supervisor.

use std::{future::poll_fn, io, task::Poll};

use grapevine_platform::StopSignals;

/// The signals that stop the process. They stay caught as long as the process runs.
#[derive(Debug)]
pub(crate) struct Stop(StopSignals);

impl Stop {
    /// Starts to catch SIGTERM and SIGINT.
    pub(crate) fn catch() -> io::Result<Self> {
        StopSignals::catch().map(Self)
    }

    /// Also catches SIGQUIT and SIGHUP, because no signal may end `grapevine lock` before its job.
    #[cfg(target_os = "linux")]
    pub(crate) fn catch_all() -> io::Result<Self> {
        StopSignals::catch_all().map(Self)
    }

    /// Waits for a signal.
    pub(crate) async fn requested(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            if self.0.take(context) {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        })
        .await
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
