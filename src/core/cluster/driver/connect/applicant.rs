//! The hub's side of a join by invitation. The registry decides it.

use std::sync::Arc;

use grapevine_secret::{JoinRefusal, JoinRequest, JoinResponse, PublicKey};
use tokio::{sync::Semaphore, time::timeout};

use super::refusals::Refusals;
use crate::{
    driver::shared::Shared, join::write_response, registry::Registry, transport::Connection,
};

/// Maximum number of joins that wait for the store. Further nodes must try again.
const MAX_JOINS: usize = 64;

/// A node that has proved its key, and asks to join.
pub(crate) struct Applicant {
    pub(crate) key: PublicKey,
    pub(crate) request: JoinRequest,
    pub(crate) connection: Connection,
}

/// Serves the applicants.
pub(crate) struct Joins {
    shared: Arc<Shared>,
    registry: Registry,
    permits: Semaphore,
}

impl Joins {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            registry: Registry::new(shared.store.clone(), shared.config.keyring.clone()),
            permits: Semaphore::new(MAX_JOINS),
            shared,
        }
    }

    /// Decides the request and responds. `address` is for the log and the status.
    pub(crate) async fn serve(&self, mut applicant: Applicant, refusals: &Refusals, address: &str) {
        let response = self.decide(applicant.key, &applicant.request).await;
        if let Err(refusal) = &response {
            let reason = match refusal {
                // A stranger could fill the log with invented names and ids.
                JoinRefusal::Unknown | JoinRefusal::Unavailable(_) => {
                    format!("it cannot join: {refusal}")
                }
                refusal => {
                    let id = applicant.request.secret.id();
                    format!("it cannot join with the invitation {id}: {refusal}")
                }
            };
            let warning = format!("refused a node at {address}: {reason}");
            if self.shared.warnings.is_due(&warning) {
                tracing::warn!(name = applicant.request.name, "{warning}");
            }
            self.shared.counters().join_refusals += 1;
            refusals.record(None, address, reason, self.shared.clock.now());
        } else {
            // A leaf that is invited again tries its old key first.
            refusals.forget_stranger(address);
        }
        let sending = write_response(&mut applicant.connection, &response);
        let _node_retries = timeout(self.shared.config.handshake_timeout, sending).await;
    }

    async fn decide(&self, key: PublicKey, request: &JoinRequest) -> JoinResponse {
        let Ok(_permit) = self.permits.try_acquire() else {
            let reason = "too many nodes join at once";
            return Err(JoinRefusal::Unavailable(reason.to_owned()));
        };
        let now = self.shared.clock.now();
        // With a wrong clock, this hub would misjudge the expiry.
        if self.shared.clock.samples().fault(now).is_some() {
            return Err(JoinRefusal::Unavailable("its clock is wrong".to_owned()));
        }
        self.registry.join(key, request, now.unix_ms).await
    }
}
