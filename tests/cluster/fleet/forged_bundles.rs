//! A thief with the key of a leaf makes bundles (invariant 42).

use grapevine_crdt::raw::{Dot, Seq};
use grapevine_model::{Cut, LeafId, PartitionId, PartitionSet};
use grapevine_secret::PublicKey;
use grapevine_store::bundle::{BundleHeader, Export};
use grapevine_sync::engine::{BundleMembership, EvictionId};
use grapevine_util::codec;
use uuid::Uuid;

use super::bundles::{carry, import, names};
use crate::support::{
    client::NodeClient,
    invitations::leaf_credential,
    nodes::{TestCluster, TestNode, close, cluster_of, get, put, url},
};

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_a_leaf_brings_only_user_data_and_only_to_a_hub() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().await;
    let stolen = leaf_credential(&hub, "stolen").await;
    let mut credential = leaf_credential(&hub, "shop").await;
    credential.seeds = vec!["127.0.0.1:1".to_owned()];
    let shop_key = credential.key_pair.public();
    let mut config = site.config("shop", &[]);
    config.leaf = Some(credential);
    let shop = TestNode::start(config).await;

    // The thief fills a store of their own, and claims that the hub was evicted.
    let forge = site.start("forge", &[]).secret().await;
    put(forge.store(), "note", b"forged").await;
    let client = NodeClient::new(url(&forge));
    let token = client.bytes(reqwest::Method::POST, "/v1/tokens/first", None);
    token.await.expect("the first token");
    let hub_store = hub.store().identity().store_id;
    let store_of = |name: &str| LeafId::new(name).mint(Uuid::now_v7(), false);
    let own_store = store_of("stolen");
    let eviction = EvictionId {
        by: own_store,
        mark: 1,
    };
    let dot = Dot::new(
        forge.store().replica().expect("it has written"),
        Seq::new(1),
    );
    let mut membership = BundleMembership::default();
    membership
        .evictions
        .records
        .insert((hub_store, eviction), dot);
    let bundle = |node: &str, store, recipient: PublicKey| {
        let header = BundleHeader {
            cluster: cluster_of(&hub),
            node: node.to_owned(),
            store,
            unix_ms: 1,
            is_full: true,
            partitions: PartitionSet::ALL,
            membership: codec::encode(&membership).expect("it can be encoded"),
        };
        Export::new(forge.store().clone(), header, Cut::default())
            .and_then(|export| export.signed(&stolen.key_pair, &recipient, &[]))
            .and_then(Iterator::collect::<Result<Vec<_>, _>>)
            .expect("the store can be read")
            .concat()
    };

    for (node, file) in [
        (&hub, bundle("hub", hub_store, stolen.hub_key)),
        (&hub, bundle("stolen", Uuid::now_v7(), stolen.hub_key)),
        (&hub, bundle("shop", store_of("shop"), stolen.hub_key)),
        (&hub, bundle("shop", own_store, stolen.hub_key)),
        (&shop, bundle("hub", hub_store, shop_key)),
        (&shop, bundle("stolen", own_store, shop_key)),
    ] {
        let refusal = import(node, &file).await.expect_err("it is forged");
        assert!(refusal.contains("forged"), "{refusal}");
        assert!(get(node.store(), "note").is_none());
    }
    let refusal = carry(&hub, &shop).await.expect_err("it is for hubs");
    assert!(refusal.contains("--for NAME"), "{refusal}");

    let tokens = || {
        hub.store()
            .snapshot()
            .state()
            .partition(PartitionId::tokens())
            .digest
    };
    let before = tokens();
    let file = bundle("stolen", own_store, stolen.hub_key);
    import(&hub, &file).await.expect("the key is valid");
    assert!(get(hub.store(), "note").is_some());
    assert_eq!(tokens(), before);
    assert_eq!(names(&hub).await, ["hub"]);
    close(vec![hub, shop, forge]).await;
}
