//! Accepts connections, and starts a session for each.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use super::handshake_limit::counted_as;
use crate::{
    driver::{links::session, shared::Shared},
    transport::{Listener, Role},
};

/// The pause after a failed accept, for example because the process has too many open files.
const PAUSED_AFTER_ERROR: Duration = Duration::from_millis(100);

/// Accepts connections until the driver stops. The handshake limits their number.
pub(crate) async fn run(shared: Arc<Shared>, mut listener: impl Listener) {
    loop {
        let accepted = tokio::select! {
            () = shared.stopping.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(connection) => {
                let host = counted_as(&connection.remote);
                let members = Arc::clone(&shared.addresses.borrow());
                let is_of_member = members.iter().any(|member| counted_as(member) == host);
                let waiting = shared.handshakes.enter(&connection.remote, is_of_member);
                let tasks = &shared.tasks;
                let shared = Arc::clone(&shared);
                tasks.spawn(async move {
                    session::run(&shared, connection, Role::Accepted, Some(waiting)).await;
                });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                sleep(PAUSED_AFTER_ERROR).await;
            }
        }
    }
}
