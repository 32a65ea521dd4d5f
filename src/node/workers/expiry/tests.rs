use grapevine_cluster::{Absence, Member, MemberList};
use grapevine_crdt::raw::{Entity, GenerationId, PnCounterView, Seq, SharedLifetimes, Timestamp};
use grapevine_model::{Collection, EntityId, FeatureSet, kv, set};
use grapevine_secret::Keyring;
use grapevine_store::{StoreOptions, WriteMode, family_size};
use grapevine_util::clock::SystemClock;

use super::*;
use crate::workers::worker::tests::Alive;

/// The size of each value, with its content type.
const VALUE_BYTES: u64 = 6;
/// More than one step reads.
const OLD_KEYS: u64 = 600;

struct Fixture {
    expiry: Expiry,
    stable: watch::Sender<BTreeMap<PartitionId, VersionVector>>,
    _directory: tempfile::TempDir,
}

/// How a member was evicted.
#[derive(Clone, Copy, Debug)]
enum Departure {
    Absent { is_held: bool },
    Forgotten,
    Ephemeral,
}

fn id(key: u64) -> EntityId {
    EntityId::new(Collection::Kv, key.to_string()).expect("a valid key")
}

impl Fixture {
    /// Stores [`OLD_KEYS`] values that have expired on every clock, the oldest first, and three
    /// that have not.
    async fn new(max_retained_bytes: u64) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(
            StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE),
            Arc::new(SystemClock),
        );
        let store = store.expect("a new store opens");
        let now_ms = SystemClock.unix_ms();
        let deadlines = (1..=OLD_KEYS)
            .map(Some)
            .chain([Some(now_ms - 1), Some(now_ms * 2), None]);
        let commit = store.write_batch(WriteMode::Queued, |batch| {
            for (key, expires_ms) in (0..).zip(deadlines) {
                let value = kv::encode("a/b", b"hi", expires_ms).expect("a valid value");
                let put = batch.write(&id(key), |edit| {
                    Ok::<_, Infallible>((kv::put(edit.entity, value, edit.dot, edit.time), ()))
                });
                put.expect("the value is written");
            }
        });
        commit.await.expect("the values are written");
        let cluster = Arc::new(Alive::default());
        let stable = watch::Sender::default();
        cluster.set(vec![store.replica().expect("the store has written")]);
        let expiry = Expiry {
            registry: Registry::new(store.clone(), Keyring::without_secret()),
            store,
            cluster,
            clock: Arc::new(SystemClock),
            stable: stable.subscribe(),
            max_clock_skew_ms: 600_000,
            max_retained_bytes,
            remember_deletions_ms: u64::MAX,
            metrics: Arc::default(),
            state: Mutex::default(),
        };
        Self {
            expiry,
            stable,
            _directory: directory,
        }
    }

    /// Evicts the incarnation of the store, as if it belonged to another node.
    async fn evict_writer(&self, departure: Departure) {
        let member = Member {
            name: "ship".to_owned(),
            http: String::new(),
            peer: String::new(),
            is_leaf: false,
            ephemeral: matches!(departure, Departure::Ephemeral),
            zone: String::new(),
            weight: 1,
            store_id: [1_u8; 16].to_vec().try_into().expect("16 bytes"),
            version: String::new(),
            features: FeatureSet::ALL,
            secret_fingerprints: Vec::new(),
        };
        let list = MemberList::new(self.expiry.store.clone());
        let replica = list.enter(&member).await.expect("the entry is written");
        let evicted = match departure {
            Departure::Absent { is_held } => {
                let absence = Absence {
                    member,
                    last_contact_ms: 0,
                    is_held,
                };
                list.set_absence(replica, &absence).await
            }
            Departure::Forgotten | Departure::Ephemeral => list.evict(replica).await,
        };
        evicted.expect("the eviction is written");
    }

    /// Writes to a key, and returns its entity.
    async fn write(&self, key: u64, cells: fn(&Edit<'_>) -> Vec<FieldCell>) -> Entity {
        let write = move |edit: Edit<'_>| Ok::<_, Infallible>((cells(&edit), ()));
        self.expiry
            .store
            .write(WriteMode::Queued, id(key), write)
            .await
            .expect("the store is open");
        let entity = self.expiry.store.snapshot().entity(&id(key));
        entity.expect("the store can be read").unwrap_or_default()
    }

    /// Lets all members acknowledge all writes so far.
    fn acknowledge(&self) {
        let snapshot = self.expiry.store.snapshot();
        let vectors = PartitionId::all().map(|partition| {
            (
                partition,
                snapshot.state().partition(partition).vector.clone(),
            )
        });
        self.stable.send_replace(vectors.collect());
    }

    /// Runs the round that writes the sentinels, and the round that cleans up.
    async fn clean_up(&self) {
        for _ in 0..2 {
            self.acknowledge();
            self.expiry.round().await.expect("the round succeeds");
        }
    }

    /// Runs a round. Checks that exactly the `oldest` values are removed, `early` of them early.
    async fn assert_round_leaves_out(&self, oldest: u64, early: u64) {
        self.expiry.round().await.expect("the round succeeds");
        let snapshot = self.expiry.store.snapshot();
        for key in 0..OLD_KEYS + 3 {
            let entity = snapshot.entity(&id(key)).expect("the store can be read");
            assert_eq!(
                entity.is_some_and(|entity| entity.is_visible()),
                key >= oldest,
                "{key}"
            );
        }
        assert_eq!(
            self.expiry.metrics.early_removals.load(Ordering::Relaxed),
            early
        );
    }
}

