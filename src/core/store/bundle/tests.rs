//! Tests with bundles between stores, and with bundles that must be refused.

use std::{convert::Infallible, io::Cursor, sync::Arc};

use grapevine_crdt::raw::{Dot, LwwMapView, Rank, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{
    Claim, Collection, Cut, EntityCells, EntityId, Frontier, Op, PartitionId, PartitionState,
    RejoinCause, Root,
};
use grapevine_util::clock::{SystemClock, WallClock as _};
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::{
    Admission, BundleError, BundleHeader, Export, ImportStats, Importer, Plan,
    format::{BundleWriter, PartitionHead, Section},
    verify,
};
use crate::{Store, StoreOptions, WriteMode, read_entity, tests::hooks::STORE_HOOKS};

fn open(directory: &tempfile::TempDir, name: &str) -> Store {
    let options = StoreOptions::new(directory.path().join(name), STORE_HOOKS);
    Store::open(options, Arc::new(SystemClock)).expect("the directory is not in use")
}

fn id(key: &str) -> EntityId {
    EntityId::new(Collection::Contacts, key).expect("a valid key")
}

async fn write(store: &Store, key: &str, value: &str) {
    let value = value.to_owned();
    let edit = move |edit: crate::Edit<'_>| {
        let cells = LwwMapView::new(edit.entity).set("x", value.as_bytes(), edit.dot, edit.time);
        Ok::<_, Infallible>((cells, ()))
    };
    store
        .write(WriteMode::Queued, id(key), edit)
        .await
        .expect("the write is durable");
}

async fn remove(store: &Store, key: &str) {
    let edit = |edit: crate::Edit<'_>| {
        Ok::<_, Infallible>((LwwMapView::new(edit.entity).remove(edit.dot), ()))
    };
    store
        .write(WriteMode::Queued, id(key), edit)
        .await
        .expect("the write is durable");
}

fn root(store: &Store) -> Root {
    store.snapshot().state().root()
}

fn header(cluster: &str) -> BundleHeader {
    BundleHeader {
        cluster: cluster.to_owned(),
        node: "ann".to_owned(),
        store: WRITER,
        unix_ms: 1,
        is_full: false,
        partitions: grapevine_model::PartitionSet::ALL,
        membership: Vec::new(),
    }
}

fn current_cut(store: &Store) -> Cut {
    store.snapshot().state().cut()
}

fn exported(store: &Store, since: &Cut) -> Vec<u8> {
    whole(Export::new(store.clone(), header("fleet"), since.clone()))
}

/// Returns all bytes of an export.
pub(super) fn whole(export: Result<Export, BundleError>) -> Vec<u8> {
    let pieces = export.expect("writing to memory cannot fail");
    let pieces = pieces.collect::<Result<Vec<_>, _>>();
    pieces.expect("the store can be read").concat()
}

/// The store id in the headers of the bundles.
const WRITER: Uuid = Uuid::from_u128(7);

async fn import(store: &Store, bytes: &[u8]) -> Result<ImportStats, BundleError> {
    import_as(store, bytes, Admission::Merge).await
}

