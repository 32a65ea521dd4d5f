//! Waits for the signals that stop the process: Ctrl-C, or SIGTERM from a supervisor.

use std::{future::Future, io};

/// The signals that stop the process. They are caught as long as this value exists.
#[derive(Debug)]
pub(crate) struct Stop {
    #[cfg(unix)]
    terminate: tokio::signal::unix::Signal,
    #[cfg(unix)]
    interrupt: tokio::signal::unix::Signal,
}

impl Stop {
    /// Starts to catch the signals.
    #[cfg(unix)]
    pub(crate) fn catch() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Starts to catch the signals.
    #[cfg(not(unix))]
    pub(crate) fn catch() -> io::Result<Self> {
        Ok(Self {})
    }

    /// Waits for a signal.
    pub(crate) async fn requested(&mut self) -> io::Result<()> {
        #[cfg(unix)]
        tokio::select! {
            _ = self.terminate.recv() => Ok(()),
            _ = self.interrupt.recv() => Ok(()),
        }
        #[cfg(not(unix))]
        tokio::signal::ctrl_c().await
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
