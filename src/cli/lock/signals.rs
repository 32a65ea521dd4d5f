//! The signals that stop a job. None of them may end `grapevine lock` before its job.

use std::io;

/// SIGTERM, SIGINT, SIGQUIT and SIGHUP. They are caught as long as the process runs.
#[derive(Debug)]
pub(super) struct Signals {
    #[cfg(unix)]
    caught: Vec<tokio::signal::unix::Signal>,
}

#[cfg(unix)]
impl Signals {
    pub(super) fn catch() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let always = [
            SignalKind::terminate(),
            SignalKind::interrupt(),
            SignalKind::quit(),
        ];
        let hangup = (!is_hangup_ignored()).then(SignalKind::hangup);
        let caught = always.into_iter().chain(hangup).map(signal);
        Ok(Self {
            caught: caught.collect::<Result<_, _>>()?,
        })
    }

    /// Waits for one of the signals.
    pub(super) async fn stop_requested(&mut self) {
        std::future::poll_fn(|context| {
            let mut caught = self.caught.iter_mut();
            if caught.any(|signal| signal.poll_recv(context).is_ready()) {
                std::task::Poll::Ready(())
            } else {
                std::task::Poll::Pending
            }
        })
        .await;
    }
}

#[cfg(not(unix))]
impl Signals {
    pub(super) fn catch() -> io::Result<Self> {
        Ok(Self {})
    }

    /// Waits for Ctrl-C.
    pub(super) async fn stop_requested(&mut self) {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending().await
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
