//! Tells this node apart from copies of its data directory, such as shops from one disk image.
//!
//! Copies have the same store id. So the file `incarnations` lists the incarnations that have run
//! in this directory. Any other member with this store id has run in a copy. It stays a member, and
//! this node takes a new store id at its next start.
//!
//! Invariant: an incarnation is in the file before it is on the member list.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use grapevine_cluster::{Member, MemberList, MemberListError, MemberListSnapshot};
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, PartitionSet};
use grapevine_platform::sync_directory;
use grapevine_store::{Store, StoreError, run_blocking, small_file};
use uuid::Uuid;

use crate::{context::read_member_list, workers::worker::blocking};

const FILE: &str = "incarnations";
/// A node with this file may vote on leases, and the voters know each other by their store ids.
const LEASE_FILE: &str = "lease.redb";

/// The incarnations that have run in this directory, and may still be on the member list.
#[derive(Debug)]
pub(crate) struct OwnIncarnations {
    path: PathBuf,
    replicas: BTreeSet<ReplicaId>,
}

impl OwnIncarnations {
    /// Reads the file. Without a readable one, all entries with the id of `store` are its own.
    pub(crate) async fn read(directory: &Path, store: &Store) -> Result<Self, StoreError> {
        let path = directory.join(FILE);
        let recorded = read_file(&path);
        let mut members = read_list(store).await?.members;
        members.retain(|replica, member| match &recorded {
            Some(recorded) => recorded.contains(replica),
            None => member.store_id == store.identity().store_id,
        });
        if let Some(leaf) = store.identity().leaf {
            members.retain(|replica, _| leaf.owns(*replica));
        }
        let replicas = members.into_keys().collect();
        Ok(Self { path, replicas })
    }

    /// Returns true if `store` is or may be a copy, and can give up its id.
    fn needs_new_store_id(
        &self,
        config: &NodeConfig,
        store: &Store,
        list: &MemberListSnapshot,
    ) -> bool {
        let snapshot = store.snapshot();
        let state = snapshot.state();
        let store_id = store.identity().store_id;
        // A layout, a vote and the duty to rejoin are all bound to the id.
        let may_vote = !config.is_leaf() && config.data.join(LEASE_FILE).exists();
        let is_evicted = (list.evictions.iter()).any(|eviction| eviction.store == store_id);
        if state.layout().is_some() || may_vote || is_evicted || list.members.is_empty() {
            return false;
        }
        let (own, others): (Vec<_>, Vec<_>) =
            (list.members.iter()).partition(|(replica, _)| self.replicas.contains(replica));
        if !others.is_empty() {
            return others.iter().any(|(_, member)| member.store_id == store_id);
        }
        // No member knows the id yet. It only names the author of earlier writes.
        let is_unknown = state.is_standalone() || !state.has_met_cluster();
        let is_renamed = own.iter().any(|(_, member)| member.name != config.name);
        let is_empty = (PartitionSet::USER.iter()).all(|id| state.partition(id).vector.is_empty());
        is_unknown && config.looks_for_cluster() && (is_renamed || is_empty)
    }

    /// Returns true if an earlier incarnation may still be on the member list.
    pub(crate) fn has_earlier(&self) -> bool {
        self.replicas.len() > 1
    }

    pub(crate) fn contains(&self, replica: ReplicaId) -> bool {
        self.replicas.contains(&replica)
    }

    /// Writes the entry of the current incarnation, and returns its id.
    pub(crate) async fn enter(
        &mut self,
        member_list: &MemberList,
        member: &Member,
    ) -> Result<ReplicaId, MemberListError> {
        self.insert(member_list.incarnation().await?).await;
        let replica = member_list.enter(member).await?;
        // The incarnation can end between two writes.
        self.insert(replica).await;
        Ok(replica)
    }

    /// Removes the earlier incarnations that are not `alive` from the member list, and forgets
    /// them. If one adds itself again, it still runs in the directory that this one was copied
    /// from.
    pub(crate) async fn remove_earlier(
        &mut self,
        member_list: &MemberList,
        current: ReplicaId,
        alive: &BTreeSet<ReplicaId>,
    ) -> Result<(), MemberListError> {
        let mut ended = &self.replicas - alive;
        ended.remove(&current);
        if ended.is_empty() {
            return Ok(());
        }
        for replica in ended {
            member_list.remove_earlier(replica, current).await?;
        }
        let listed = read_member_list(member_list).await?.members;
        self.replicas
            .retain(|replica| *replica == current || listed.contains_key(replica));
        self.save().await;
        Ok(())
    }

    async fn insert(&mut self, replica: ReplicaId) {
        if self.replicas.insert(replica) {
            self.save().await;
        }
    }

    /// A failure does not stop the node, because it must be able to start on a full disk.
    async fn save(&self) {
        let path = self.path.clone();
        let lines: Vec<String> = self.replicas.iter().map(ToString::to_string).collect();
        let saved = run_blocking(move || {
            if let Err(error) = write_file(&path, &lines.join("\n")) {
                tracing::warn!(%error, "cannot write {}", path.display());
                // With an outdated file, the next start would take this incarnation for a copy.
                let _missing = fs::remove_file(&path);
            }
        });
        let _stopping = saved.await;
    }
}

/// Returns true if `store` must be opened again with a new id.
pub(crate) async fn prepare_new_store_id(
    config: &NodeConfig,
    store: &Store,
) -> Result<bool, StoreError> {
    let own = OwnIncarnations::read(&config.data, store).await?;
    let identity = store.identity();
    let was_leaf = identity.leaf.is_none() && LeafId::is_leaf_store(identity.store_id);
    let renews = was_leaf || own.needs_new_store_id(config, store, &read_list(store).await?);
    if renews {
        // With the new id, only the file tells which entries are ours.
        own.save().await;
    }
    Ok(renews)
}

async fn read_list(store: &Store) -> Result<MemberListSnapshot, StoreError> {
    let member_list = MemberList::new(store.clone());
    blocking(move || member_list.read()).await
}

fn read_file(path: &Path) -> Option<BTreeSet<ReplicaId>> {
    let parse = |line: &str| {
        Some(ReplicaId::from_bytes(
            Uuid::parse_str(line).ok()?.into_bytes(),
        ))
    };
    small_file::read_with(path, |bytes| {
        str::from_utf8(bytes).ok()?.lines().map(parse).collect()
    })
}

fn write_file(path: &Path, text: &str) -> io::Result<()> {
    let new_path = path.with_extension("new");
    let mut file = File::create(&new_path)?;
    file.write_all(text.as_bytes())?;
    file.sync_data()?;
    fs::rename(new_path, path)?;
    sync_directory(&path.with_file_name("."))
}
