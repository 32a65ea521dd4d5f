//! Six nodes with two copies store more than the disk of any one of them. Under load, one joins,
//! one leaves, and one is destroyed and replaced, while others are killed and cut off.
//!
//! This test needs mounts and network namespaces, and takes minutes: `.ci/nightly sharding` runs
//! it.

mod clients;
mod fleet;

use std::{fs, os::unix::fs::MetadataExt as _, path::Path, sync::Arc, time::Instant};

use clients::Clients;
use fleet::Fleet;
use tokio::task::JoinSet;

use super::{setting, site::Isolation};
use crate::support::process::{NodeProcess, Start};

const BLOCKS_PER_MIB: u64 = 2_048;
/// The number of members, except while one joins.
const MEMBERS: usize = 6;
/// The size of each disk, and of all values together.
const DEFAULT_DISK_MIB: usize = 64;

/// Stores the values on a single node, and returns the disk space of its directory.
async fn unsharded_mib(parent: &Path, values_mib: usize) -> usize {
    let node = NodeProcess::start(Start::new("unsharded", parent, &[]));
    Clients::new(&[node.url()], values_mib).fill("1").await;
    let files = fs::read_dir(node.terminate().data).expect("the directory can be read");
    let blocks = files
        .flatten()
        .flat_map(|file| file.metadata())
        .map(|file| file.blocks());
    usize::try_from(blocks.sum::<u64>() / BLOCKS_PER_MIB).expect("the directory is small")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes, mounts and network namespaces: see .ci/nightly sharding"]
async fn six_small_disks_keep_every_confirmed_write_while_nodes_come_and_go() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let disk_mib = setting("SHARDING_DISK_MIB").unwrap_or(DEFAULT_DISK_MIB);
    let isolation = Isolation::find();
    let mut fleet = Fleet::new(isolation, directory.path(), disk_mib).await;
    let began = Instant::now();
    let step = |what: &str| println!("{:>4} s: {what}", began.elapsed().as_secs());
    let unsharded_mib = unsharded_mib(directory.path(), disk_mib).await;
    step(&format!(
        "unsharded: {unsharded_mib} MiB; each disk: {disk_mib} MiB"
    ));
    assert!(2 * unsharded_mib >= 3 * disk_mib);
    for node in 0..MEMBERS {
        fleet.add(node).await;
    }
    fleet.rebalance(&["--replication-factor", "2"]).await;
    fleet.settle().await;

    let clients = Arc::new(Clients::new(fleet.urls(), disk_mib));
    clients.fill("2").await;
    step(&format!("filled; {}", fleet.usage()));
    let mut running = JoinSet::new();
    clients.spawn(&mut running);

    step("node6 joins, and node1 is killed");
    fleet.add(6).await;
    fleet.rebalance(&[]).await;
    fleet.kill_for(1, clients.more_writes()).await;
    fleet.settle().await;

    step("node2 leaves, and node3 is cut off");
    let left = fleet.begin_leave(2).await;
    fleet.cut_off_for(3, clients.more_writes()).await;
    left.await.expect("the node leaves");
    fleet.stop(2);
    fleet.settle().await;
    assert_eq!(
        clients.resets(),
        0,
        "a position was lost without a lost disk"
    );

    step("node4 is destroyed and replaced, and node5 is killed");
    fleet.destroy(4).await;
    clients.more_writes().await;
    fleet.add(7).await;
    fleet.forget(4).await;
    fleet.rebalance(&[]).await;
    fleet.kill_for(5, clients.more_writes()).await;
    fleet.settle().await;
    clients.more_writes().await;

    clients.stop(running).await;
    fleet.command(0, &["cluster", "wait"]).await;
    step(&format!("settled; {}", fleet.usage()));
    step(&clients.check().await);
    let mut errors = fleet.close();
    // The memtable counts against the free space, so these disks are full before some flushes.
    errors.retain(|error| !error.contains("the disk is nearly full"));
    assert_eq!(errors, [""; 0]);
}
