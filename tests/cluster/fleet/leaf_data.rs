//! The system data of a leaf with a key: what its hub takes, and what the leaf gives up.

use std::{convert::Infallible, fs, io::Cursor, sync::Arc};

use grapevine_cluster::{Member, MemberList};
use grapevine_config::NodeConfig;
use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{Dot, FieldKey, ReplicaId, Seq, Value};
use grapevine_model::{
    Claim, Collection, Cut, EntityCells, EntityId, LeafId, Op, PartitionSet, register_cell,
};
use grapevine_store::{
    Edit, Store, StoreOptions, WriteMode,
    bundle::{Admission, BundleHeader, Export, FileKeys, Importer, restore},
};
use grapevine_util::clock::{SystemClock, WallClock as _};
use reqwest::Method;
use serde_json::json;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use crate::support::{
    client::NodeClient,
    invitations::{invite, registry},
    nodes::{TestCluster, TestNode, all_equal, close, get, put, secrets, sees_alive, url},
    wait::{eventually, until},
};

/// Starts a leaf with a new invitation.
async fn join(site: &TestCluster, name: &str, hub: &TestNode) -> TestNode {
    let config = NodeConfig {
        join: Some(invite(hub, name).await),
        ..site.config(name, &[hub])
    };
    TestNode::start(config).await
}

fn token_id(key: &str) -> EntityId {
    EntityId::new(Collection::Tokens, key).expect("a short key")
}

/// Writes to the partition of the access tokens, and leaves the HTTP API open.
async fn put_token(store: &Store, key: &str, value: &'static str) {
    let write = move |edit: Edit<'_>| {
        let field = FieldKey::Register("".into());
        let cell = register_cell(field, Value::Bytes(value.into()), edit.dot, edit.time);
        Ok::<_, Infallible>((vec![cell], ()))
    };
    store
        .write(WriteMode::Queued, token_id(key), write)
        .await
        .expect("it is durable");
}

fn token(store: &Store, key: &str) -> Option<String> {
    let entity = store
        .snapshot()
        .entity(&token_id(key))
        .expect("it is intact")?;
    let bytes = entity.cells().next()?.1.bytes()?.to_vec();
    String::from_utf8(bytes).ok()
}

fn member_list(node: &TestNode) -> MemberList {
    MemberList::new(node.store().clone())
}

