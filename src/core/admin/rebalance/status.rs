//! The layout for the operator: the partitions of each member, and the progress of a rebalance.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use grapevine_api::{
    ClusterLayout, KeyLocation, KeyReplica, LayoutBlock, MemberPartitions, PartitionSize,
};
use grapevine_cluster::{ShardMap, ShardNode};
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Collection, EntityId, Layout, LayoutMember, PartitionId, PartitionSet};
use grapevine_sharding::count_partitions;
use uuid::Uuid;

use super::{
    plan::zone_warnings,
    survey::{layout_member, numbers},
};
use crate::Layouts;

/// The longest wait for the sizes of a member's partitions.
const SIZES_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of partitions that are listed with their sizes.
const LARGEST_PARTITIONS: usize = 5;

impl Layouts {
    /// Returns the partitions of each member, as this node last heard of them.
    pub fn cluster_layout<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<ClusterLayout, ServiceError>> {
        Box::pin(async move {
            let mut members = self.listed_members(caller).await?;
            let map = self.router.map();
            let warnings = zone_warnings(&members);
            let mut layout = if let Some(map) = &map {
                let removed = map.layout.members.iter().filter(|member| {
                    let is_listed = members.iter().any(|other| other.store == member.store);
                    !is_listed && !map.layout.partitions_of(member.store).is_empty()
                });
                let removed: Vec<_> = removed.cloned().collect();
                let has_removed = !removed.is_empty();
                members.extend(removed);
                let mut layout = sharded_layout(map, &members);
                // The map follows the member list with a short delay.
                layout.outdated |= has_removed;
                layout
            } else {
                self.full_layout(&members).await
            };
            self.add_sizes(map.as_deref(), &members, &mut layout).await;
            layout
                .members
                .sort_by(|one, other| one.name.cmp(&other.name));
            Ok(ClusterLayout {
                backup: backup_nodes(&layout.members),
                warnings,
                ..layout
            })
        })
    }

    /// Returns the partition of a key, and the nodes that store it.
    pub async fn locate(&self, caller: &Caller, key: &str) -> Result<KeyLocation, ServiceError> {
        let members = self.listed_members(caller).await?;
        let partition = EntityId::new(Collection::Kv, key)?.partition();
        let map = self.router.map();
        let replicas = if let Some(map) = map {
            let is_owner = |member: &LayoutMember| map.layout.is_owner(member.store, partition);
            let has_copy = |member: &LayoutMember| {
                map.nodes
                    .get(&member.store)
                    .is_some_and(|node| node.present.contains(partition))
            };
            let former = members
                .iter()
                .filter(|member| has_copy(member) && !is_owner(member));
            let replicas = map
                .layout
                .owners(partition)
                .chain(former)
                .map(|member| KeyReplica {
                    name: member.name.clone(),
                    zone: member.zone.clone(),
                    owner: is_owner(member),
                    state: map.state(member.store, partition).to_owned(),
                });
            replicas.collect()
        } else {
            let members = self.full_layout(&members).await.members.into_iter();
            let replicas = members.map(|member| KeyReplica {
                name: member.name,
                zone: member.zone,
                owner: true,
                state: member
                    .condition
                    .unwrap_or_else(|| if member.alive { "relayed" } else { "down" }.to_owned()),
            });
            replicas.collect()
        };
        Ok(KeyLocation {
            partition: partition.get(),
            replicas,
        })
    }

    async fn listed_members(&self, caller: &Caller) -> Result<Vec<LayoutMember>, ServiceError> {
        caller.rights().check_sees_cluster()?;
        self.local.require_cluster()?;
        let entries = self.local.member_entries().await?;
        Ok(entries.into_values().map(layout_member).collect())
    }

    /// Describes a cluster without a layout.
    async fn full_layout(&self, members: &[LayoutMember]) -> ClusterLayout {
        let statuses = self.local.cluster.members().await;
        let members = members.iter().cloned().map(|member| {
            let status = statuses
                .iter()
                .find(|status| status.alive && status.name == member.name);
            let condition = status.and_then(|status| status.condition);
            MemberPartitions {
                local: member.store == self.local.store_id(),
                alive: status.is_some(),
                condition: condition.map(|condition| condition.name().to_owned()),
                name: member.name,
                zone: member.zone,
                weight: member.weight,
                owns: numbers(PartitionSet::USER),
                has: numbers(PartitionSet::USER),
                blocks: condition
                    .filter(|condition| !condition.is_writable())
                    .and(Some(LayoutBlock::CannotWrite)),
                ..MemberPartitions::default()
            }
        });
        ClusterLayout {
            settled: true,
            members: members.collect(),
            ..ClusterLayout::default()
        }
    }

