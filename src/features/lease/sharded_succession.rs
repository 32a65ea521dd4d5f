//! The succession of a lease in a cluster with a layout.
//!
//! A new holder must see the writes of the earlier ones, which may be on any replica. So this node
//! asks all replicas that it has a connection to. Other members may be alive, but reachable only
//! through relays, or too slow to respond. The session token of the last release names their
//! writes.
//!
//! Invariants: if the only member with a write is down, the new holder does not wait for that
//! write. If this node cannot resolve the last release yet, the new holder waits until it can.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Origin};
use grapevine_lease_consensus::Leasing;
use grapevine_model::{PartitionSet, SessionToken};
use grapevine_service::{Caller, RequiredWrites, Service, ServiceError};
use tokio::time::timeout;

use crate::last_release::{self, ARRIVAL_WAIT};

/// Returns the writes of the live members other than `responders`, as far as the last release names
/// them.
pub(crate) async fn unreported_writes(
    service: &Service,
    caller: &Caller,
    released: &SessionToken,
    responders: &BTreeSet<String>,
) -> SessionToken {
    let members = LiveMembers::new(service, responders).await;
    if members.silent.is_empty() {
        return SessionToken::default();
    }
    let token = members.unreported_part(released);
    let writes = members.resolve(service, caller, &token, PartitionSet::USER);
    let result = timeout(ARRIVAL_WAIT, writes).await;
    match result {
        Ok(Ok(writes)) => writes,
        // The checkpoint of a moment is on its way. The requests of the holder wait for it.
        Ok(Err(_)) | Err(_) => token,
    }
}

/// Returns the writes to `partitions` that earlier holders may have made.
pub(crate) async fn writes_of_earlier_holders(
    service: &Service,
    caller: &Caller,
    leasing: &Leasing,
    lease: Option<String>,
    partitions: PartitionSet,
) -> Result<RequiredWrites, ServiceError> {
    let (mut writes, responders) = service.coordinator.writes_of_all_replicas(partitions).await;
    let members = LiveMembers::new(service, &responders).await;
    if !members.silent.is_empty() {
        let token = members.unreported_part(&last_release::fetch(leasing, lease).await?);
        let token = members.resolve(service, caller, &token, partitions).await?;
        writes.add(token.writes());
    }
    Ok(writes)
}

/// The members whose writes can still arrive.
struct LiveMembers {
    all: BTreeSet<Origin>,
    /// The live members that have not reported their writes.
    silent: BTreeSet<Origin>,
}

impl LiveMembers {
    async fn new(service: &Service, responders: &BTreeSet<String>) -> Self {
        let mut members = service.control.possibly_live_members().await;
        let all = members.iter().map(|member| member.replica.into()).collect();
        members.retain(|member| !responders.contains(&member.name));
        let silent = members.iter().map(|member| member.replica.into()).collect();
        Self { all, silent }
    }

    /// Returns the part of `released` that can name writes of silent members. The moment of any
    /// coordinator can include such writes.
    fn unreported_part(&self, released: &SessionToken) -> SessionToken {
        let mut token = SessionToken::default();
        for (partition, dot) in released.writes() {
            // A release verifies only the writes to user data.
            if PartitionSet::USER.contains(partition) {
                token.insert(partition, dot);
            }
        }
        token.retain(|origin| self.silent.contains(&origin));
        for moment in released.moments() {
            if self.all.contains(&moment.origin) {
                token.insert_moment(moment);
            }
        }
        token
    }

    /// Returns the writes of silent members to `partitions` that `token` stands for. A moment can
    /// also include writes that only a dead replica has, so the result has no moments.
    async fn resolve(
        &self,
        service: &Service,
        caller: &Caller,
        token: &SessionToken,
        partitions: PartitionSet,
    ) -> Result<SessionToken, ServiceError> {
        let coordinator = &service.coordinator;
        let writes = Box::pin(coordinator.resolve_token(caller, token, partitions)).await?;
        let mut token = SessionToken::default();
        for (partition, vector) in writes.0 {
            for (writer, seq) in vector.iter() {
                if self.silent.contains(&Origin::from(writer)) {
                    token.insert(partition, Dot::new(writer, seq));
                }
            }
        }
        Ok(token)
    }
}