#[tokio::test]
async fn expired_values_stay_until_all_members_acknowledge_a_later_write() {
    let fixture = Fixture::new(u64::MAX).await;
    let root = || fixture.expiry.store.snapshot().state().root();
    for (removed, retained) in [(0, OLD_KEYS * VALUE_BYTES), (OLD_KEYS, 0)] {
        fixture.acknowledge();
        fixture.assert_round_leaves_out(removed, 0).await;
        let before = root();
        fixture.assert_round_leaves_out(removed, 0).await;
        assert_eq!(root(), before, "a second round writes nothing");
        assert_eq!(
            fixture
                .expiry
                .metrics
                .retained_bytes
                .load(Ordering::Relaxed),
            retained
        );
    }
    fixture.expiry.store.close().await;
}

#[tokio::test]
async fn above_the_limit_the_oldest_values_are_removed_and_counted() {
    let fixture = Fixture::new(50 * VALUE_BYTES).await;
    for _ in 0..2 {
        fixture
            .assert_round_leaves_out(OLD_KEYS - 50, OLD_KEYS - 50)
            .await;
    }
    fixture.expiry.store.close().await;
}

#[tokio::test]
async fn keys_that_an_evicted_member_knew_stay_while_deletions_are_remembered() {
    let number = 1_000;
    let later = 1_001;
    let mut fixture = Fixture::new(u64::MAX).await;
    let add = |edit: &Edit<'_>| {
        OrMapView::new(edit.entity)
            .write(edit.dot, edit.time, 0)
            .add("", 100)
            .finish()
    };
    let mut on_ship = fixture.write(number, add).await;
    let time = fixture.expiry.store.clock();
    let dot = Dot::new(
        fixture.expiry.store.replica().expect("it has written"),
        Seq::new(9_999),
    );
    on_ship.merge_under(
        None,
        OrMapView::new(&on_ship)
            .write(dot, time, 0)
            .add("", 7)
            .finish(),
    );
    // Nothing stays for it longer than deletions are remembered.
    fixture.evict_writer(Departure::Ephemeral).await;
    // The deletion is long past on every clock.
    let delete = |edit: &Edit<'_>| {
        OrMapView::new(edit.entity)
            .write(edit.dot, Timestamp::from_unix_ms(1), 0)
            .clear()
            .finish()
    };
    fixture.write(number, delete).await;
    let put = |edit: &Edit<'_>| {
        let value = kv::encode("a/b", b"hi", Some(1)).expect("a valid value");
        kv::put(edit.entity, value, edit.dot, edit.time)
    };
    fixture.write(later, put).await;
    for _ in 0..2 {
        fixture.assert_round_leaves_out(0, 0).await;
        fixture.acknowledge();
    }
    assert!(!fixture.write(later, |_| Vec::new()).await.is_visible());
    on_ship.merge(&fixture.write(number, |_| Vec::new()).await);
    assert_eq!(
        OrMapView::new(&on_ship).get("", 0).map(|value| value.sum),
        Some(7)
    );

    fixture.expiry.remember_deletions_ms = 1_000;
    fixture.assert_round_leaves_out(0, 0).await;
    fixture.acknowledge();
    fixture.assert_round_leaves_out(OLD_KEYS, 0).await;
    assert!(!fixture.write(number, |_| Vec::new()).await.is_visible());
    fixture.expiry.store.close().await;
}

