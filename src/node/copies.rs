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

/// Maximum number of warnings, and of the members that one of them names.
const MAX_LISTED: usize = 5;

/// The store ids that several members have, each with the time when this node noticed it.
#[derive(Debug, Default)]
pub(super) struct SharedStoreIds(BTreeMap<Uuid, Instant>);

impl SharedStoreIds {
    /// Notes the present members. Returns a warning for each store id that several of them have.
    pub(super) fn update(
        &mut self,
        members: &BTreeMap<ReplicaId, Member>,
        is_sharded: bool,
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
            let since = self.0.entry(store).or_insert_with(Instant::now);
            if since.elapsed() >= WARN_AFTER && warnings.len() < MAX_LISTED {
                warnings.push(warning(&copies, is_sharded));
            }
        }
        warnings
    }
}

fn warning(copies: &[(&ReplicaId, &Member)], is_sharded: bool) -> String {
    let names: Vec<String> = (copies.iter().take(MAX_LISTED))
        .map(|(replica, member)| format!("{} ({replica})", member.name))
        .collect();
    let advice = if is_sharded {
        "Keep one, and give the others empty directories"
    } else if copies.iter().all(|(_, member)| member.metered) {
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
