//! Invariants 13 to 21: moves of partitions lose nothing and bring nothing back.
//!
//! The checks compare what a node does with the true state of the other nodes. Those that need such
//! a state hold only while no node has lost a part of its past. `sharding::scenarios` shows that
//! each check fails without its rule.

use grapevine_crdt::raw::Seq;
use grapevine_model::{Claim, Collection, Op, PartitionId, PartitionSet, Transition};
use grapevine_sync::{DeltaRequest, Message, engine::EngineCommand};

use super::Observation;
use crate::{
    reference::partition_contents::PartitionContents,
    world::{World, member_list::store_id, node::Node},
};

type Checked = Result<(), String>;

fn require(holds: bool, node: usize, partition: PartitionId, what: &str) -> Checked {
    let failure = || format!("node {node}, partition {partition}: {what}");
    holds.then_some(()).ok_or_else(failure)
}

/// Returns the node and the partition of a request that is being served.
const fn served(observed: &Observation<'_>) -> Option<(usize, PartitionId)> {
    let Observation::Commanded {
        node,
        command: EngineCommand::Serve(_, request),
    } = observed
    else {
        return None;
    };
    Some((*node, request.partition()))
}

/// Returns the node, its server and the partition of a request for user data.
fn requested(world: &World, observed: &Observation<'_>) -> Option<(usize, usize, PartitionId)> {
    let Observation::Commanded {
        node,
        command: EngineCommand::Send(peer, message),
    } = observed
    else {
        return None;
    };
    let (Message::Pull(DeltaRequest { id, .. }) | Message::RejoinPull { id, .. }) = message else {
        return None;
    };
    (PartitionSet::USER.contains(id.partition)).then(|| (*node, world.owners[peer], id.partition))
}

/// Returns the transition that an engine has decided.
const fn decided<'a>(observed: &Observation<'a>) -> Option<(usize, PartitionId, &'a Transition)> {
    match observed {
        Observation::Commanded {
            node,
            command:
                EngineCommand::Apply {
                    op:
                        Op {
                            partition,
                            claim: Claim::Transition(transition),
                            ..
                        },
                    ..
                },
        } => Some((*node, *partition, transition)),
        _ => None,
    }
}

/// Returns the operations that a node has just published.
fn published<'a>(observed: &Observation<'a>) -> impl Iterator<Item = (usize, &'a Op)> + use<'a> {
    let commit = match observed {
        Observation::Published { node, commit, .. } => Some((*node, *commit)),
        _ => None,
    };
    (commit.into_iter()).flat_map(|(node, commit)| commit.ops.iter().map(move |op| (node, op)))
}

/// Returns the owners that must have the data of a release that has just been decided. One with a
/// later layout may have released the partition itself.
fn confirmers<'w>(
    world: &'w World,
    observed: &Observation<'_>,
) -> Vec<(usize, PartitionId, &'w Node)> {
    let Some((node, partition, Transition::Release(_))) = decided(observed) else {
        return Vec::new();
    };
    let stored = world.nodes[node]
        .state
        .layout()
        .expect("a release needs a layout");
    let owners = world.nodes.iter().filter(|other| {
        stored.layout.is_owner(store_id(other.store), partition)
            && other.layout_id() <= Some(stored.id)
            && !world.disturbed
    });
    owners.map(|owner| (node, partition, owner)).collect()
}

/// Invariant 13: only a node with the whole partition serves it.
pub(super) fn whole_partitions(world: &World, observed: &Observation<'_>) -> Checked {
    served(observed).map_or(Ok(()), |(node, partition)| {
        require(
            world.nodes[node].has(partition),
            node,
            partition,
            "serves a part",
        )
    })
}

/// Invariant 14: the server of user data has had the layout of the node that asks.
pub(super) fn same_layout(world: &World, observed: &Observation<'_>) -> Checked {
    requested(world, observed).map_or(Ok(()), |(node, server, partition)| {
        let has_layout = world.nodes[server].layout_id() >= world.nodes[node].layout_id();
        require(
            has_layout || world.disturbed,
            node,
            partition,
            "asks a node with an older layout",
        )
    })
}

/// Invariant 15: every owner has the writes of a node that releases.
pub(super) fn confirmation(world: &World, observed: &Observation<'_>) -> Checked {
    confirmers(world, observed)
        .into_iter()
        .try_for_each(|(node, partition, owner)| {
            let ours = &world.nodes[node].state.partition(partition).vector;
            let has_all = owner.state.partition(partition).vector.includes(ours);
            require(
                has_all,
                node,
                partition,
                "releases writes that an owner lacks",
            )
        })
}

