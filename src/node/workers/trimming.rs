//! Trims the conflicts of contacts and maps regularly. [`trim`](grapevine_model::trim) explains
//! which ones are deleted, and why two nodes cannot undo each other's work.
//!
//! One live replica is chosen for each entity, so that not every node writes the same. If the
//! nodes disagree about which members are alive, an entity may be trimmed by more than one node, or
//! by none until the next round. For the entities of a feature, only nodes with the feature are
//! chosen.
//!
//! A node without writes of users reads the conflicts again only when one becomes too old.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc, time::Duration};

use grapevine_cluster::MemberView;
use grapevine_crdt::raw::{Dot, Entity, Seq, Timestamp};
use grapevine_model::{Collection, EntityId, MAX_CONFLICT_AGE_MS};
use grapevine_service::{CollectionType, Features};
use grapevine_store::{Listing, Store, StoreError};
use grapevine_util::clock::WallClock;
use tokio::sync::Mutex;

use super::worker::{WorkShare, Worker, blocking, write};

/// The pause before each search for conflicts to trim.
const TRIM_PERIOD: Duration = Duration::from_secs(60 * 60);
/// How many entities are checked in one step, from one snapshot.
const ENTITIES_PER_STEP: usize = 1_000;
/// The pause between two steps.
const STEP_PERIOD: Duration = Duration::from_millis(100);

/// The loop that trims conflicts.
pub(crate) struct TrimWorker {
    pub(crate) store: Store,
    pub(crate) cluster: Arc<dyn MemberView>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) features: Features,
    pub(crate) last_scans: Mutex<BTreeMap<Collection, Scan>>,
}

/// A complete check of one collection.
pub(crate) struct Scan {
    /// The last commit before it that changed data of users.
    commit: u64,
    share: WorkShare,
    /// The time at which the next conflict becomes too old.
    due_ms: u64,
}

/// The result of one step.
#[derive(Debug, Default)]
struct TrimCandidates {
    to_trim: Vec<EntityId>,
    /// The time at which the next conflict becomes too old.
    due_ms: Option<u64>,
    /// The key of the last entity that was checked, if there may be more.
    next: Option<String>,
}

impl Worker for TrimWorker {
    fn period(&self) -> Duration {
        TRIM_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot trim conflicts"
    }

    /// Checks every entity that may have conflicts, and trims those for which this node is chosen.
    async fn round(&self) -> Result<(), StoreError> {
        let mut last_scans = self.last_scans.lock().await;
        let collections = Collection::ALL.into_iter();
        for collection in collections.filter(|collection| collection.rules().keeps_conflicts) {
            let share = match collection.feature() {
                Some(feature) => {
                    WorkShare::with_feature(&self.store, &*self.cluster, feature).await
                }
                None => WorkShare::new(&self.store, &*self.cluster).await,
            };
            let Some((share, rules)) = share.zip(self.features.collection_type(collection)) else {
                continue;
            };
            let commit = self.store.snapshot().changed();
            let now_ms = self.clock.unix_ms();
            let is_current = |scan: &Scan| {
                scan.commit == commit && scan.share.is_same(&share) && now_ms < scan.due_ms
            };
            if !last_scans.get(&collection).is_some_and(is_current) {
                let due_ms = self.scan(collection, rules, &share).await?;
                last_scans.insert(
                    collection,
                    Scan {
                        commit,
                        share,
                        due_ms,
                    },
                );
            }
        }
        Ok(())
    }
}

/// Returns the next time from `now` on at which a conflict of `entity` becomes too old.
fn next_due_ms(rules: &dyn CollectionType, entity: &Entity, now: Timestamp) -> Option<u64> {
    let times = rules.conflict_times(entity, now.unix_ms()).into_iter();
    times
        .map(|time| time.unix_ms() + MAX_CONFLICT_AGE_MS)
        .filter(|due_ms| *due_ms >= now.unix_ms())
        .min()
}

impl TrimWorker {
    /// Trims a collection. Returns the time at which its next conflict becomes too old.
    async fn scan(
        &self,
        collection: Collection,
        rules: &'static dyn CollectionType,
        share: &WorkShare,
    ) -> Result<u64, StoreError> {
        let mut after = None;
        let mut due_ms = u64::MAX;
        loop {
            let found = self.step(collection, rules, after, share.clone()).await?;
            let now = Timestamp::from_unix_ms(self.clock.unix_ms());
            for id in found.to_trim {
                tracing::debug!(%id, "trimming conflicts");
                let trimmed = write(&self.store, id, move |edit| {
                    rules.trim(edit.entity, edit.dot, edit.time, now)
                });
                trimmed.await?;
            }
            due_ms = due_ms.min(found.due_ms.unwrap_or(u64::MAX));
            after = found.next;
            if after.is_none() {
                return Ok(due_ms);
            }
            tokio::time::sleep(STEP_PERIOD).await;
        }
    }

