//! Accepts connections, and starts a session for each.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};

use super::{
    addresses::Addresses,
    handshake_limit::{Handshakes, counted_as},
};
use crate::{
    driver::{links::session::Sessions, shared::Shared},
    transport::{Connection, Listener, Role},
};

/// The pause after a failed accept, for example because the process has too many open files.
const PAUSED_AFTER_ERROR: Duration = Duration::from_millis(100);

/// Takes the connections that other nodes open. All clones share the limits.
#[derive(Clone)]
pub(crate) struct Acceptor {
    shared: Arc<Shared>,
    sessions: Arc<Sessions>,
    handshakes: Arc<Handshakes>,
}

impl Acceptor {
    pub(crate) fn new(shared: Arc<Shared>, sessions: Arc<Sessions>) -> Self {
        Self {
            shared,
            sessions,
            handshakes: Arc::default(),
        }
    }

    /// Accepts connections until the driver stops. The handshake limits their number.
    pub(crate) async fn run(
        self,
        mut listener: impl Listener,
        addresses: watch::Receiver<Arc<Addresses>>,
    ) {
        loop {
            let accepted = tokio::select! {
                () = self.shared.stopping.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok(connection) => {
                    let host = counted_as(&connection.remote);
                    let members = Arc::clone(&addresses.borrow());
                    let is_of_member = members.iter().any(|member| counted_as(member) == host);
                    let waiting = Some(self.handshakes.enter(&connection.remote, is_of_member));
                    let sessions = Arc::clone(&self.sessions);
                    self.shared.tasks.spawn(async move {
                        sessions.run(connection, Role::Accepted, waiting).await;
                    });
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a connection");
                    sleep(PAUSED_AFTER_ERROR).await;
                }
            }
        }
    }

    /// Serves a connection that came through the HTTP port. Returns when it has ended.
    pub(crate) async fn serve_tunnel(&self, connection: Connection) {
        // A proxy on the host of a member must not lend the permits of members to strangers.
        let waiting = self.handshakes.enter(&connection.remote, false);
        let session = self.sessions.run(connection, Role::Accepted, Some(waiting));
        self.shared.tasks.track_future(session).await;
    }
}