#[tokio::test]
async fn a_member_keeps_all_that_it_knew_during_its_hold_and_its_baselines_while_it_can_return() {
    let number = 1_000;
    let mut fixture = Fixture::new(u64::MAX).await;
    fixture.expiry.remember_deletions_ms = 1_000;
    let count_and_delete: [fn(&Edit<'_>) -> Vec<FieldCell>; 2] = [
        |edit| {
            let map = OrMapView::new(edit.entity);
            map.write(edit.dot, edit.time, 0).add("", 100).finish()
        },
        |edit| {
            let long_ago = Timestamp::from_unix_ms(1);
            let map = OrMapView::new(edit.entity);
            map.write(edit.dot, long_ago, 0).clear().finish()
        },
    ];
    for cells in count_and_delete {
        fixture.write(number, cells).await;
    }
    for (departure, removed) in [
        (Departure::Absent { is_held: true }, 0),
        (Departure::Absent { is_held: false }, OLD_KEYS),
        (Departure::Forgotten, OLD_KEYS),
    ] {
        fixture.evict_writer(departure).await;
        fixture.expiry.round().await.expect("the round succeeds");
        fixture.acknowledge();
        fixture.assert_round_leaves_out(removed, 0).await;
        let entity = fixture.write(number, |_| Vec::new()).await;
        assert!(entity.is_visible(), "{departure:?}");
    }
    fixture.expiry.store.close().await;
}

#[tokio::test]
async fn only_a_sweep_reads_old_baselines_and_it_writes_nothing_for_them() {
    let number = 1_000;
    let mut fixture = Fixture::new(u64::MAX).await;
    fixture.expiry.remember_deletions_ms = SWEEP_PERIOD_MS;
    let count = |edit: &Edit<'_>| {
        let map = OrMapView::new(edit.entity);
        map.write(edit.dot, edit.time, 0).add("", 100).finish()
    };
    let delete = |edit: &Edit<'_>| {
        let long_ago = Timestamp::from_unix_ms(1);
        let map = OrMapView::new(edit.entity);
        map.write(edit.dot, long_ago, 0).clear().finish()
    };
    fixture.write(number, count).await;
    fixture.write(number, delete).await;
    fixture.evict_writer(Departure::Forgotten).await;
    fixture.clean_up().await;
    let root = || fixture.expiry.store.snapshot().state().root();
    let before = root();
    fixture.expiry.state.lock().await.swept_ms = None;
    fixture.expiry.state.lock().await.last_round = None;
    fixture.clean_up().await;
    assert_eq!(root(), before);

    // This old row has something to clean up: a deadline without data.
    let expire = |edit: &Edit<'_>| {
        let long_ago = Timestamp::from_unix_ms(1);
        let map = OrMapView::new(edit.entity);
        let mut write = map.write(edit.dot, long_ago, 0);
        write.expire(Some(u64::MAX).into()).finish()
    };
    let other = number + 1;
    let set = |edit: &Edit<'_>| {
        let map = OrMapView::new(edit.entity);
        map.write(edit.dot, edit.time, 0).set("a", vec![1]).finish()
    };
    fixture.write(other, set).await;
    fixture.write(other, expire).await;
    fixture.write(other, delete).await;
    for is_left in [true, false] {
        fixture.clean_up().await;
        let entity = fixture.write(other, |_| Vec::new()).await;
        assert_eq!(entity.is_visible(), is_left);
        let mut state = fixture.expiry.state.lock().await;
        state.swept_ms = Some(0);
        state.last_round = None;
    }
    fixture.expiry.store.close().await;
}

