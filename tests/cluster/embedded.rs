//! A node inside a program: its start, its end, and its place in a cluster.

mod histories;
mod record_model;
mod shapes;
mod table;

use std::{
    fs,
    net::TcpListener,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake},
    thread::{self, Thread},
    time::Duration,
};

use anyhow::{Context as _, Result};
use grapevine::{
    ClientError, Condition, ContactBody, InvitationDraft, Node, NodeBuilder, ProblemKind, Route,
    new_secret,
};
use serde_json::json;

use crate::support::{
    nodes::TestCluster,
    wait::{DEADLINE, cancel_at, eventually},
};

fn builder(site: &TestCluster, name: &str) -> NodeBuilder {
    let config = site.config(name, &[]);
    Node::builder(name)
        .cluster(&config.cluster)
        .data(config.data)
}

/// Connects two nodes, and waits until each has the writes of the other.
async fn connect(one: &Node, other: &Node) -> Result<()> {
    one.add_seed(other.peer_addr())?;
    for node in [one, other] {
        assert!(node.wait_until_synced(DEADLINE).await);
    }
    Ok(())
}

async fn visits(node: &Node) -> Result<i128> {
    Ok(node.counters().get("visits").await?.value.value)
}

/// An executor that is not Tokio.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let mut future = pin!(future);
    let waker = Arc::new(Unpark(thread::current())).into();
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

#[test]
fn a_node_does_what_http_does_on_any_executor_and_without_an_access_token() -> Result<()> {
    block_on(async {
        let site = TestCluster::new();
        let secret = new_secret();
        let node = builder(&site, "office").secret(&secret).start().await?;
        node.tokens().create_first().await?;
        let mut changes = node.watch(Some("kv"), None, None).await?;
        let kv = node.kv();
        let create = || kv.put_for("k", "text/plain", "v", 600, &Condition::Absent);
        create().await?;
        assert!(
            create()
                .await
                .is_err_and(|error| error.is(ProblemKind::PreconditionFailed))
        );
        assert!(changes.next().await.context("no change")??.local);
        node.batch(&[
            json!({"collection": "counters", "op": "increment", "key": "visits", "by": 2}),
        ])
        .await?;
        node.topics().post("news", "ada", "hello").await?;
        let ada: ContactBody = serde_json::from_value(json!({"name": "Ada"}))?;
        let ada = node.contacts().create(&ada).await?;
        node.leases().set_voters(&["office".into()], false).await?;
        node.leases()
            .elect("job", "me", DEADLINE)
            .await?
            .resign()
            .await?;

        let mut bundle = Vec::new();
        let file = site.data("bundle");
        node.bundles().export(None, &mut bundle, drop).await?;
        fs::write(&file, bundle)?;
        assert!(!node.shutdown().await);
        while changes.next().await.transpose()?.is_some() {}

        let ship = builder(&site, "ship").secret(&secret).start().await?;
        ship.bundles().import(&file).await?;
        assert_eq!(visits(&ship).await?, 2);
        assert_eq!(ship.contacts().list().take(2).await?, [ada]);
        assert_eq!(ship.topics().messages("news", None).take(2).await?.len(), 1);
        Ok(())
    })
}

