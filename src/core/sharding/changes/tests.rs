//! Tests of the pages that one replica reads.

use std::convert::Infallible;

use grapevine_crdt::raw::{FieldKey, Value, VersionVector};
use grapevine_model::{Claim, Collection, Op, register_cell};
use grapevine_store::{Edit, Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;
use tempfile::TempDir;

use super::*;

const ONE: DeltaBudget = DeltaBudget {
    entities: 1,
    bytes: usize::MAX,
};

struct Replica {
    store: Store,
    _directory: TempDir,
}

/// Returns the id of a key-value. All are in one partition.
fn id(key: &str) -> EntityId {
    EntityId::new(Collection::Kv, format!("{{tag}}{key}")).expect("a valid key")
}

fn partition() -> PartitionId {
    id("").partition()
}

impl Replica {
    fn open() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        Self {
            store: Store::open(options, Arc::new(SystemClock)).expect("the store opens"),
            _directory: directory,
        }
    }

    async fn write(&self, key: &str, field: &str, value: Value) {
        let field = FieldKey::Register(field.into());
        let put = |edit: Edit<'_>| {
            Ok::<_, Infallible>((vec![register_cell(field, value, edit.dot, edit.time)], ()))
        };
        self.store
            .write(WriteMode::Queued, id(key), put)
            .await
            .expect("the store writes");
    }

    async fn set(&self, key: &str, field: &str) {
        self.write(key, field, Value::Bytes(vec![1])).await;
    }

    fn state(&self) -> State {
        self.store.snapshot().state().clone()
    }

    fn vector(&self) -> VersionVector {
        self.state().partition(partition()).vector.clone()
    }

    /// Collects the garbage of one entity, as if every member had all writes.
    async fn collect(&self, key: &str) {
        let stable = self.vector();
        let ids = vec![id(key)];
        let op = Op {
            partition: partition(),
            entities: Vec::new(),
            claim: Claim::Collect { stable, ids },
        };
        let queued = self.store.enqueue(op, self.store.clock()).await;
        let outcome = queued.expect("the store is open").await;
        outcome
            .expect("the writer runs")
            .expect("the operation is valid");
    }

    fn read(
        &self,
        (base, known): (Option<&Cut>, &State),
        start: PageStart,
        (horizon, store): (&Horizon, u128),
    ) -> Result<ChangesResponse, ServiceError> {
        let selection = &KeyRanges::with_prefix(None, "");
        let range = ChangeRange {
            base,
            known,
            selection,
            filters: &[],
        };
        let call = range.call(partition().into(), start, ONE);
        call.read(&self.store.snapshot(), horizon, Uuid::from_u128(store))
    }

    /// Returns the keys on all pages from `start` on. The replica has the store id `store`.
    fn keys_from(&self, base: &Cut, mut start: PageStart, store: u128) -> Vec<EntityId> {
        let mut ids = Vec::new();
        loop {
            let page = self.read(
                (Some(base), &self.state()),
                start,
                (&Horizon::default(), store),
            );
            let page = page.expect("the base is valid");
            ids.extend(page.entities.into_iter().map(|(id, _)| id));
            match page.next {
                Some(next) => start = next,
                None => return ids,
            }
        }
    }
}

/// Invariant 24.
#[tokio::test]
async fn a_replica_that_lacks_known_writes_reads_no_page() {
    let primary = Replica::open();
    let backup = Replica::open();
    primary.set("a", "value").await;
    let read = |replica: &Replica| {
        let start = PageStart::at(partition());
        replica.read((None, &primary.state()), start, (&Horizon::default(), 1))
    };
    assert!(read(&primary).is_ok_and(|page| page.entities.len() == 1));
    assert!(matches!(read(&backup), Err(ServiceError::Behind { .. })));
}

/// Invariant 25.
#[tokio::test]
async fn a_replica_refuses_a_base_before_a_collected_deletion_except_in_a_first_reading() {
    let replica = Replica::open();
    replica.set("a", "value").await;
    let before = replica.state().cut();
    replica.write("a", "value", Value::Tombstone).await;
    let horizon = Horizon {
        cut: replica.state().cut(),
        ..Horizon::default()
    };
    let read = |base| {
        replica.read(
            (base, &replica.state()),
            PageStart::at(partition()),
            (&horizon, 1),
        )
    };
    assert!(read(Some(&before)).is_ok());
    replica.collect("a").await;
    let empty = Cut::default();
    for base in [&before, &empty] {
        assert!(matches!(read(Some(base)), Err(ServiceError::Gone(_))));
    }
    assert!(read(Some(&horizon.cut)).is_ok() && read(None).is_ok());
}

/// Invariant 26.
#[tokio::test]
async fn an_entity_is_skipped_as_sent_only_by_the_same_replica_with_the_same_base() {
    let replica = Replica::open();
    let empty = replica.state().cut();
    replica.set("twice", "first").await;
    let later = replica.state().cut();
    replica.set("once", "value").await;
    replica.set("twice", "second").await;
    let after_first_page = |base| {
        let range = (Some(base), &replica.state());
        let page = replica.read(range, PageStart::at(partition()), (&Horizon::default(), 1));
        page.expect("the base is valid")
            .next
            .expect("there is more")
    };
    let start = after_first_page(&empty);
    assert_eq!(replica.keys_from(&empty, start, 1), [id("once")]);
    // The other replica cannot know that the first one had the earlier write too.
    assert_eq!(
        replica.keys_from(&empty, start, 2),
        [id("once"), id("twice")]
    );
    // The first page began after the earlier write, and the moment now resolves to a lower cut.
    assert_eq!(
        replica.keys_from(&empty, after_first_page(&later), 1),
        [id("twice")]
    );
}
