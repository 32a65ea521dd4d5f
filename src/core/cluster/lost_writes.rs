//! Tells the hubs that a leaf has saved records which they have lost.
//!
//! The leaf writes the summary to the member list, so it reaches every hub, also by a bundle. The
//! key is the id of its store, because the files outlast an incarnation.

use std::cmp::Reverse;

use grapevine_crdt::raw::{Entity, FieldKey, Timestamp, Value};
use grapevine_model::{LeafId, rfc3339};
use grapevine_store::{
    Store, StoreError,
    bundle::{LOST_WRITES, LostWrites},
    run_blocking,
};
use grapevine_util::{clock::WallClock as _, codec};

use crate::{
    Member,
    entries::{cell, entry_id, write_entry},
    names::name_list,
};

fn field() -> FieldKey {
    FieldKey::Register("lost_writes".into())
}

fn read(entity: &Entity) -> Option<LostWrites> {
    codec::decode(entity.field(&field())?.winner().bytes()?).ok()
}

/// At a leaf: writes the summary of its saved records if it has changed, or deletes it.
pub async fn publish_lost_writes(store: &Store) -> Result<(), StoreError> {
    let id = entry_id(store.identity().store_id);
    let (reader, entry) = (store.clone(), id.clone());
    let reading = run_blocking(move || {
        let now_ms = reader.confirmed_clock().unix_ms();
        let saved = LostWrites::read(reader.directory()).filter(|saved| saved.is_recent(now_ms));
        let published = reader.snapshot().entity(&entry)?;
        Ok((saved, published.as_ref().and_then(read)))
    });
    let (saved, published) = reading.await.unwrap_or(Err(StoreError::Closed))?;
    if saved != published {
        let bytes = saved.and_then(|saved| codec::encode(&saved).ok());
        let value = bytes.map_or(Value::Tombstone, Value::Bytes);
        write_entry(store, id, |edit| vec![cell(edit, field(), value)]).await?;
    }
    Ok(())
}

/// Returns a warning if some of `members` have saved records. A leaf speaks only of itself.
pub fn lost_writes_warning<'a>(
    store: &Store,
    members: impl Iterator<Item = &'a Member>,
) -> Option<String> {
    let snapshot = store.snapshot();
    let identity = store.identity();
    let mut leaves: Vec<_> = members
        .filter(|member| LeafId::is_scoped_store(member.store_id))
        .filter(|member| identity.leaf.is_none() || member.store_id == identity.store_id)
        .filter_map(|member| {
            let saved = read(&snapshot.entity(&entry_id(member.store_id)).ok()??)?;
            Some((Reverse(saved.newest_ms), member.name.as_str()))
        })
        .collect();
    leaves.sort_unstable();
    leaves.dedup();
    let (Reverse(newest_ms), first) = *leaves.first()?;
    let names: Vec<&str> = leaves.iter().map(|(_, name)| *name).collect();
    // A count has no time, and a stolen leaf can write any.
    let is_known = (1..=store.clock().unix_ms()).contains(&newest_ms);
    let time = is_known.then(|| format!(" ({})", rfc3339(Timestamp::from_unix_ms(newest_ms))));
    Some(format!(
        "these leaves have saved records that the hubs have lost: {}. {first} has the newest{}. \
         Copy the directory {LOST_WRITES} from its data directory to a hub, run `grapevine recover \
         {LOST_WRITES} --overwrite` there, and then delete the directory on the leaves",
        name_list(&names),
        time.unwrap_or_default()
    ))
}
