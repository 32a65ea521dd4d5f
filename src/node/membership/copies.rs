//! Finds the members that run from copies of one data directory, and says what to do about them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use grapevine_cluster::Member;
use grapevine_crdt::raw::ReplicaId;
use uuid::Uuid;

/// A node that begins a new incarnation has two entries for a moment. That gets no warning.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// The same for entries with one name and address. A hub begins a new incarnation in a rebalance.
/// It removes the old entry only when that no longer seems alive, which can take many seconds.
const WARN_AT_ONE_ADDRESS_AFTER: Duration = Duration::from_secs(60);

/// Maximum number of warnings, and of the members that one of them names.
const MAX_LISTED: usize = 5;

/// The store ids that several members have, each with the time when this node noticed it.
#[derive(Debug, Default)]
pub(crate) struct SharedStoreIds(BTreeMap<Uuid, Instant>);

impl SharedStoreIds {
    /// Notes the present members. Returns a warning for each store id that several of them have.
    pub(crate) fn update(
        &mut self,
        members: &BTreeMap<ReplicaId, Member>,
        is_sharded: bool,
        now: Instant,
    ) -> Vec<String> {
        let mut stores: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
        for (replica, member) in members {
            stores
                .entry(member.store_id)
                .or_default()
                .push((replica, member));
        }
        stores.retain(|_, copies| copies.len() > 1);
        self.0.retain(|store, _| stores.contains_key(store));
        let mut warnings = Vec::new();
        for (store, copies) in stores {
            let since = self.0.entry(store).or_insert(now);
            if now - *since >= grace_period(&copies) && warnings.len() < MAX_LISTED {
                warnings.push(warning(&copies, is_sharded));
            }
        }
        warnings
    }
}

fn grace_period(copies: &[(&ReplicaId, &Member)]) -> Duration {
    let (_, first) = copies[0];
    let is_one_hub = copies.iter().all(|(_, member)| {
        !member.is_leaf && member.name == first.name && member.peer == first.peer
    });
    if is_one_hub {
        WARN_AT_ONE_ADDRESS_AFTER
    } else {
        WARN_AFTER
    }
}

fn warning(copies: &[(&ReplicaId, &Member)], is_sharded: bool) -> String {
    let names: Vec<String> = (copies.iter().take(MAX_LISTED))
        .map(|(replica, member)| format!("{} ({replica})", member.name))
        .collect();
    let advice = if is_sharded {
        "Keep one. Save the data of the others with `grapevine backup`, and start them with another `--data`"
    } else if copies.iter().all(|(_, member)| member.is_leaf) {
        "Restart each copy that shows this warning, and it becomes a member of its own"
    } else {
        "Restart each copy without its file lease.redb, and it becomes a member of its own"
    };
    format!(
        "{} members have copies of one data directory: {}. {advice}. If one no longer exists, for \
         example because you restored a snapshot, run `grapevine cluster forget` with its id",
        copies.len(),
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use grapevine_model::FeatureSet;

    use super::*;

    fn hub(id: u8, address: &str) -> (ReplicaId, Member) {
        let member = Member {
            name: "office".to_owned(),
            http: String::new(),
            peer: address.to_owned(),
            is_leaf: false,
            ephemeral: false,
            zone: String::new(),
            weight: 100,
            store_id: Uuid::nil(),
            version: String::new(),
            features: FeatureSet::ALL,
            secret_fingerprints: Vec::new(),
        };
        (ReplicaId::from_bytes([id; 16]), member)
    }

    #[test]
    fn a_hub_has_time_to_remove_its_earlier_entry_but_a_copy_is_reported_soon() {
        for (address, expected) in [("office:7901", [0, 0, 1]), ("copy:7901", [0, 1, 1])] {
            let members = [hub(1, "office:7901"), hub(2, address)].into();
            let mut shared = SharedStoreIds::default();
            let start = Instant::now();
            let warnings = [0, 20, 60].map(|seconds| {
                shared
                    .update(&members, true, start + Duration::from_secs(seconds))
                    .len()
            });
            assert_eq!(warnings, expected, "{address}");
        }
    }
}