    async fn step(
        &self,
        collection: Collection,
        rules: &'static dyn CollectionType,
        after: Option<String>,
        share: WorkShare,
    ) -> Result<TrimCandidates, StoreError> {
        let snapshot = self.store.snapshot();
        let now = Timestamp::from_unix_ms(self.clock.unix_ms());
        blocking(move || {
            let mut found = TrimCandidates::default();
            let mut left = ENTITIES_PER_STEP;
            let listing = Listing::new(collection, "", after.as_deref());
            snapshot.list_conflicting(&listing, &mut |id, entity| {
                let key = id.key().to_owned();
                let any_dot = Dot::new(share.ours, Seq::new(u64::MAX));
                if !rules.trim(&entity, any_dot, now, now).is_empty() && share.includes(&id) {
                    found.to_trim.push(id);
                }
                found.due_ms = next_due_ms(rules, &entity, now)
                    .into_iter()
                    .chain(found.due_ms)
                    .min();
                left -= 1;
                if left == 0 {
                    found.next = Some(key);
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?;
            Ok(found)
        })
        .await
    }
}

#[cfg(all(test, feature = "contacts"))]
mod tests {
    use grapevine_crdt::raw::{CausalContext, FieldCell, LwwMapView, ReplicaId};
    use grapevine_model::{
        Claim, EntityCells, FeatureSet, MAX_CONFLICTS_PER_FIELD, Op, StoreHooks,
    };
    use grapevine_store::StoreOptions;
    use grapevine_store::WriteMode;
    use grapevine_util::clock::SystemClock;

    use super::*;
    use crate::workers::worker::{is_chosen, tests::Alive};

    fn replica(number: u8) -> ReplicaId {
        ReplicaId::from_bytes([number; 16])
    }

    fn edit(number: u8) -> Vec<FieldCell> {
        let dot = Dot::new(replica(number), Seq::new(1));
        let time = Timestamp::from_unix_ms(SystemClock.unix_ms() - u64::from(number));
        LwwMapView::new(&Entity::default()).set("note", &[number], dot, time)
    }

    async fn torn(store: &Store, key: &str) -> EntityId {
        let id = EntityId::new(Collection::Contacts, key).expect("a valid key");
        for number in 1..=40 {
            let cells = edit(number);
            let dot = cells[0].cell.dot;
            let op = Op {
                partition: id.partition(),
                entities: vec![EntityCells {
                    id: id.clone(),
                    fence: None,
                    cells,
                }],
                claim: Claim::Advance {
                    replica: dot.replica,
                    after: Seq::ZERO,
                    upto: dot.seq,
                    needs: CausalContext::default(),
                },
            };
            let announced = Timestamp::from_unix_ms(SystemClock.unix_ms());
            let outcome = store
                .enqueue(op, announced)
                .await
                .expect("the store is open");
            outcome
                .await
                .expect("the store answers")
                .expect("the write is accepted");
        }
        id
    }

    #[tokio::test]
    async fn only_the_chosen_member_trims_the_conflicts_and_an_idle_one_does_not_read_them() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("a new store opens");
        let id = torn(&store, "ada").await;
        let count = || {
            let entity = store.snapshot().entity(&id).expect("the store can be read");
            let entity = entity.expect("the contact exists");
            let notes = entity.fields().filter(|(key, _)| key.attribute().is_some());
            let conflicts = notes.flat_map(|(_, field)| field.conflicts());
            conflicts.filter(|cell| !cell.is_marker()).count()
        };
        // A write of this node's own gives this incarnation its replica id.
        let other = EntityId::new(Collection::Contacts, "own").expect("a valid key");
        let own = store.write(WriteMode::Queued, other, |edit| {
            let cells = LwwMapView::new(edit.entity).set("name", b"Own", edit.dot, edit.time);
            Ok::<_, std::convert::Infallible>((cells, ()))
        });
        own.await.expect("the contact is written");
        let ours = store.replica().expect("the store has written");
        let cluster = Arc::new(Alive::default());
        let mut trimming = TrimWorker {
            store: store.clone(),
            cluster: cluster.clone(),
            clock: Arc::new(SystemClock),
            features: Features::new(&[grapevine_contacts::FEATURE]),
            last_scans: Mutex::default(),
        };
        let chosen_before_us = (1..=255)
            .map(replica)
            .find(|other| !is_chosen(ours, &[ours, *other], "ada"))
            .expect("about half of the ids are chosen");
        cluster.set(vec![ours, chosen_before_us]);
        trimming.round().await.expect("the round succeeds");
        assert_eq!(count(), 39);
        cluster.set_with_features(vec![(ours, FeatureSet::NONE)]);
        trimming.round().await.expect("the round succeeds");
        assert_eq!(count(), 39, "a node without contacts does not trim them");
        // The other member is no longer chosen, so its share becomes ours.
        let slim = (chosen_before_us, FeatureSet::NONE);
        cluster.set_with_features(vec![(ours, FeatureSet::ALL), slim]);
        trimming.round().await.expect("the round succeeds");
        assert_eq!(count(), MAX_CONFLICTS_PER_FIELD);
        let root = store.snapshot().state().root();
        trimming.round().await.expect("the round succeeds");
        assert_eq!(
            store.snapshot().state().root(),
            root,
            "a second round writes nothing"
        );

        // A round that reads the conflicts replaces a mark by the real time.
        let real_ms = trimming.last_scans.get_mut()[&Collection::Contacts].due_ms;
        assert!(real_ms.abs_diff(SystemClock.unix_ms() + MAX_CONFLICT_AGE_MS) < 600_000);
        for (mark_ms, expected_ms) in [(real_ms - 1, real_ms - 1), (0, real_ms)] {
            let scan = trimming.last_scans.get_mut().get_mut(&Collection::Contacts);
            scan.expect("a scan").due_ms = mark_ms;
            trimming.round().await.expect("the round succeeds");
            assert_eq!(
                trimming.last_scans.get_mut()[&Collection::Contacts].due_ms,
                expected_ms
            );
        }
        store.close().await;
    }
}
