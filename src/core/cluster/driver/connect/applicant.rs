//! The hub's side of a join by invitation. The registry decides it.

use grapevine_secret::{JoinRefusal, JoinRequest, JoinResponse, PublicKey};
use tokio::time::timeout;

use crate::{driver::shared::Shared, join::write_response, transport::Connection};

/// Maximum number of joins that wait for the store. Further nodes must try again.
pub(crate) const MAX_JOINS: usize = 64;

/// A node that has proved its key, and asks to join.
pub(crate) struct Applicant {
    pub(crate) key: PublicKey,
    pub(crate) request: JoinRequest,
    pub(crate) connection: Connection,
}

impl Applicant {
    /// Decides the request and responds. `address` is for the log and the status.
    pub(crate) async fn serve(mut self, shared: &Shared, address: &str) {
        let response = decide(shared, self.key, &self.request).await;
        if let Err(refusal) = &response {
            let reason = match refusal {
                // A stranger could fill the log with invented names and ids.
                JoinRefusal::Unknown | JoinRefusal::Unavailable(_) => {
                    format!("it cannot join: {refusal}")
                }
                refusal => {
                    let id = self.request.secret.id();
                    format!("it cannot join with the invitation {id}: {refusal}")
                }
            };
            let warning = format!("refused a node at {address}: {reason}");
            if shared.warnings.is_due(&warning) {
                tracing::warn!(name = self.request.name, "{warning}");
            }
            shared.counters().join_refusals += 1;
            shared
                .refusals
                .record(None, address, reason, shared.clock.now());
        } else {
            // A leaf that is invited again tries its old key first.
            shared.refusals.forget_stranger(address);
        }
        let sending = write_response(&mut self.connection, &response);
        let _node_retries = timeout(shared.config.handshake_timeout, sending).await;
    }
}

async fn decide(shared: &Shared, key: PublicKey, request: &JoinRequest) -> JoinResponse {
    let Ok(_permit) = shared.join_permits.try_acquire() else {
        let reason = "too many nodes join at once";
        return Err(JoinRefusal::Unavailable(reason.to_owned()));
    };
    let now = shared.clock.now();
    // With a wrong clock, this hub would misjudge the expiry.
    if shared.clock.samples().fault(now).is_some() {
        return Err(JoinRefusal::Unavailable("its clock is wrong".to_owned()));
    }
    shared.registry.join(key, request, now.unix_ms).await
}
