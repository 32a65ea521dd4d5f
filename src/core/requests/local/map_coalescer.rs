//! Lets the waiting changes of a large map share one event.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_model::{Collection, EntityId};
use grapevine_store::{Commit, Snapshot};

/// The maps in the commits that wait for the task.
///
/// An event has a whole map, so it can cost a thousand times more than the write of one field. If
/// the task made one for each write, a single large map would delay all listeners without limit.
pub(super) struct MapCoalescer<'a> {
    /// The number of the last commit that changes each map.
    last_commits: BTreeMap<&'a EntityId, u64>,
    pub(super) skipped: BTreeSet<&'a EntityId>,
}

impl<'a> MapCoalescer<'a> {
    pub(super) fn new(commits: &'a [Commit]) -> Self {
        let mut last_commits = BTreeMap::new();
        for Commit { ids, snapshot, .. } in commits {
            let maps = ids.iter().filter(|id| id.collection() == Collection::Maps);
            last_commits.extend(maps.map(|id| (id, snapshot.commit_number())));
        }
        Self {
            last_commits,
            skipped: BTreeSet::new(),
        }
    }

    /// Returns true for a large map that changes again after `snapshot`.
    pub(super) fn skip(&mut self, id: &'a EntityId, snapshot: &Snapshot) -> bool {
        let is_outdated = self.last_commits.get(id) > Some(&snapshot.commit_number())
            && matches!(snapshot.entity(id), Ok(Some(map)) if map.is_large());
        self.skipped.extend(is_outdated.then_some(id));
        is_outdated
    }
}

#[cfg(test)]
mod tests {
    use grapevine_store::WriteMode;
    use std::{convert::Infallible, error::Error, sync::Arc};

    use grapevine_crdt::raw::LARGE_ENTITY_FIELDS;
    use grapevine_model::{
        StoreHooks,
        map::{FieldChanges, FieldValue, MapEdit},
    };
    use grapevine_store::{Edit, Store, StoreOptions};
    use grapevine_util::clock::SystemClock;

    use super::*;

    #[tokio::test]
    async fn only_a_large_map_that_changes_again_is_skipped() -> Result<(), Box<dyn Error>> {
        let directory = tempfile::tempdir()?;
        let options = StoreOptions::new(directory.path(), StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock))?;
        let id = EntityId::new(Collection::Maps, "a")?;
        let mut commits = Vec::new();
        for count in [1, LARGE_ENTITY_FIELDS, 1] {
            let fields: FieldChanges = (0..count)
                .map(|name| (name.to_string(), Some(FieldValue::Bytes(Vec::new()))))
                .collect();
            let change = move |edit: Edit<'_>| {
                let map = MapEdit::new(edit.entity, edit.dot, edit.time, 0);
                Ok::<_, Infallible>((map.change(&fields), ()))
            };
            let previous = store.snapshot();
            store
                .write(WriteMode::Queued, id.clone(), change)
                .await
                .expect("the store writes");
            commits.push(Commit {
                ids: [id.clone()].into(),
                previous,
                snapshot: store.snapshot(),
            });
        }
        let mut coalescer = MapCoalescer::new(&commits);
        let skipped: Vec<_> = commits
            .iter()
            .map(|commit| coalescer.skip(&id, &commit.snapshot))
            .collect();
        assert_eq!(skipped, [false, true, false]);
        Ok(())
    }
}