    /// Asks `members`, which are in the order of `layout`, for their sizes. Without a layout, it
    /// asks only this node, because a link may be metered.
    async fn add_sizes(
        &self,
        map: Option<&ShardMap>,
        members: &[LayoutMember],
        layout: &mut ClusterLayout,
    ) {
        let calls = members
            .iter()
            .zip(&mut layout.members)
            .map(|(member, status)| async move {
                let node = map.and_then(|map| map.nodes.get(&member.store));
                if !node.map_or(status.local, |node| {
                    node.is_up && node.condition.can_commit()
                }) {
                    return None;
                }
                let capacity = self
                    .capacities
                    .ask(member.store, SIZES_TIMEOUT)
                    .await
                    .ok()?;
                status.bytes = Some(
                    capacity
                        .present
                        .iter()
                        .map(|partition| capacity.disk_bytes(partition))
                        .fold(0, u64::saturating_add),
                );
                Some(capacity)
            });
        let capacities = join_all(calls).await;
        let sizes = PartitionId::user_partitions().filter_map(|id| {
            let bytes = capacities
                .iter()
                .flatten()
                .map(|capacity| capacity.disk_bytes(id))
                .max()?;
            (bytes > 0).then_some(PartitionSize {
                partition: id.get(),
                bytes,
            })
        });
        layout.largest = sizes.collect();
        layout.largest.sort_by_key(|size| Reverse(size.bytes));
        layout.largest.truncate(LARGEST_PARTITIONS);
    }
}

fn sharded_layout(map: &ShardMap, members: &[LayoutMember]) -> ClusterLayout {
    let outdated = members.iter().any(|member| {
        let entry = map.layout.member(member.store);
        !map.nodes.contains_key(&member.store)
            || entry.map_or(member.weight > 0, |entry| entry != member)
    });
    let members: Vec<_> = members
        .iter()
        .map(|member| member_partitions(map, member.clone()))
        .collect();
    let status = count_partitions(map);
    let is_blocked = members.iter().any(|member| member.blocks.is_some());
    ClusterLayout {
        sharding: Some(status),
        settled: !is_blocked && status.moving + status.under_replicated + status.unreachable == 0,
        outdated,
        members,
        same_zone: numbers(in_same_zone(&map.layout)),
        ..ClusterLayout::default()
    }
}

fn member_partitions(map: &ShardMap, member: LayoutMember) -> MemberPartitions {
    let node = map.nodes.get(&member.store);
    let live = node.filter(|node| node.is_up);
    let user_data = |partitions: fn(&ShardNode) -> PartitionSet| {
        numbers(
            node.map_or_default(partitions)
                .intersection(PartitionSet::USER),
        )
    };
    let primaries =
        PartitionId::user_partitions().filter_map(|partition| map.layout.owners(partition).next());
    MemberPartitions {
        local: member.store == map.local,
        alive: live.is_some(),
        condition: live.map(|node| node.condition.name().to_owned()),
        bytes: None,
        owns: numbers(map.layout.partitions_of(member.store)),
        primaries: primaries
            .filter(|primary| primary.store == member.store)
            .count(),
        has: user_data(|node| node.present),
        bootstrapping: user_data(|node| node.bootstrapping),
        blocks: layout_block(map, member.store),
        name: member.name,
        zone: member.zone,
        weight: member.weight,
    }
}

fn layout_block(map: &ShardMap, store: Uuid) -> Option<LayoutBlock> {
    let is_owner = !map.layout.partitions_of(store).is_empty();
    match map.nodes.get(&store) {
        None => is_owner.then_some(LayoutBlock::Removed),
        Some(node) if !node.is_up => is_owner.then_some(LayoutBlock::Down),
        Some(node) if node.is_evicted => Some(LayoutBlock::Evicted),
        Some(node) if !node.condition.is_writable() => Some(LayoutBlock::CannotWrite),
        Some(node) => (node.layout != Some(map.id)).then_some(LayoutBlock::OldLayout),
    }
}

/// Returns the partitions with two owners in one zone, if the cluster has zones.
fn in_same_zone(layout: &Layout) -> PartitionSet {
    let has_zones = layout.members.iter().any(|member| !member.zone.is_empty());
    let shares_zone = |partition: &PartitionId| {
        let mut zones = BTreeSet::new();
        has_zones
            && !layout
                .owners(*partition)
                .all(|owner| zones.insert(&owner.zone))
    };
    PartitionId::user_partitions().filter(shares_zone).collect()
}

/// Chooses live members with good disks until they have all partitions, each time the one that adds
/// most.
fn backup_nodes(members: &[MemberPartitions]) -> Vec<String> {
    let usable = members.iter().filter(|member| {
        member.alive
            && !matches!(
                member.blocks,
                Some(LayoutBlock::Evicted | LayoutBlock::CannotWrite)
            )
    });
    let mut missing = PartitionSet::USER;
    let mut names = Vec::new();
    while !missing.is_empty() {
        let gains = usable.clone().rev().map(|member| {
            let present = member.has.iter().copied().map(PartitionId::new).collect();
            (&member.name, missing.intersection(present))
        });
        let best = gains.max_by_key(|(_, gain)| gain.len());
        let Some((name, gain)) = best.filter(|(_, gain)| !gain.is_empty()) else {
            return Vec::new();
        };
        missing = missing.difference(gain);
        names.push(name.clone());
    }
    names.sort();
    names
}
