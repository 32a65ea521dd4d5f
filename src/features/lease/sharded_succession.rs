//! The succession of a lease in a cluster with a layout.
//!
//! A new holder must see the writes of the earlier ones, which may be on any replica. So this node
//! asks all replicas that it has a connection to. Other members may be alive, but reachable only
//! through relays. The session token of the last release names their writes.
//!
//! Invariant: if the only member with a write is down, the new holder does not wait for that write.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use grapevine_crdt::raw::{Dot, Origin};
use grapevine_model::{PartitionSet, SessionToken};
use grapevine_service::{Caller, Coordinator, RequiredWrites, Service};

/// Asks all connected replicas for their writes, so that the next session token of this node covers
/// them. Live members without a connection cannot be asked. Returns their writes, as far as the
/// session token of the last release (`last_release`) names them.
pub(crate) async fn gather_for_new_holder(
    service: &Service,
    caller: &Caller,
    last_release: Option<String>,
) -> SessionToken {
    Coordinator::new(service).raise_known_cut().await;
    let last_release = Box::pin(async { last_release });
    writes_of_unconnected_members(service, caller, last_release, PartitionSet::USER).await
}

/// Returns the writes to `partitions` that earlier holders may have made.
pub(crate) async fn writes_of_earlier_holders(
    service: &Service,
    caller: &Caller,
    last_release: BoxFuture<'_, Option<String>>,
    partitions: PartitionSet,
) -> RequiredWrites {
    let mut writes = Coordinator::new(service)
        .writes_of_all_replicas(partitions)
        .await;
    let unconnected_writes =
        writes_of_unconnected_members(service, caller, last_release, partitions).await;
    writes.add(unconnected_writes.writes());
    writes
}

/// This node cannot ask a live member that it has no connection to. Returns the writes of such
/// members that the session token of the last release names.
fn writes_of_unconnected_members<'a>(
    service: &'a Service,
    caller: &'a Caller,
    last_release: BoxFuture<'a, Option<String>>,
    partitions: PartitionSet,
) -> BoxFuture<'a, SessionToken> {
    Box::pin(async move {
        let mut members = service.cluster().members().await;
        members.retain(|member| member.alive);
        let alive: BTreeSet<Origin> = members.iter().map(|member| member.replica.into()).collect();
        members.retain(|member| !Coordinator::new(service).is_connected_to(&member.name));
        let mut token = SessionToken::default();
        if members.is_empty() {
            return token;
        }
        let last_release = last_release.await;
        let last_release = last_release.and_then(|text| SessionToken::from_text(&text).ok());
        let mut last_release = last_release.unwrap_or_default();
        last_release.retain(|origin| alive.contains(&origin));
        let writes = Coordinator::new(service)
            .resolve_token(caller, &last_release, partitions)
            .await;
        for (partition, vector) in writes.unwrap_or_default().0 {
            for (writer, seq) in vector.iter() {
                if members.iter().any(|member| member.replica == writer) {
                    token.insert(partition, Dot::new(writer, seq));
                }
            }
        }
        token
    })
}