/// Invariant 16: every owner has its unclaimed cells too, or cells that replace them.
pub(super) fn unclaimed_cells(world: &World, observed: &Observation<'_>) -> Checked {
    for (node, partition, owner) in confirmers(world, observed) {
        let theirs = PartitionContents::from_rows(&owner.rows, partition).entities;
        for (id, entity) in
            PartitionContents::from_rows(&world.nodes[node].rows, partition).entities
        {
            let stored = theirs.get(&id).cloned().unwrap_or_default();
            let mut merged = stored.clone();
            let uncovered = entity.delta(&owner.state.partition(partition).vector);
            if !uncovered.is_empty() {
                merged.merge_under(entity.fence(), uncovered);
            }
            require(
                merged == stored,
                node,
                partition,
                "releases cells that an owner lacks",
            )?;
        }
    }
    Ok(())
}

/// Invariant 17: a release commits only if the other replicas have every write that it drops.
pub(super) fn recheck(world: &World, observed: &Observation<'_>) -> Checked {
    let Observation::Published { before, .. } = observed else {
        return Ok(());
    };
    let is_release = |op: &Op| matches!(op.claim, Claim::Transition(Transition::Release(_)));
    for (node, op) in published(observed).filter(|(_, op)| is_release(op) && !world.disturbed) {
        let is_elsewhere = |(replica, seq)| {
            let mut replicas = world.replicas(op.partition);
            replicas
                .any(|(_, other)| other.state.partition(op.partition).vector.get(replica) >= seq)
        };
        let is_safe = before
            .state
            .partition(op.partition)
            .vector
            .iter()
            .all(is_elsewhere);
        require(
            is_safe,
            node,
            op.partition,
            "has dropped the only copy of a write",
        )?;
    }
    Ok(())
}

/// Invariant 18: an incarnation bootstraps no partition to which it has written.
pub(super) fn new_incarnation(world: &World, observed: &Observation<'_>) -> Checked {
    let Some((node, partition, Transition::Bootstrap)) = decided(observed) else {
        return Ok(());
    };
    let writes = world.history.partitions.get(&partition);
    let last = writes.map_or(Seq::ZERO, |state| {
        state.vector.get(world.nodes[node].incarnation)
    });
    let is_new = last == Seq::ZERO || world.nodes[node].rolled_back;
    require(is_new, node, partition, "bootstraps its own writes")
}

/// Invariant 19: a new replica has every write that any node has collected. Only an eviction lets a
/// replica fall behind.
pub(super) fn owners(world: &World, observed: &Observation<'_>) -> Checked {
    for (node, op) in published(observed).filter(|_| !world.disturbed && !world.has_evicted) {
        if let Claim::Transition(Transition::Complete { vector, .. }) = &op.claim {
            let mut collected = world
                .history
                .collected
                .iter()
                .filter(|collected| collected.0 == op.partition);
            let has_all = collected.all(|(_, dot)| vector.covers(*dot));
            require(
                has_all,
                node,
                op.partition,
                "has a copy from before a collected write",
            )?;
        }
    }
    Ok(())
}

/// Invariant 20: a store that is known to be evicted serves, confirms and releases nothing.
pub(super) fn evicted(world: &World, observed: &Observation<'_>) -> Checked {
    let is_sharded = |node: usize, partition| {
        world.nodes[node].layout_id().is_some() && PartitionSet::USER.contains(partition)
    };
    let acts = match (observed, decided(observed)) {
        (_, Some((node, partition, Transition::Release(_)))) => {
            let has_writes = !world.nodes[node]
                .state
                .partition(partition)
                .vector
                .is_empty();
            has_writes.then_some((node, partition))
        }
        (
            Observation::Commanded {
                node,
                command:
                    EngineCommand::Send(
                        _,
                        Message::Confirmed {
                            partition,
                            is_confirmed: true,
                            ..
                        },
                    ),
            },
            _,
        ) => Some((*node, *partition)),
        _ => served(observed),
    };
    if let Some((node, partition)) = acts.filter(|(node, id)| is_sharded(*node, *id)) {
        require(
            !world.nodes[node].is_evicted,
            node,
            partition,
            "acts although it is evicted",
        )?;
    }
    Ok(())
}

/// Invariant 21: after a bootstrap or a rejoin, the horizon of the node covers the deletions that
/// it did not get.
pub(super) fn horizon(world: &World, observed: &Observation<'_>) -> Checked {
    let is_copy = |op: &Op| {
        matches!(
            op.claim,
            Claim::Transition(Transition::Complete { .. }) | Claim::Rejoin(_)
        )
    };
    for (node, op) in published(observed).filter(|(_, op)| is_copy(op) && world.is_sharded()) {
        let horizon = world.horizon(node);
        let vector = &world.nodes[node].state.partition(op.partition).vector;
        let written = world.history.partitions.get(&op.partition);
        for (id, writes) in written.iter().flat_map(|written| &written.entities) {
            let is_forgotten = [Collection::Contacts, Collection::Kv].contains(&id.collection())
                && writes.keys().any(|dot| vector.covers(*dot))
                && !world.holds(node, id);
            let knows = writes
                .keys()
                .any(|dot| horizon.cut.vector(op.partition).covers(*dot));
            require(
                !is_forgotten || knows,
                node,
                op.partition,
                "lacks a tombstone, and does not know it",
            )?;
        }
    }
    Ok(())
}
