//! Keeps the shard map up to date.

use std::sync::Arc;

use grapevine_model::{Layout, PartitionId, PartitionSet};

use super::shared::Shared;
use crate::{MemberList, ShardMap, ShardNode};

/// Publishes the map again whenever the member list or the connected peers change.
pub(super) async fn run(shared: Arc<Shared>) {
    let (mut commits, mut up) = (shared.store.changes(), shared.up.subscribe());
    let steps = || {
        let snapshot = shared.store.snapshot();
        snapshot.state().partition(PartitionId::member_list()).steps
    };
    let mut published = None;
    loop {
        if published.replace(steps()) != published {
            publish(&shared);
        }
        tokio::select! {
            Ok(()) = commits.changed() => {}
            Ok(()) = up.changed() => published = None,
            () = shared.stopping.cancelled() => return,
        }
    }
}

pub(super) fn publish(shared: &Shared) {
    let Ok(Some(entity)) = shared.store.snapshot().entity(&Layout::entity_id()) else {
        return;
    };
    let members = MemberList::new(shared.store.clone()).members();
    let (Some((id, layout)), Ok(members)) = (Layout::from_entity(&entity), members) else {
        return;
    };
    let (local, up) = (shared.store.identity().store_id, shared.up.borrow().clone());
    let nodes = members.into_iter().map(|(replica, member)| {
        let node = ShardNode {
            name: member.name,
            peer: member.peer,
            is_up: member.store_id == local || up.contains_key(&replica),
            is_evicted: false,
            layout: Some(id),
            present: PartitionSet::USER,
            bootstrapping: PartitionSet::EMPTY,
        };
        (member.store_id, node)
    });
    shared.shards.send_replace(Some(Arc::new(ShardMap {
        id,
        layout: Arc::new(layout),
        local,
        nodes: nodes.collect(),
    })));
}
