//! Absent members: the timer has evicted them, and no operator has forgotten them.
//!
//! The value of an eviction is an [`Absence`], or is empty if the member is forgotten. That of an
//! ephemeral node is a fixed word. To end a hold or to forget an absent member, a hub adds another
//! eviction. A changed one could overwrite the tombstone with which the member has just cleared it.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_util::codec::{self, CodecError};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    eviction::Eviction,
    member::{FORMAT, Member},
};

/// What the cluster remembers of an absent member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// Its last entry in the member list.
    pub member: Member,
    /// The time of its last sign of life, in milliseconds since 1970.
    pub last_contact_ms: u64,
    /// True while the horizon stands still for it, so that no deletion is forgotten.
    pub is_held: bool,
}

impl Absence {
    pub(super) fn encode(&self) -> Result<Vec<u8>, CodecError> {
        codec::encode_versioned(FORMAT, self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_versioned(FORMAT, bytes).ok()
    }
}

/// Returns the absent members by their evicted incarnations, one for each store.
pub(super) fn absent_members(
    evictions: Vec<(Eviction, Option<Absence>)>,
) -> BTreeMap<ReplicaId, Absence> {
    let mut stores = BTreeMap::<Uuid, Vec<(ReplicaId, Option<Absence>)>>::new();
    for (eviction, absence) in evictions {
        let records = stores.entry(eviction.store).or_default();
        records.push((eviction.incarnation, absence));
    }
    // The youngest incarnation decides. Another hub's timer may have evicted it concurrently, so
    // forgetting wins over an absence, and the end of a hold over a hold.
    let deciding = stores.into_values().filter_map(|records| {
        records.into_iter().max_by_key(|(incarnation, absence)| {
            let has_ended = absence.as_ref().is_some_and(|absence| !absence.is_held);
            (*incarnation, absence.is_none(), has_ended)
        })
    });
    deciding
        .filter_map(|(incarnation, absence)| Some((incarnation, absence?)))
        .collect()
}
