//! Reports the state of the node to systemd, for a unit with `Type=notify`.
//!
//! The start of the unit ends when the node is ready, as `/readyz` defines it. The boot and `apt`
//! wait for that start, and other machines may be off for days. So each wait for them has a limit.
//! After it, the unit counts as started, and its status line says that the node is not ready.

use std::{convert::Infallible, env, future::pending, time::Duration};

use grapevine_cluster::JOIN_PATIENCE;
use grapevine_service::Service;
use tokio::time::{Instant, sleep};

/// Longer than a join takes to give up, so that a refused invitation fails `systemctl start`.
const MAX_JOIN_WAIT: Duration = JOIN_PATIENCE.saturating_add(Duration::from_secs(10));
/// The limit for a node that already serves requests.
const MAX_READINESS_WAIT: Duration = Duration::from_secs(10);
/// The time between two checks of the readiness during the start.
const START_PERIOD: Duration = Duration::from_millis(100);
/// The time between two updates of the status line after the start.
const STATUS_PERIOD: Duration = Duration::from_secs(5);

/// Runs while the node uses its invitation.
pub(super) async fn report_join() -> Infallible {
    notify("STATUS=Not ready: waiting for a hub to accept the invitation");
    sleep(MAX_JOIN_WAIT).await;
    notify("READY=1");
    pending().await
}

/// This step has no limit, because a recovery needs no other machine.
pub(super) fn report_opening() {
    notify("STATUS=Not ready: opening the data");
}

/// Runs while the node serves requests.
pub(super) async fn report_readiness(service: &Service) -> Infallible {
    if env::var_os("NOTIFY_SOCKET").is_none() {
        pending::<()>().await;
    }
    let deadline = Instant::now() + MAX_READINESS_WAIT;
    while !failed_checks(service).is_empty() && Instant::now() < deadline {
        sleep(START_PERIOD).await;
    }
    let mut reported = status(service);
    notify(&format!("READY=1\nSTATUS={reported}"));
    loop {
        sleep(STATUS_PERIOD).await;
        let current = status(service);
        if current != reported {
            notify(&format!("STATUS={current}"));
            reported = current;
        }
    }
}

pub(super) fn report_stopping() {
    notify("STOPPING=1\nSTATUS=Stopping");
}

/// All users of the machine can read this line, so it lacks the reasons, which name members.
fn status(service: &Service) -> String {
    match failed_checks(service).as_slice() {
        [] => "Ready".to_owned(),
        checks => format!("Not ready ({}): /readyz has the reason", checks.join(", ")),
    }
}

fn failed_checks(service: &Service) -> Vec<&'static str> {
    service
        .health
        .readiness()
        .into_iter()
        .filter_map(|(name, reason)| reason.map(|_| name))
        .collect()
}

/// Sends a message of `sd_notify(3)`, if systemd has started this process.
#[cfg(target_os = "linux")]
fn notify(message: &str) {
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Custom(message)]) {
        tracing::warn!(%error, "cannot report the state of this node to systemd");
    }
}

#[cfg(not(target_os = "linux"))]
fn notify(_message: &str) {}