#[tokio::test]
async fn a_node_does_not_start_with_a_wrong_setting() {
    let site = TestCluster::new();
    for (builder, cause) in [
        (builder(&site, "a").secret_file("mistyped"), "mistyped"),
        (builder(&site, "a").secret(""), "secret"),
        (builder(&site, "a").listen(([0; 4], 0).into()), "secret"),
        (builder(&site, "a").cache_mib(1), "cache"),
        (Node::builder("a"), "directory"),
    ] {
        let error = builder.start().await.expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn a_node_is_small_and_frees_everything_wherever_its_start_or_shutdown_is_dropped()
-> Result<()> {
    let site = TestCluster::new();
    for point in 0.. {
        drop(cancel_at(point, builder(&site, "kiosk").start()).await);
        let node = builder(&site, "kiosk").start().await?;
        let client = node.client();
        let address = node.peer_addr();
        let _unread = client.watch(None, None, None).await?;
        let counter = client.counters().increment("visits", 1).await?;
        assert_eq!(counter.value, i128::from(point) + 1);
        let has_ended = cancel_at(point, node.shutdown()).await.is_some();

        TcpListener::bind(address)?;
        assert!(matches!(client.ping().await, Err(ClientError::Stopped)));
        let _reopened = builder(&site, "kiosk").start().await?;
        let sizes = fs::read_dir(site.data("kiosk"))?.map(|file| Ok(file?.metadata()?.len()));
        let bytes = sizes.sum::<Result<u64>>()?;
        assert!(bytes < 4 << 20, "{bytes}");
        if has_ended {
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_node_is_synced_only_when_another_has_its_writes() -> Result<()> {
    let site = TestCluster::new();
    let office = builder(&site, "office").start().await?;
    let kiosk = builder(&site, "kiosk").seed(office.peer_addr());
    for starts in 1..=2 {
        let kiosk = kiosk.clone().start().await?;
        kiosk.counters().increment("visits", 1).await?;
        assert!(kiosk.shutdown().await);
        assert_eq!(visits(&office).await?, starts);
    }
    office.counters().increment("visits", 1).await?;
    assert!(!office.wait_until_synced(Duration::from_millis(100)).await);
    assert!(office.add_seed("no port").is_err());

    let kiosk = kiosk.start().await?;
    assert!(kiosk.cluster().converged(DEADLINE).await?.converged);
    assert_eq!(visits(&kiosk).await?, 3);
    assert!(office.wait_until_synced(DEADLINE).await);
    drop(kiosk);
    assert!(office.is_synced().await);
    Ok(())
}

#[tokio::test]
async fn a_wait_ends_when_the_nodes_agree_and_its_error_names_an_absent_member() -> Result<()> {
    let site = TestCluster::new();
    let office = builder(&site, "office").start().await?;
    office.counters().increment("visits", 2).await?;
    let kiosk = builder(&site, "kiosk").seed(office.peer_addr());
    let kiosk = kiosk.start().await?;
    kiosk.counters().increment("visits", 1).await?;
    kiosk.cluster().wait(DEADLINE).await?;
    assert_eq!([visits(&office).await?, visits(&kiosk).await?], [3, 3]);

    drop(kiosk);
    office.counters().increment("visits", 1).await?;
    let result = office.cluster().wait(Duration::from_secs(1)).await;
    let error = result.expect_err("the kiosk lacks a count");
    assert!(error.to_string().contains("kiosk"), "{error}");
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_program_can_wait_for_its_first_download() -> Result<()> {
    let site = TestCluster::new();
    let office = builder(&site, "office").start().await?;
    let put =
        |key: u32| json!({"collection": "counters", "op": "increment", "key": key.to_string()});
    office
        .batch(&(0..1_000).map(put).collect::<Vec<_>>())
        .await?;
    for builder in [
        builder(&site, "kiosk").seed(office.peer_addr()),
        builder(&site, "laptop").seed(office.peer_addr()).metered(),
        builder(&site, "without-seed"),
    ] {
        let node = builder.start().await?;
        node.add_seed(office.peer_addr())?;
        assert!(node.wait_until_synced(DEADLINE).await);
        assert_eq!(node.counters().list("").take(2_000).await?.len(), 1_000);
        assert!(office.wait_until_synced(DEADLINE).await);
    }
    Ok(())
}

#[tokio::test]
async fn a_program_joins_by_invitation_and_can_cancel_the_wait_for_a_hub() -> Result<()> {
    let site = TestCluster::new();
    let office = builder(&site, "office")
        .secret(&new_secret())
        .start()
        .await?;
    let draft = InvitationDraft::leaf("kiosk");
    let invitation = office.cluster().invite(&draft).await?.invitation;
    let kiosk = builder(&site, "kiosk").join(&invitation);

    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let waiting = kiosk.clone().seed(silent.local_addr()?);
    tokio::select! {
        result = waiting.start() => panic!("it did not wait: {result:?}"),
        _connection = silent.accept() => {}
    }

    let kiosk = kiosk.start().await?;
    kiosk.counters().increment("visits", 1).await?;
    assert!(kiosk.wait_until_synced(DEADLINE).await);
    assert_eq!(visits(&office).await?, 1);
    Ok(())
}

/// Starts a hub, and a leaf that has only the keys under `shop/`.
async fn office_and_shop(site: &TestCluster) -> Result<(Node, Node)> {
    let office = builder(site, "office").secret(&new_secret());
    let office = office.start().await?;
    let draft = InvitationDraft {
        write: vec!["shop/".to_owned()],
        ..InvitationDraft::leaf("shop")
    };
    let invitation = office.cluster().invite(&draft).await?.invitation;
    let shop = builder(site, "shop").join(&invitation).start().await?;
    // The first request needs no wait.
    shop.counters().increment("shop/visits", 1).await?;
    Ok((office, shop))
}

#[tokio::test]
async fn a_leaf_with_a_scope_is_no_copy_of_its_hub() -> Result<()> {
    let site = TestCluster::new();
    let (office, shop) = office_and_shop(&site).await?;
    office.counters().increment("salaries", 1).await?;
    office.cluster().wait(DEADLINE).await?;
    assert!(shop.wait_until_synced(DEADLINE).await);
    assert!(!office.is_synced().await);
    Ok(())
}

#[tokio::test]
async fn the_status_shows_at_once_that_a_leaf_with_a_scope_lacks_a_write() -> Result<()> {
    let site = TestCluster::new();
    let (office, shop) = office_and_shop(&site).await?;
    office.cluster().wait(DEADLINE).await?;
    drop(shop);
    let absent_shop = async || {
        let mut members = office.cluster().status().await.ok()?.members.into_iter();
        members.find(|member| member.name == "shop" && member.route == Route::Unreachable)
    };
    eventually("the end of the link", absent_shop).await;

    office.counters().increment("shop/visits", 1).await?;
    let shop = absent_shop().await.context("no shop")?;
    assert_eq!((shop.agrees, shop.lag), (false, None));
    Ok(())
}

#[tokio::test]
async fn a_shutdown_hands_over_the_writes_of_other_tasks_too() -> Result<()> {
    let site = TestCluster::new();
    let office = builder(&site, "office").start().await?;
    let kiosk = builder(&site, "kiosk").start().await?;
    connect(&kiosk, &office).await?;
    let client = kiosk.client();
    let mut counted = 0;
    let count = async {
        while let Ok(counter) = client.counters().increment("visits", 1).await {
            counted = counter.value;
        }
    };
    assert!(tokio::join!(count, kiosk.shutdown()).1);
    assert_eq!(visits(&office).await?, counted);
    Ok(())
}
