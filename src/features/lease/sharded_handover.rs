//! The handover of a lease in a cluster with a layout.
//!
//! The last holder may have written through any replica. So the node asks all replicas of each
//! partition, not only its source. The last release counts only for the writes of live members
//! that this node has no connection to.
//!
//! Invariant: nothing waits for writes that only a member has which is not alive.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use grapevine_crdt::raw::{Dot, Origin};
use grapevine_model::{PartitionSet, SessionToken};
use grapevine_service::{Caller, Coordinator, RequiredWrites, Service};

/// Raises the known cut to the writes of all reachable replicas. Returns the further writes of
/// the last holder, whose release has recorded `released`.
pub(crate) async fn gather_for_new_holder(
    service: &Service,
    caller: &Caller,
    released: Option<String>,
) -> SessionToken {
    Coordinator::new(service).raise_known_cut().await;
    let released = Box::pin(async { released });
    released_elsewhere(service, caller, released, PartitionSet::USER).await
}

/// Returns the writes to `partitions` that earlier holders may have made.
pub(crate) async fn writes_of_earlier_holders(
    service: &Service,
    caller: &Caller,
    released: BoxFuture<'_, Option<String>>,
    partitions: PartitionSet,
) -> RequiredWrites {
    let mut writes = Coordinator::new(service)
        .writes_of_all_replicas(partitions)
        .await;
    let elsewhere = released_elsewhere(service, caller, released, partitions).await;
    writes.add(elsewhere.writes());
    writes
}

/// Returns the writes in the last release that live members made which this node cannot ask.
fn released_elsewhere<'a>(
    service: &'a Service,
    caller: &'a Caller,
    released: BoxFuture<'a, Option<String>>,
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
        let released = released.await;
        let released = released.and_then(|text| SessionToken::from_text(&text).ok());
        let mut released = released.unwrap_or_default();
        released.retain(|origin| alive.contains(&origin));
        let writes = Coordinator::new(service)
            .resolve_token(caller, &released, partitions)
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
