//! Stores the token floors, and reads them with the fences.
//!
//! The voters give out only fencing tokens above their *token floor*. A restored cluster needs the
//! floors to continue above its earlier tokens. So each floor is an entity beside the fences, and
//! every node and every backup has it, with the time at which it was set.
//!
//! Only `voters set` makes a new floor. Earlier floors stay, because a restore adds a margin that
//! grows with the age of each floor. So an old floor can give a greater result than a new one.

use std::{convert::Infallible, error::Error, ops::ControlFlow};

use grapevine_cluster::MemberList;
use grapevine_crdt::raw::{FieldKey, Value};
use grapevine_lease_consensus::{Fences, FencingToken};
use grapevine_model::{ClusterMark, Collection, EntityId, LeafId, PartitionId, register_cell};
use grapevine_store::{Edit, Listing, Store, WriteError, WriteMode};

/// No lease has a name with this prefix, because it has a control character.
const PREFIX: &str = "\tfloor/";

/// Returns what the data shows of earlier tokens. Blocks.
pub(crate) fn read(store: &Store) -> Result<Fences, Box<dyn Error + Send + Sync>> {
    let snapshot = store.snapshot();
    let listing = Listing::new(Collection::Fences, "", None);
    let mut fences = Fences::new(snapshot.state().clock().unix_ms());
    snapshot.list(&listing, &mut |id, entity| {
        let times = entity
            .fields()
            .map(|(_, field)| field.winner().rank.time().unix_ms());
        let unix_ms = times.max().unwrap_or_default();
        if let Some(holder) = entity.binding() {
            fences.insert(id.key(), FencingToken::new(holder.token), unix_ms);
        } else if let Some(Ok(floor)) = id.key().strip_prefix(PREFIX).map(str::parse) {
            fences.insert_floor(FencingToken::new(floor), unix_ms);
        }
        ControlFlow::Continue(())
    })?;
    // A backup has no floor if it is older than the first voters.
    // Tokens may have been given out all the same. If the first writer of the data is older than
    // the stores of all members, the data counts as restored. It then gets the floor 0, dated at
    // the start of that writer. A leaf does not count, because it could forge the time in its id.
    let members = MemberList::new(store.clone()).members()?;
    let writers = &snapshot
        .state()
        .partition(PartitionId::member_list())
        .vector;
    if let Some(first_ms) = writers
        .iter()
        .filter(|(replica, _)| *replica != ClusterMark::REPLICA && !LeafId::is_leaf(*replica))
        .map(|(replica, _)| created_ms(replica.as_bytes()))
        .min()
        && members
            .iter()
            .all(|(_, member)| first_ms < created_ms(member.store_id.as_bytes()))
    {
        fences.insert_floor(FencingToken::default(), first_ms);
    }
    Ok(fences)
}

/// Returns the time in a UUID of version 7 (RFC 9562, section 5.7).
fn created_ms(uuid: &[u8; 16]) -> u64 {
    u64::try_from(u128::from_be_bytes(*uuid) >> 80).expect("48 bits are left")
}

/// Stores a floor. One that is stored already keeps its time.
pub(crate) async fn write(
    store: &Store,
    floor: FencingToken,
) -> Result<(), WriteError<Infallible>> {
    let id = EntityId::new(Collection::Fences, format!("{PREFIX}{floor}"));
    let id = id.expect("the key is short");
    if let Ok(Some(_)) = store.snapshot().entity(&id) {
        return Ok(());
    }
    let put = |edit: Edit<'_>| {
        let field = FieldKey::Register("".into());
        let value = Value::Bytes(Vec::new());
        Ok((vec![register_cell(field, value, edit.dot, edit.time)], ()))
    };
    store.write(WriteMode::Queued, id, put).await
}
