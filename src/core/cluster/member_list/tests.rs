//! Tests of the member list.

use std::{convert::Infallible, sync::Arc};

use grapevine_crdt::raw::{Dot, Seq};
use grapevine_model::{EntityId, FeatureSet};
use grapevine_store::{StoreOptions, WriteMode};
use grapevine_util::{clock::SystemClock, codec};
use tempfile::TempDir;

use super::{member::FORMAT, *};

fn opened(directory: &TempDir) -> Store {
    let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
    Store::open(options, Arc::new(SystemClock)).expect("no other process uses the directory")
}

fn member(name: &str, store: &Store) -> Member {
    Member {
        name: name.to_owned(),
        http: "127.0.0.1:1".to_owned(),
        peer: "127.0.0.1:2".to_owned(),
        is_leaf: false,
        ephemeral: false,
        zone: String::new(),
        weight: 100,
        store_id: store.identity().store_id,
        version: String::new(),
        features: FeatureSet::ALL,
        secret_fingerprints: Vec::new(),
    }
}

#[tokio::test]
async fn entering_starts_an_incarnation_and_entering_again_changes_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = opened(&directory);
    let member_list = MemberList::new(store.clone());
    let ann = member("ann", &store);
    assert_eq!(store.replica(), None);
    let replica = member_list.enter(&ann).await.expect("the entry is written");
    assert_eq!(store.replica(), Some(replica));
    let root = store.snapshot().state().root();
    assert_eq!(
        member_list.enter(&ann).await.expect("the entry exists"),
        replica
    );
    assert_eq!(store.snapshot().state().root(), root);
    let members = member_list.members().expect("the member list is readable");
    assert_eq!(members, [(replica, ann)]);
    store.close().await;
}

#[tokio::test]
async fn a_removed_node_is_listed_again_once_it_enters_again() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = opened(&directory);
    let member_list = MemberList::new(store.clone());
    let ann = member("ann", &store);
    let replica = member_list.enter(&ann).await.expect("the entry is written");
    member_list
        .remove(replica)
        .await
        .expect("the entry is removed");
    member_list
        .remove(replica)
        .await
        .expect("a second removal changes nothing");
    assert_eq!(
        member_list.members().expect("the member list is readable"),
        []
    );
    member_list
        .enter(&ann)
        .await
        .expect("the entry is written again");
    assert_eq!(
        member_list
            .members()
            .expect("the member list is readable")
            .len(),
        1
    );
    store.close().await;
}

#[tokio::test]
async fn each_start_is_an_incarnation_of_its_own() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = opened(&directory);
    let ann = member("ann", &store);
    let first = MemberList::new(store.clone()).enter(&ann).await;
    store.close().await;
    let store = opened(&directory);
    let member_list = MemberList::new(store.clone());
    let second = member_list.enter(&ann).await.expect("the entry is written");
    let members = member_list.members().expect("the member list is readable");
    let incarnations: Vec<_> = members.iter().map(|(replica, _)| *replica).collect();
    assert_eq!(
        incarnations,
        [first.expect("the entry was written"), second]
    );
    store.close().await;
}

#[test]
fn two_incarnations_of_one_store_are_not_namesakes() {
    let member = |name: &str, store: u128| Member {
        name: name.to_owned(),
        http: String::new(),
        peer: String::new(),
        is_leaf: false,
        ephemeral: false,
        zone: String::new(),
        weight: 100,
        store_id: Uuid::from_u128(store),
        version: String::new(),
        features: FeatureSet::ALL,
        secret_fingerprints: Vec::new(),
    };
    let incarnation = |number| ReplicaId::from_bytes([number; 16]);
    let members = [("ann", 1), ("ann", 1), ("bob", 2), ("bob", 3), ("cay", 4)];
    let members = members.into_iter().zip(1_u8..);
    let listed = MemberListSnapshot {
        members: members
            .map(|((name, store), number)| (incarnation(number), member(name, store)))
            .collect(),
        ..MemberListSnapshot::default()
    };
    let bobs = BTreeSet::from([incarnation(3), incarnation(4)]);
    assert_eq!(
        listed.namesakes(),
        BTreeMap::from([("bob".to_owned(), bobs)])
    );
}

