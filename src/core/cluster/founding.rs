//! Founds a cluster, or makes a new node wait for its own (invariant 31).
//!
//! New nodes that are seeds of each other found a cluster together. But a seed that is new may
//! itself wait for a seed that does not respond. So each new node records in the member list which
//! nodes its seeds lead to. A node founds the cluster once all nodes that it reaches by these
//! records have a record too.
//!
//! A new node without seeds is *standalone*: it works as a cluster of one, but founds that cluster
//! only when it meets another node. A package starts a node before the operator has set its seeds,
//! and such a node must still wait for them.
//!
//! With discovery, neither seeds nor found addresses found a cluster: two new nodes cannot know
//! that their cluster is just switched off. `init` leaves the file `first_start` in the setup
//! directory, and only the start that removes it founds one.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{FieldKey, ReplicaId, Value};
use grapevine_model::{ClusterMark, PartitionId};
use grapevine_store::{Edit, Store, StoreError};
use grapevine_util::codec;

use crate::{
    entries::{cell, entry_id, write_entry},
    member_list::{MemberList, SEEDS_KEY},
};

/// The format of a record: the incarnations that the seeds of its writer lead to.
const FORMAT: u8 = 1;

/// Prepares the store of a node with seeds, before its first write at each start.
pub async fn expect_cluster(store: &Store) -> Result<(), StoreError> {
    let state = store.snapshot().state().clone();
    let member_list = PartitionId::member_list();
    if state.partition(member_list).vector.is_empty() || state.is_standalone() {
        store
            .apply_all(vec![ClusterMark::New.to_op(member_list)])
            .await
    } else if state.cluster_mark() == ClusterMark::Missing {
        // A crash has interrupted `mark_founded`.
        mark_founded(store).await
    } else {
        Ok(())
    }
}

/// Prepares the store of a node without seeds, before its first write at each start.
pub async fn start_without_seeds(store: &Store) -> Result<(), StoreError> {
    let state = store.snapshot().state().clone();
    if state.is_standalone() {
        Ok(())
    } else if state
        .partition(PartitionId::member_list())
        .vector
        .is_empty()
    {
        store
            .apply_all(vec![ClusterMark::New.to_op(PartitionId::tokens())])
            .await
    } else {
        found_cluster(store).await
    }
}

/// Founds a cluster with the data of this node. Changes nothing if it has one.
pub async fn found_cluster(store: &Store) -> Result<(), StoreError> {
    // With this mark, it may still have to get the access tokens of an existing cluster.
    if store.snapshot().state().cluster_mark() == ClusterMark::Founded {
        return Ok(());
    }
    mark_founded(store).await
}

/// Records that the store has the members and the access tokens of its cluster.
pub(crate) async fn mark_founded(store: &Store) -> Result<(), StoreError> {
    // The member list is the last, so that the next start repeats this after a crash.
    for partition in [PartitionId::tokens(), PartitionId::member_list()] {
        store
            .apply_all(vec![ClusterMark::Founded.to_op(partition)])
            .await?;
    }
    Ok(())
}

/// Founds a cluster if all seeds are new. `seeds` are the other nodes that the seeds of this node
/// lead to; all of them have responded.
pub async fn found_with_seeds(
    store: &Store,
    seeds: &BTreeSet<ReplicaId>,
) -> Result<(), StoreError> {
    let members = MemberList::new(store.clone()).read()?.incarnations();
    let snapshot = store.snapshot();
    if seeds.is_empty() {
        return found_cluster(store).await;
    }
    // A seed that has met its cluster brings the mark together with its entry.
    if snapshot.state().cluster_mark() != ClusterMark::New || !seeds.is_subset(&members) {
        return Ok(());
    }
    let entity = snapshot.entity(&entry_id(SEEDS_KEY))?.unwrap_or_default();
    // The records of an existing cluster can arrive a moment before its vector, which has the mark.
    let vector = &snapshot
        .state()
        .partition(PartitionId::member_list())
        .vector;
    let cells = entity
        .cells()
        .filter(|(_, cell)| vector.covers(cell.dot))
        .filter_map(|(_, cell)| Some((cell.dot.replica, cell.bytes()?)));
    let records: SeedRecords = cells
        .filter_map(|(writer, bytes)| Some((writer, codec::decode_versioned(FORMAT, bytes).ok()?)))
        .collect();
    if store.replica().and_then(|ours| records.get(&ours)) != Some(seeds) {
        record_seeds(store, seeds).await
    } else if all_have_records(seeds, &records) {
        tracing::info!("all seeds are new, so this node founds the cluster");
        found_cluster(store).await
    } else {
        Ok(())
    }
}

/// For each incarnation, those that its seeds lead to.
type SeedRecords = BTreeMap<ReplicaId, BTreeSet<ReplicaId>>;

/// Returns true if `seeds`, their seeds and so on all have a record.
fn all_have_records(seeds: &BTreeSet<ReplicaId>, records: &SeedRecords) -> bool {
    let mut pending = Vec::from_iter(seeds);
    let mut visited = BTreeSet::new();
    while let Some(replica) = pending.pop() {
        match records.get(replica) {
            None => return false,
            Some(next) if visited.insert(replica) => pending.extend(next),
            Some(_) => {}
        }
    }
    true
}

/// Each store has one register, so its restarts add none.
async fn record_seeds(store: &Store, seeds: &BTreeSet<ReplicaId>) -> Result<(), StoreError> {
    let key = FieldKey::Register(store.identity().store_id.to_string().into());
    let value = Value::Bytes(codec::encode_versioned(FORMAT, seeds)?);
    let put = |edit: &Edit<'_>| vec![cell(edit, key, value)];
    write_entry(store, entry_id(SEEDS_KEY), put).await.map(drop)
}