fn replica(node: &TestNode) -> ReplicaId {
    node.store().replica().expect("it has written")
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn after_a_restore_leaves_give_user_data_back_and_take_the_system_data_of_the_hub() {
    let site = TestCluster::new();
    let old = site.start("old", &[]).secret().founder().await;
    let shop = join(&site, "shop", &old).await;
    put_token(old.store(), "~changed", "early").await;
    all_equal(&[&old, &shop]).await;
    let client = NodeClient::new(url(&old));
    let backup = client.bytes(Method::GET, "/v1/backup", None).await;
    let file = site.data("backup");
    fs::write(&file, backup.expect("a backup")).expect("the file is written");

    let late = join(&site, "late", &old).await;
    put_token(old.store(), "~changed", "late").await;
    put_token(old.store(), "~added", "late").await;
    put(old.store(), "old", b"1").await;
    all_equal(&[&old, &shop, &late]).await;
    let lost = replica(&old);
    old.shutdown().await;
    put(shop.store(), "shop", b"1").await;
    put(late.store(), "late", b"1").await;
    close(vec![shop, late]).await;

    let data = site.data("new");
    let keys = FileKeys {
        secrets: secrets().keys(""),
        ..FileKeys::default()
    };
    let file = fs::File::open(file).expect("the backup exists");
    let restoring = move || {
        restore(
            &file,
            &keys,
            &data,
            Arc::new(SystemClock),
            STORE_HOOKS,
            |_| Ok(()),
        )
    };
    let result = spawn_blocking(restoring).await.expect("it does not panic");
    result.expect("the backup is restored");
    let new = site.start("new", &[]).secret().await;
    member_list(&new).evict(lost).await.expect("it is durable");
    let shop = site.start("shop", &[&new]).await;
    let late = join(&site, "late", &new).await;
    all_equal(&[&new, &shop, &late]).await;
    sees_alive(&new, &["late", "new", "shop"]).await;
    // The lowered vectors must survive a restart.
    shop.shutdown().await;
    let shop = site.start("shop", &[&new]).await;
    all_equal(&[&new, &shop, &late]).await;
    for node in [&new, &shop, &late] {
        for key in ["old", "shop", "late"] {
            assert_eq!(get(node.store(), key), Some(b"1".to_vec()), "{key}");
        }
        assert_eq!(token(node.store(), "~changed").as_deref(), Some("early"));
        assert_eq!(token(node.store(), "~added"), None);
    }
    close(vec![shop, late, new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_returns_from_an_eviction_and_writes_under_a_lease_but_evicts_nobody() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().founder().await;
    let shop = join(&site, "shop", &hub).await;
    all_equal(&[&hub, &shop]).await;
    let evicted = replica(&shop);
    shop.shutdown().await;
    member_list(&hub)
        .evict(evicted)
        .await
        .expect("it is durable");
    put_token(hub.store(), "~added", "meanwhile").await;
    let shop = site.start("shop", &[&hub]).await;
    eventually("the end of the rejoin", || async {
        let list = member_list(&hub).read().ok()?;
        list.evictions.is_empty().then_some(())
    })
    .await;

    member_list(&shop)
        .evict(replica(&hub))
        .await
        .expect("it is durable");
    all_equal(&[&hub, &shop]).await;
    let id = EntityId::new(Collection::Members, replica(&hub).to_string()).expect("a short key");
    let entry = hub.store().snapshot().entity(&id).expect("it is intact");
    assert_eq!(entry.expect("the hub is a member").cells().count(), 1);

    let client = NodeClient::new(url(&hub));
    let voters = json!({"voters": ["hub"]});
    until("the voters", || {
        client.json(Method::PUT, "/v1/cluster/voters", Some(voters.clone()))
    })
    .await;
    let holder = json!({"holder": "till", "ttl": 300});
    let lease = until("the lease", || {
        client.json(Method::POST, "/v1/leases/job/acquire", Some(holder.clone()))
    })
    .await;
    until("the fenced write", || async {
        let request = shop.request("PUT", "/v1/kv/fenced").body("1");
        let request = request.header("Grapevine-Lease", "job");
        let request = request.header("Grapevine-Fencing-Token", lease["token"].to_string());
        request.send().await?.error_for_status()
    })
    .await;
    let id = EntityId::new(Collection::Fences, "job").expect("a short key");
    assert!(matches!(hub.store().snapshot().entity(&id), Ok(Some(_))));
    close(vec![shop, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_gets_neither_another_role_nor_many_places_in_the_member_list() {
    let site = TestCluster::new();
    let store = open(&site, "shop");
    let list = MemberList::new(store.clone());
    let honest = Member {
        name: "shop".to_owned(),
        http: String::new(),
        peer: String::new(),
        is_leaf: true,
        ephemeral: false,
        zone: String::new(),
        weight: 0,
        store_id: store.identity().store_id,
        version: String::new(),
        features: site.config("shop", &[]).features,
        secret_fingerprints: Vec::new(),
    };
    let forgeries: [fn(&mut Member); 3] = [
        |member| member.is_leaf = false,
        |member| member.name.push('2'),
        |member| member.store_id = Uuid::now_v7(),
    ];
    let members = || list.read().expect("it is intact").incarnations();
    for forge in forgeries {
        let mut member = honest.clone();
        forge(&mut member);
        list.enter(&member).await.expect("it is durable");
        assert!(members().is_empty(), "{member:?}");
    }
    for _ in 0..20 {
        let id = LeafId::new("shop").mint(Uuid::now_v7(), false);
        let id = ReplicaId::from_bytes(id.into_bytes());
        list.restore(id, &honest).await.expect("it is durable");
    }
    assert_eq!(members().len(), 8);
    for id in members() {
        list.evict(id).await.expect("it is durable");
    }
    assert!(members().is_empty());
    store.close().await;
}

/// Stores the first page of a transfer that the leaf `thief` never completes.
async fn store_unclaimed_removal(store: &Store) {
    let thief = ReplicaId::from_bytes(
        LeafId::new("thief")
            .mint(Uuid::now_v7(), false)
            .into_bytes(),
    );
    let id = EntityId::new(Collection::Members, thief.to_string()).expect("a short key");
    let time = store.clock();
    let field = FieldKey::Register("member".into());
    let cells = vec![register_cell(
        field,
        Value::Tombstone,
        Dot::new(thief, Seq::new(1)),
        time,
    )];
    let op = Op {
        partition: id.partition(),
        entities: vec![EntityCells {
            id,
            fence: None,
            cells,
        }],
        claim: Claim::Nothing,
    };
    let queued = store.enqueue(op, time).await.expect("the store is open");
    queued.await.expect("the writer runs").expect("it is valid");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_transfer_of_a_thief_blocks_no_other_leaf_and_ends_with_the_lock_out() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().founder().await;
    let shop = join(&site, "shop", &hub).await;
    store_unclaimed_removal(hub.store()).await;
    eventually("the unclaimed cell on the leaf", async || {
        member_list(&shop).read().ok()?.unreadable.pop_first()
    })
    .await;
    let own = replica(&shop);
    let entry = || member_list(&hub).read().ok()?.members.remove(&own);
    let mut member = eventually("the entry of the leaf", async || entry()).await;
    shop.shutdown().await;

    let store = open(&site, "shop");
    let list = MemberList::new(store.clone());
    "by bundle".clone_into(&mut member.zone);
    list.restore(own, &member).await.expect("it is durable");
    import(hub.store(), export(&store, "shop")).await;
    assert_eq!(entry().as_ref(), Some(&member));

    // No push has this write, so the hub must pull it.
    "by link".clone_into(&mut member.zone);
    list.restore(own, &member).await.expect("it is durable");
    let written = list.read().expect("it is intact").vector;
    store.close().await;
    drop((list, store));
    let shop = site.start("shop", &[&hub]).await;
    eventually("the write of the leaf", async || {
        member_list(&hub)
            .read()
            .ok()
            .filter(|list| list.vector.includes(&written))
    })
    .await;

    let evicted = registry(&hub).evict_leaves("thief").await;
    assert_eq!(evicted.expect("it is durable"), 1);
    close(vec![shop, hub]).await;
}

/// Opens a store. The one with the name `shop` belongs to a leaf.
fn open(site: &TestCluster, name: &str) -> Store {
    let options = StoreOptions {
        leaf: (name == "shop").then(|| LeafId::new(name)),
        ..StoreOptions::new(site.data(name), STORE_HOOKS)
    };
    Store::open(options, Arc::new(SystemClock)).expect("the directory is new")
}

fn export(store: &Store, name: &str) -> Vec<u8> {
    let header = BundleHeader {
        cluster: String::new(),
        node: name.to_owned(),
        store: store.identity().store_id,
        unix_ms: SystemClock.unix_ms(),
        is_full: true,
        partitions: PartitionSet::ALL,
        membership: Vec::new(),
    };
    let pieces = Export::new(store.clone(), header, Cut::default()).expect("it is intact");
    pieces
        .flat_map(|piece| piece.expect("it is intact"))
        .collect()
}

async fn import(store: &Store, bundle: Vec<u8>) {
    let importer = Importer {
        store: store.clone(),
        cluster: String::new(),
        now_unix_ms: SystemClock.unix_ms(),
    };
    let importing = move || importer.import(Cursor::new(bundle), &mut |_| Ok(Admission::Merge));
    let result = spawn_blocking(importing).await.expect("it does not panic");
    result.expect("the bundle is imported");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_of_a_leaf_brings_no_token_and_only_a_newer_bundle_resets_the_leaf() {
    let site = TestCluster::new();
    let [old, new, shop] = ["old", "new", "shop"].map(|name| open(&site, name));
    put_token(&old, "token", "valid").await;
    let backup = export(&old, "old");
    put_token(&old, "token", "revoked").await;
    put(&old, "old", b"1").await;
    import(&shop, export(&old, "old")).await;
    import(&shop, backup.clone()).await;
    assert_eq!(token(&shop, "token").as_deref(), Some("revoked"));

    put_token(&shop, "forged", "admin").await;
    import(&new, backup).await;
    import(&new, export(&shop, "shop")).await;
    import(&shop, export(&new, "new")).await;
    assert_eq!(
        shop.snapshot().state().root(),
        new.snapshot().state().root()
    );
    assert_eq!(token(&new, "token").as_deref(), Some("valid"));
    assert_eq!(token(&new, "forged"), None);
    assert_eq!(get(&new, "old"), Some(b"1".to_vec()));
    for store in [old, new, shop] {
        store.close().await;
    }
}