async fn import_as(
    store: &Store,
    bytes: &[u8],
    admission: Admission,
) -> Result<ImportStats, BundleError> {
    let reader = Importer {
        store: store.clone(),
        cluster: "fleet".to_owned(),
        now_unix_ms: SystemClock.unix_ms(),
    };
    let bytes = bytes.to_vec();
    let imported =
        spawn_blocking(move || reader.import(Cursor::new(bytes), &mut |_| Ok(admission)));
    imported.await.expect("the task does not panic")
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_that_exchange_bundles_converge_and_repeated_imports_change_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ann = open(&directory, "ann");
    let bob = open(&directory, "bob");
    for number in 0..200 {
        write(&ann, &format!("a{number}"), "ann").await;
        write(&bob, &format!("b{number}"), "bob").await;
    }
    write(&ann, "both", "ann").await;
    write(&bob, "both", "bob").await;
    let first = exported(&ann, &current_cut(&bob));
    let imported = import(&bob, &first).await.expect("the bundle fits");
    assert!(imported.entities >= 201 && imported.changes > 0);
    import(&ann, &exported(&bob, &current_cut(&ann)))
        .await
        .expect("the bundle fits");
    assert_eq!(root(&ann), root(&bob));
    remove(&ann, "a0").await;
    let second = exported(&ann, &current_cut(&bob));
    assert_eq!(
        verify(&second[..])
            .expect("the bundle is complete")
            .entities,
        1
    );
    import(&bob, &second).await.expect("the bundle fits");
    let after = root(&bob);
    assert_eq!(root(&ann), after);
    for old in [&first, &second, &first] {
        let again = import(&bob, old).await.expect("the bundle fits");
        assert_eq!((again.changes, root(&bob)), (0, after));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_that_needs_missing_writes_is_refused_as_a_whole() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ann = open(&directory, "ann");
    let bob = open(&directory, "bob");
    // The partition that could be imported comes first in the file.
    assert!(id("three").partition() < id("one").partition());
    write(&ann, "one", "1").await;
    let first = exported(&ann, &current_cut(&bob));
    let between = current_cut(&ann);
    write(&ann, "one", "2").await;
    write(&ann, "three", "2").await;
    let second = exported(&ann, &between);
    let refused = import(&bob, &second).await;
    assert!(
        matches!(refused, Err(BundleError::Base { missing: 1 })),
        "{refused:?}"
    );
    // This write comes after every step that the import may have queued.
    let nothing = |_: crate::Edit<'_>| Ok::<_, Infallible>((Vec::new(), ()));
    bob.write(WriteMode::Queued, id("one"), nothing)
        .await
        .expect("the store is open");
    assert_eq!(root(&bob), Root::default());
    import(&bob, &first).await.expect("the bundle fits");
    import(&bob, &second).await.expect("the bundle fits");
    assert_eq!(root(&bob), root(&ann));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_truncated_or_foreign_bundle_is_refused_before_anything_is_applied() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ann = open(&directory, "ann");
    let bob = open(&directory, "bob");
    for number in 0..20 {
        write(&ann, &number.to_string(), "x").await;
    }
    let bytes = exported(&ann, &Cut::default());
    for offset in (0..bytes.len()).step_by(7).chain([bytes.len() - 1]) {
        let mut damaged = bytes.clone();
        damaged[offset] ^= 1;
        assert!(import(&bob, &damaged).await.is_err(), "byte {offset}");
        assert!(
            import(&bob, &bytes[..offset]).await.is_err(),
            "cut at {offset}"
        );
    }
    let foreign = Export::new(ann.clone(), header("other"), Cut::default());
    let foreign = whole(foreign);
    let refused = import(&bob, &foreign).await;
    assert!(
        matches!(refused, Err(BundleError::Foreign { .. })),
        "{refused:?}"
    );
    assert_eq!(root(&bob), Root::default());
    import(&bob, &bytes)
        .await
        .expect("the complete bundle is accepted");
    assert_eq!(root(&bob), root(&ann));
}

/// Makes a complete bundle of one partition, with any content.
fn crafted(head: PartitionHead, entities: Vec<EntityCells>) -> Vec<u8> {
    crafted_in_pages(head, vec![entities])
}

fn crafted_in_pages(head: PartitionHead, pages: Vec<Vec<EntityCells>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = BundleWriter::begin(&mut bytes, header("fleet")).expect("memory");
    let entities = pages.iter().map(|page| page.len() as u64).sum();
    let end = Section::End {
        partitions: 1,
        entities,
    };
    let pages = pages.into_iter().map(Section::Page);
    for section in [Section::Partition(head)]
        .into_iter()
        .chain(pages)
        .chain([end])
    {
        writer.section(&section).expect("memory");
    }
    writer.finish().expect("memory");
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_not_claimed_if_one_of_its_pages_was_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let bob = open(&directory, "bob");
    let time = Timestamp::from_unix_ms(5);
    let dot = |seq| Dot::new(ReplicaId::from_bytes([3; 16]), Seq::new(seq));
    let partition = id("a").partition();
    let neighbour = (0..10_000_u32)
        .map(|number| number.to_string())
        .find(|key| id(key).partition() == partition)
        .expect("some key falls into this partition");
    let page = |key: &str, seq| {
        vec![EntityCells {
            id: id(key),
            fence: None,
            cells: LwwMapView::new(&grapevine_crdt::raw::Entity::default()).set(
                "x",
                b"",
                dot(seq),
                time,
            ),
        }]
    };
    let head = PartitionHead {
        partition,
        base: VersionVector::default(),
        vector: [(dot(2).replica, Seq::new(2))].into_iter().collect(),
        frontier: Frontier::default(),
        clock: time,
    };
    // Two entities have a write with the same dot, so the second page is refused.
    let bytes = crafted_in_pages(head, vec![page("a", 1), page(&neighbour, 1), page("a", 2)]);
    assert!(import(&bob, &bytes).await.is_err());
    let nothing = |_: crate::Edit<'_>| Ok::<_, Infallible>((Vec::new(), ()));
    bob.write(WriteMode::Queued, id("a"), nothing)
        .await
        .expect("the store is open");
    let snapshot = bob.snapshot();
    assert!(snapshot.state().partition(partition).vector.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_bundle_with_impossible_contents_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let bob = open(&directory, "bob");
    let replica = ReplicaId::from_bytes([3; 16]);
    let dot = |seq| Dot::new(replica, Seq::new(seq));
    let time = Timestamp::from_unix_ms(5);
    let cells = |key: &str, seq| EntityCells {
        id: id(key),
        fence: None,
        cells: LwwMapView::new(&grapevine_crdt::raw::Entity::default()).set(
            "x",
            b"",
            dot(seq),
            time,
        ),
    };
    let vector = |seq| -> VersionVector { [(replica, Seq::new(seq))].into_iter().collect() };
    let head = PartitionHead {
        partition: id("a").partition(),
        base: VersionVector::default(),
        vector: vector(2),
        frontier: Frontier::default(),
        clock: time,
    };
    let late = Timestamp::from_unix_ms(SystemClock.unix_ms() + 3_600_000);
    let elsewhere = (0..10_000_u32)
        .map(|number| number.to_string())
        .find(|key| id(key).partition() != head.partition)
        .expect("some key falls into another partition");
    let covered = PartitionHead {
        base: vector(1),
        ..head.clone()
    };
    let bad = [
        crafted(head.clone(), vec![cells(&elsewhere, 1)]),
        crafted(
            head.clone(),
            vec![EntityCells {
                id: id("a"),
                fence: None,
                cells: Vec::new(),
            }],
        ),
        crafted(covered.clone(), vec![cells("a", 1)]),
        crafted(
            PartitionHead {
                clock: Timestamp::ZERO,
                ..head.clone()
            },
            vec![cells("a", 1)],
        ),
        crafted(
            PartitionHead {
                clock: late,
                ..head.clone()
            },
            vec![cells("a", 1)],
        ),
        crafted(
            PartitionHead {
                base: vector(3),
                ..head.clone()
            },
            vec![cells("a", 4)],
        ),
    ];
    for (index, bytes) in bad.iter().enumerate() {
        assert!(import(&bob, bytes).await.is_err(), "{index}");
    }
    assert_eq!(root(&bob), Root::default());
    let good = crafted(head.clone(), vec![cells("a", 1)]);
    import(&bob, &good).await.expect("the bundle is valid");
    // The writer has garbage-collected deletions that this store, which is not empty, has not seen.
    let forgetful = PartitionHead {
        vector: vector(9),
        frontier: Frontier {
            vector: vector(8),
            rank: Rank::at(time),
        },
        ..head
    };
    // Only all of the partition would be enough to rejoin it.
    let partial = PartitionHead {
        base: vector(2),
        ..forgetful.clone()
    };
    let refused = import(&bob, &crafted(partial, vec![cells("a", 9)])).await;
    assert!(
        matches!(refused, Err(BundleError::Frontier { .. })),
        "{refused:?}"
    );
    // An empty store has nothing that was garbage-collected elsewhere.
    let empty = open(&directory, "empty");
    let taken = import(&empty, &crafted(forgetful, vec![cells("a", 9)])).await;
    assert_eq!(taken.expect("an empty store accepts it").entities, 1);
}

#[test]
fn the_side_that_lacks_collected_deletions_rejoins() {
    let replica = ReplicaId::from_bytes([3; 16]);
    let vector = |seq| -> VersionVector { [(replica, Seq::new(seq))].into_iter().collect() };
    let ours = |seq: u64, frontier| PartitionState {
        vector: vector(seq),
        frontier: Arc::new(Frontier {
            vector: vector(frontier),
            rank: Rank::default(),
        }),
        ..PartitionState::default()
    };
    let theirs = |seq, frontier| PartitionHead {
        partition: id("a").partition(),
        base: VersionVector::default(),
        vector: vector(seq),
        frontier: Frontier {
            vector: vector(frontier),
            rank: Rank::default(),
        },
        clock: Timestamp::ZERO,
    };
    let plan =
        |ours: &PartitionState, theirs: &PartitionHead| theirs.plan(ours, Admission::Merge).ok();
    let rejoin = Some(Plan::Rejoin(RejoinCause::Frontier));
    assert_eq!(plan(&ours(5, 2), &theirs(5, 3)), Some(Plan::Repair));
    assert_eq!(plan(&ours(6, 2), &theirs(5, 3)), Some(Plan::Repair));
    assert_eq!(plan(&ours(3, 0), &theirs(5, 3)), Some(Plan::Repair));
    assert_eq!(plan(&ours(0, 0), &theirs(5, 3)), Some(Plan::Merge));
    assert_eq!(plan(&ours(2, 0), &theirs(5, 3)), rejoin);
    let delta = PartitionHead {
        base: vector(1),
        ..theirs(5, 3)
    };
    assert_eq!(plan(&ours(2, 0), &delta), None);
    assert_eq!(plan(&ours(3, 0), &delta), Some(Plan::Merge));
    assert_eq!(plan(&ours(9, 6), &theirs(5, 3)), Some(Plan::Skip));
    let mut edited = theirs(5, 3);
    edited
        .vector
        .advance(ReplicaId::from_bytes([4; 16]), Seq::new(1));
    assert_eq!(plan(&ours(9, 6), &edited), Some(Plan::Defer));
    edited.partition = PartitionId::member_list();
    assert_eq!(plan(&ours(9, 6), &edited), rejoin);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_evicted_store_rejoins_only_from_a_full_bundle_without_omissions() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ann = open(&directory, "ann");
    let bob = open(&directory, "bob");
    write(&ann, "a", "ann").await;
    let first = exported(&ann, &Cut::default());
    import(&bob, &first).await.expect("the bundle is accepted");
    write(&ann, "b", "ann").await;
    let before = root(&bob);
    let delta = exported(&ann, &current_cut(&bob));
    let refused = import_as(&bob, &delta, Admission::Rejoin).await;
    assert!(matches!(refused, Err(BundleError::ReaderEvicted)));
    // Bob would drop "a" as collected.
    let snapshot = ann.snapshot();
    let head = PartitionHead::new(
        snapshot.state(),
        id("a").partition(),
        &VersionVector::default(),
    );
    let end = Section::End {
        partitions: 1,
        entities: 0,
    };
    let mut omitting = Vec::new();
    let full = BundleHeader {
        is_full: true,
        ..header("fleet")
    };
    let mut writer = BundleWriter::begin(&mut omitting, full).expect("memory");
    for section in [
        Section::Partition(head.expect("a write")),
        Section::Omitted(id("a")),
        end,
    ] {
        writer.section(&section).expect("memory");
    }
    writer.finish().expect("memory");
    let refused = import_as(&bob, &omitting, Admission::Rejoin).await;
    assert!(matches!(refused, Err(BundleError::Omission { .. })));
    assert_eq!(root(&bob), before);
    let full = exported(&ann, &Cut::default());
    let rejoined = import_as(&bob, &full, Admission::Rejoin).await;
    rejoined.expect("the bundle is accepted");
    assert_eq!(root(&bob), root(&ann));
}

/// Applies a claim without cells to the partition of `key`.
async fn apply_claim(store: &Store, key: &str, claim: Claim) {
    let op = Op::from_claim(id(key).partition(), claim);
    let queued = store.enqueue(op, Timestamp::ZERO).await;
    let outcome = queued.expect("the store is open").await;
    outcome.expect("an outcome").expect("the claim is valid");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trusted_full_bundle_repairs_an_entity_and_brings_no_garbage_back()
-> Result<(), BundleError> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ann = open(&directory, "ann");
    let bob = open(&directory, "bob");
    let vector = || current_cut(&ann).vector(id("a").partition()).clone();
    write(&ann, "a", "ann").await;
    let absorb = Claim::Absorb {
        vector: vector(),
        frontier: Frontier::default(),
    };
    apply_claim(&bob, "a", absorb).await;
    let before_removal = exported(&ann, &Cut::default());
    import_as(&bob, &before_removal, Admission::DataOnly).await?;
    assert_ne!(root(&bob), root(&ann));
    import(&bob, &before_removal).await?;
    assert_eq!(root(&bob), root(&ann));

    remove(&ann, "a").await;
    let after_removal = exported(&ann, &Cut::default());
    import(&bob, &after_removal).await?;
    let collect = Claim::Collect {
        stable: vector(),
        ids: vec![id("a")],
    };
    apply_claim(&bob, "a", collect).await;
    for bundle in [before_removal, after_removal] {
        assert_eq!(import(&bob, &bundle).await?.changes, 0);
        assert_eq!(read_entity(&*bob.snapshot(), &id("a"))?, None);
    }
    Ok(())
}