#[tokio::test]
async fn an_unreadable_entry_hides_no_other_member() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = opened(&directory);
    let member_list = MemberList::new(store.clone());
    let ann = member("ann", &store);
    let replica = member_list.enter(&ann).await.expect("the entry is written");
    let later = entry_id(ReplicaId::from_bytes([9; 16]));
    let no_uuid = EntityId::new(Collection::Members, "no-uuid").expect("a valid key");
    for (id, bytes) in [(later, vec![FORMAT + 1]), (no_uuid, vec![FORMAT, 0, 0, 0])] {
        let write = move |edit: Edit<'_>| {
            Ok::<_, Infallible>((vec![cell(&edit, field(), Value::Bytes(bytes))], ()))
        };
        store
            .write(WriteMode::Queued, id, write)
            .await
            .expect("the entry is written");
    }
    let listed = member_list.read().expect("the member list is readable");
    assert_eq!(listed.members, BTreeMap::from([(replica, ann)]));
    let unreadable = ReplicaId::from_bytes([9; 16]);
    assert_eq!(listed.unreadable, BTreeSet::from([unreadable]));
    assert_eq!(listed.incarnations(), BTreeSet::from([replica, unreadable]));
    store.close().await;
}

#[tokio::test]
async fn an_eviction_is_remembered_until_it_is_cleared() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = opened(&directory);
    let member_list = MemberList::new(store.clone());
    let ann = member("ann", &store);
    let ours = member_list.enter(&ann).await.expect("the entry is written");
    let bob = Member {
        store_id: Uuid::from_u128(7),
        ..ann.clone()
    };
    let bytes = codec::encode_versioned(FORMAT, &bob).expect("a member is small");
    let away = ReplicaId::from_bytes([9; 16]);
    let write = move |edit: Edit<'_>| {
        Ok::<_, Infallible>((vec![cell(&edit, field(), Value::Bytes(bytes))], ()))
    };
    store
        .write(WriteMode::Queued, entry_id(away), write)
        .await
        .expect("the entry is written");
    member_list
        .evict(away)
        .await
        .expect("the member is evicted");
    // Its next incarnation removes the entry of the earlier one, which is no longer there.
    member_list
        .remove(away)
        .await
        .expect("the removal succeeds");
    let listed = member_list.read().expect("the member list is readable");
    let [eviction] = listed.evictions[..] else {
        panic!("{:?}", listed.evictions);
    };
    assert_eq!((eviction.incarnation, eviction.store), (away, bob.store_id));
    assert_eq!(eviction.by, ann.store_id);
    assert_eq!(listed.incarnations(), BTreeSet::from([ours]));
    member_list
        .clear(eviction)
        .await
        .expect("the eviction is cleared");
    assert_eq!(
        member_list
            .read()
            .expect("the member list is readable")
            .evictions,
        []
    );
    // It enters again and is evicted again. Clearing the first eviction does not clear the
    // second.
    let bytes = codec::encode_versioned(FORMAT, &bob).expect("a member is small");
    let write = move |edit: Edit<'_>| {
        Ok::<_, Infallible>((vec![cell(&edit, field(), Value::Bytes(bytes))], ()))
    };
    let entered = store.write(WriteMode::Queued, entry_id(away), write).await;
    entered.expect("the entry is written");
    member_list
        .evict(away)
        .await
        .expect("the member is evicted");
    member_list
        .clear(eviction)
        .await
        .expect("the first eviction was cleared before");
    let [again] = member_list
        .read()
        .expect("the member list is readable")
        .evictions[..]
    else {
        panic!("the second eviction is remembered");
    };
    assert!(again.mark > eviction.mark);
    member_list
        .clear(again)
        .await
        .expect("the eviction is cleared");
    assert_eq!(
        member_list
            .read()
            .expect("the member list is readable")
            .evictions,
        []
    );
    // Evicting an incarnation of this store only removes its entry.
    member_list.evict(ours).await.expect("the entry is removed");
    assert_eq!(
        member_list
            .read()
            .expect("the member list is readable")
            .evictions,
        []
    );
    store.close().await;
}

#[test]
fn the_evictions_of_ephemeral_nodes_displace_no_forgotten_member() {
    let replica = ReplicaId::from_bytes([1; 16]);
    let eviction = |number| Eviction {
        incarnation: replica,
        store: Uuid::from_u128(number),
        by: Uuid::nil(),
        mark: 0,
        dot: Dot::new(replica, Seq::new(1)),
        is_ephemeral: number > 0,
    };
    let evictions: Vec<_> = (0..).map(eviction).take(MAX_EVICTIONS + 2).collect();
    assert_eq!(
        Eviction::excess_stores(&evictions, &BTreeSet::new()),
        BTreeSet::from([Uuid::from_u128(1)])
    );
}
