//! Counts the partitions that move, or have too few copies.

use grapevine_api::ShardingStatus;
use grapevine_cluster::ShardMap;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_telemetry::metrics::{Exposition, to_f64};

/// Adds the metrics of the layout. They are 0 without one.
pub(crate) fn measure_sharding(map: Option<&ShardMap>, out: &mut Exposition) {
    let status = map.map_or_default(count_partitions);
    let copies = status.replication_factor.into();
    let incomplete = status.under_replicated;
    let mut gauge = |name, help, value: usize| out.gauge(name, help, to_f64(value));
    let help = "Owners of each partition; 0 without a layout";
    gauge("grapevine_replication_factor", help, copies);
    let help = "Partitions that a live owner lacks, or that a live former owner still has";
    gauge("grapevine_partitions_moving", help, status.moving);
    let help =
        "Partitions with live replicas, but fewer that can write than the replication factor";
    gauge("grapevine_partitions_under_replicated", help, incomplete);
    let help = "Partitions without a live replica";
    gauge("grapevine_partitions_unreachable", help, status.unreachable);
}

/// Counts the partitions of `map` that need attention.
#[must_use]
pub fn count_partitions(map: &ShardMap) -> ShardingStatus {
    let mut status = ShardingStatus {
        replication_factor: map.layout.replication_factor,
        ..ShardingStatus::default()
    };
    for partition in PartitionId::user_partitions() {
        let mut live = map.nodes.iter().filter(|(_, node)| node.is_up);
        status.moving += usize::from(live.any(|(store, node)| {
            node.present.contains(partition) != map.layout.is_owner(*store, partition)
                || node.bootstrapping.contains(partition)
        }));
        let writable = map
            .live_replicas(partition)
            .filter(|(_, node)| node.condition.is_writable());
        if map.live_replicas(partition).next().is_none() {
            status.unreachable += 1;
        } else if writable.count() < status.replication_factor.into() {
            status.under_replicated += 1;
        }
    }
    status
}

/// Says which partitions have too few copies, and what the operator can do. A member that is only
/// down still has its copies.
#[must_use]
pub fn missing_copies(map: &ShardMap) -> Option<String> {
    let copies = |partition: PartitionId| {
        let owners = map
            .layout
            .owners(partition)
            .filter_map(|owner| map.nodes.get(&owner.store));
        map.live_replicas(partition).count() + owners.filter(|node| !node.is_up).count()
    };
    let required = usize::from(map.layout.replication_factor);
    let lacking: PartitionSet = PartitionId::user_partitions()
        .filter(|partition| copies(*partition) < required)
        .collect();
    let worst = lacking.iter().min_by_key(|partition| copies(*partition))?;
    let mut owners = lacking
        .iter()
        .flat_map(|partition| map.layout.owners(partition));
    let advice = match owners.find(|owner| !map.nodes.contains_key(&owner.store)) {
        _ if copies(worst) == 0 => {
            "restore a backup, or run `grapevine cluster rebalance --accept-loss`".to_owned()
        }
        Some(removed) => format!(
            "run `grapevine cluster rebalance`, or `grapevine cluster replace {} NEW`",
            removed.name
        ),
        None => "`grapevine cluster layout` shows the progress of the copies".to_owned(),
    };
    Some(format!(
        "{} partitions have fewer than {required} copies, such as partition {worst} on {}; {advice}",
        lacking.len(),
        map.describe_owners(worst)
    ))
}
