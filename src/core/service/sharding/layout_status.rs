//! The layout for the operator: the partitions of each member, and the progress of a rebalance.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use grapevine_api::{ClusterLayout, LayoutBlock, MemberPartitions, ShardingStatus};
use grapevine_cluster::{Member, ShardMap, ShardNode};
use grapevine_model::{LayoutMember, PartitionId, PartitionSet};
use grapevine_telemetry::metrics::{Exposition, to_f64};
use uuid::Uuid;

use super::{
    capacity::CapacityCall,
    rebalance::{layout_member, numbers},
};
use crate::{Caller, Service, ServiceError};

/// The longest wait for a member that lacks partitions to say whether it can write.
const FAULT_TIMEOUT: Duration = Duration::from_secs(1);

impl Service {
    /// Returns the partitions of each member, as this node last heard of them.
    pub fn cluster_layout<'a>(
        &'a self,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<ClusterLayout, ServiceError>> {
        Box::pin(async move {
            caller.check_sees_cluster()?;
            self.require_cluster()?;
            let entries = self.member_entries().await?;
            let mut layout = match self.router.map() {
                Some(map) => self.sharded_layout(&map, entries).await,
                None => self.full_layout(entries).await,
            };
            layout
                .members
                .sort_by(|one, other| one.name.cmp(&other.name));
            layout.backup = backup_nodes(&layout.members);
            Ok(layout)
        })
    }

    /// Counts the partitions that need attention; `None` without a layout.
    pub(crate) fn sharding_status(&self) -> Option<ShardingStatus> {
        self.router.map().as_deref().map(count_partitions)
    }

    /// Adds the metrics of the layout. Without one, all are 0.
    pub(crate) fn measure_sharding(&self, out: &mut Exposition) {
        let status = self.sharding_status().unwrap_or_default();
        let gauges = [
            (
                "grapevine_replication_factor",
                "Owners of each partition; 0 without a layout",
                status.replication_factor.into(),
            ),
            (
                "grapevine_partitions_moving",
                "Partitions that a live owner lacks, or that a live former owner still has",
                status.moving,
            ),
            (
                "grapevine_partitions_under_replicated",
                "Partitions with live replicas, but fewer than the replication factor",
                status.under_replicated,
            ),
            (
                "grapevine_partitions_unreachable",
                "Partitions without a live replica",
                status.unreachable,
            ),
        ];
        for (name, help, value) in gauges {
            out.gauge(name, help, to_f64(value));
        }
    }

    /// Describes a cluster without a layout.
    async fn full_layout(&self, entries: BTreeMap<Uuid, Member>) -> ClusterLayout {
        let statuses = self.cluster.members().await;
        let members = entries.into_values().map(|entry| MemberPartitions {
            local: entry.store_id == self.store.identity().store_id,
            alive: statuses.iter().any(|it| it.alive && it.name == entry.name),
            name: entry.name,
            zone: entry.zone,
            weight: entry.weight,
            owns: numbers(PartitionSet::USER),
            primaries: 0,
            has: numbers(PartitionSet::USER),
            bootstrapping: Vec::new(),
            blocks: None,
        });
        ClusterLayout {
            sharding: None,
            settled: true,
            outdated: false,
            members: members.collect(),
            backup: Vec::new(),
        }
    }

    async fn sharded_layout(
        &self,
        map: &ShardMap,
        entries: BTreeMap<Uuid, Member>,
    ) -> ClusterLayout {
        let removed = map.layout.members.iter().filter(|member| {
            let is_owner = !map.layout.partitions_of(member.store).is_empty();
            is_owner && !entries.contains_key(&member.store)
        });
        let removed: Vec<_> = removed.map(|member| (member.clone(), true)).collect();
        let listed = entries.into_values().map(|it| (layout_member(it), false));
        let all: Vec<_> = listed.chain(removed).collect();
        let outdated = all.iter().any(|(member, is_removed)| {
            let entry = map.layout.member(member.store);
            *is_removed || entry.map_or(member.weight > 0, |entry| entry != member)
        });
        let members = all.into_iter().map(|(member, is_removed)| async move {
            let blocks = if is_removed {
                Some(LayoutBlock::Removed)
            } else {
                self.layout_block(map, member.store).await
            };
            member_partitions(map, member, blocks)
        });
        let members = join_all(members).await;
        let status = count_partitions(map);
        let is_blocked = members.iter().any(|member| member.blocks.is_some());
        ClusterLayout {
            sharding: Some(status),
            settled: !is_blocked
                && status.moving + status.under_replicated + status.unreachable == 0,
            outdated,
            members,
            backup: Vec::new(),
        }
    }

    async fn layout_block(&self, map: &ShardMap, store: Uuid) -> Option<LayoutBlock> {
        let owned = map.layout.partitions_of(store);
        let Some(node) = map.nodes.get(&store).filter(|node| node.is_up) else {
            return (!owned.is_empty()).then_some(LayoutBlock::Down);
        };
        if node.is_evicted {
            return Some(LayoutBlock::Evicted);
        }
        if node.layout != Some(map.id) {
            return Some(LayoutBlock::OldLayout);
        }
        if node.present.includes(owned) {
            return None;
        }
        let capacity = self.call(store, &CapacityCall, FAULT_TIMEOUT).await.ok()?;
        capacity.write_fault.map(|_| LayoutBlock::CannotWrite)
    }
}

fn member_partitions(
    map: &ShardMap,
    member: LayoutMember,
    blocks: Option<LayoutBlock>,
) -> MemberPartitions {
    let node = map.nodes.get(&member.store);
    let user_data = |partitions: fn(&ShardNode) -> PartitionSet| {
        numbers(
            node.map(partitions)
                .unwrap_or_default()
                .intersection(PartitionSet::USER),
        )
    };
    let primaries = PartitionId::user_partitions().filter_map(|it| map.layout.owners(it).next());
    MemberPartitions {
        local: member.store == map.local,
        alive: node.is_some_and(|node| node.is_up),
        owns: numbers(map.layout.partitions_of(member.store)),
        primaries: primaries.filter(|it| it.store == member.store).count(),
        has: user_data(|node| node.present),
        bootstrapping: user_data(|node| node.bootstrapping),
        blocks,
        name: member.name,
        zone: member.zone,
        weight: member.weight,
    }
}

fn count_partitions(map: &ShardMap) -> ShardingStatus {
    let mut status = ShardingStatus {
        replication_factor: map.layout.replication_factor,
        ..ShardingStatus::default()
    };
    for partition in PartitionId::user_partitions() {
        let (mut replicas, mut is_moving) = (0, false);
        for (store, node) in map.nodes.iter().filter(|(_, node)| node.is_up) {
            let is_present = node.present.contains(partition);
            replicas += usize::from(is_present && !node.is_evicted);
            is_moving |= is_present != map.layout.is_owner(*store, partition)
                || node.bootstrapping.contains(partition);
        }
        status.moving += usize::from(is_moving);
        if replicas == 0 {
            status.unreachable += 1;
        } else if replicas < status.replication_factor.into() {
            status.under_replicated += 1;
        }
    }
    status
}

/// Chooses live members until they have all partitions, each time the one that adds most.
fn backup_nodes(members: &[MemberPartitions]) -> Vec<String> {
    let usable = members
        .iter()
        .filter(|it| it.alive && it.blocks != Some(LayoutBlock::Evicted));
    let (mut missing, mut names) = (PartitionSet::USER, Vec::new());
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
