//! Copies: stores that were restored from a backup, and can never join the cluster of the backup.
//!
//! A copy is a cluster of its own, with a random name that replaces the setting `cluster`. Peers
//! and bundles of other clusters are refused in both directions. The name is replicated data, so it
//! also binds the nodes that join the copy, and the nodes that are restored from its backups.

use grapevine_crdt::raw::{FieldKey, Value};
use grapevine_store::{Edit, Store, StoreError};
use uuid::Uuid;

use super::member_list::{MemberList, MemberListError};
use crate::{
    entries::{cell, entry_id, write_entry},
    member_list::COPY_KEY,
};

/// Makes `store` a copy, and returns the name of its new cluster. It forgets all members, so that
/// it neither dials them nor waits for them.
pub async fn make_copy(store: &Store) -> Result<String, MemberListError> {
    let member_list = MemberList::new(store.clone());
    let listed = member_list.read()?;
    for replica in listed.incarnations() {
        member_list.remove(replica).await?;
    }
    for eviction in listed.evictions {
        member_list.clear(eviction).await?;
    }
    let (_, random) = Uuid::now_v7().as_u64_pair();
    let cluster = format!("copy-{random:016x}");
    let name = Value::Bytes(cluster.clone().into_bytes());
    let put = |edit: &Edit<'_>| vec![cell(edit, field(), name)];
    write_entry(store, entry_id(COPY_KEY), put).await?;
    Ok(cluster)
}

/// Returns the name of the cluster if `store` belongs to a copy.
pub fn cluster_of_copy(store: &Store) -> Result<Option<String>, StoreError> {
    let entity = store
        .snapshot()
        .entity(&entry_id(COPY_KEY))?
        .unwrap_or_default();
    let name = entity
        .field(&field())
        .and_then(|field| field.winner().bytes());
    Ok(name.map(|name| String::from_utf8_lossy(name).into_owned()))
}

fn field() -> FieldKey {
    FieldKey::Register(COPY_KEY.into())
}