#[tokio::test]
async fn an_expired_set_is_removed_in_several_commits_and_then_its_deadline() {
    let mut fixture = Fixture::new(u64::MAX).await;
    fixture.expiry.max_clock_skew_ms = 0;
    let store = &fixture.expiry.store;
    let key = SetKey::new("k").expect("a valid key");
    let id = key.id();
    let members = MEMBERS_PER_COMMIT as u64 + 5;
    let commit = store.write_batch(WriteMode::Queued, move |batch| {
        let mut generation = None;
        let mut in_use = BTreeSet::new();
        for member in (0..members).map(u64::to_be_bytes) {
            let added = batch.write(&key.member_id(&member), |edit| {
                let mut cells = set::add(&key, &member, edit.entity, edit.dot, edit.time);
                set::join(
                    &mut cells,
                    *generation.get_or_insert(GenerationId::new(edit.dot, edit.time)),
                );
                in_use.extend(generation);
                Ok::<_, Infallible>((cells, ()))
            });
            added.expect("the member is written");
        }
        batch.write(&key.id(), |edit| {
            let lifetimes = SharedLifetimes::default();
            let stamp = (edit.dot, edit.time);
            Ok::<_, Infallible>((lifetimes.expire(&in_use, Some(1).into(), 0, stamp), ()))
        })
    });
    commit
        .await
        .expect("the store is open")
        .expect("it expires");
    let stored = || {
        let snapshot = store.snapshot();
        let size = family_size(&*snapshot, id.partition(), Collection::Sets, "k");
        let lifetimes = snapshot.entity(&id).expect("the store can be read");
        let size = size.expect("the store can be read").count(|_| true);
        (size, lifetimes.is_some_and(|entity| entity.is_visible()))
    };
    for _ in 0..2 {
        fixture.expiry.round().await.expect("the round succeeds");
        assert_eq!(stored(), (members, true));
    }
    for expected in [(0, true), (0, false)] {
        fixture.acknowledge();
        // The first round removes, and the second one writes the next sentinel.
        for _ in 0..2 {
            fixture.expiry.round().await.expect("the round succeeds");
        }
        assert_eq!(stored(), expected);
    }
    store.close().await;
}

#[tokio::test]
async fn a_deleted_counter_keeps_its_external_counts_until_its_deadline_is_forgotten() {
    let mut fixture = Fixture::new(u64::MAX).await;
    let id = |key| EntityId::new(Collection::Counters, key).expect("a valid key");
    for (key, expires_ms) in [("sold", None), ("day", Some(2))] {
        for step in 0..3 {
            let written =
                crate::workers::worker::write(&fixture.expiry.store, id(key), move |edit| {
                    let counter = PnCounterView::new(edit.entity, 0);
                    let time = Timestamp::from_unix_ms(1);
                    let cells = match step {
                        0 => counter.add(1, expires_ms, edit.dot, time),
                        1 => counter.raise_tally("kiosk", 5, edit.dot, time),
                        _ => Ok(counter.delete(edit.dot, time)),
                    };
                    cells.expect("the counts are small")
                });
            written.await.expect("the store is open");
        }
    }
    // These are the cells of the external count and of the deadline.
    for (remember_ms, cells) in [(u64::MAX, [2, 2]), (0, [2, 0])] {
        fixture.expiry.remember_deletions_ms = remember_ms;
        fixture.clean_up().await;
        let stored = ["sold", "day"].map(|key| {
            let entity = fixture.expiry.store.snapshot().entity(&id(key));
            let entity = entity.expect("the store can be read").unwrap_or_default();
            entity.digested().count()
        });
        assert_eq!(stored, cells);
    }
    fixture.expiry.store.close().await;
}
