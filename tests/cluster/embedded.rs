//! A node inside a program is a full member of its cluster.

use grapevine::{
    EmbeddedNode, NodeError,
    api::{ContactBody, MessageBody},
};
use serde_json::{Map, json};

use crate::support::{
    client::http_client,
    nodes::{Site, secrets, start, url},
    wait::{DEADLINE, eventually},
};

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_shares_its_data_and_needs_no_port_and_no_access_token()
-> anyhow::Result<()> {
    let site = Site::new();
    let mut config = site.config("office", &[]);
    config.cluster_secrets = secrets();
    let office = start(config).await;
    let token = http_client().post(url(&office) + "/v1/tokens");
    token
        .json(&json!({"name": "first", "role": "admin"}))
        .send()
        .await?
        .error_for_status()?;
    let mut config = site.config("kiosk", &[&office]);
    // The port is in use, so the start would fail if the node bound it.
    (config.http, config.cluster_secrets) = (office.http_addr(), secrets());
    let kiosk = EmbeddedNode::start(config).await?;
    let (here, there) = (kiosk.handle(), office.handle());

    let mut changes = there.watch().await?;
    assert_eq!(here.increment("visits", -2).await?, -2);
    let change = tokio::time::timeout(DEADLINE, changes.next()).await??;
    assert_eq!(change.map(|it| it.key).as_deref(), Some("visits"));
    assert_eq!(there.counter("visits").await?, -2);

    let ada = ContactBody {
        name: Some("Ada".to_owned()),
        ..ContactBody::default()
    };
    let ada = here.put_contact("ada", ada).await?;
    let fields = Map::from_iter([("theme".to_owned(), json!("dark"))]);
    here.put("k", "text/plain", b"v", None).await?;
    here.patch_map("k", fields.clone()).await?;
    here.add_member("k", "bo").await?;
    let read = async || {
        anyhow::Ok((
            there.contact("ada").await?,
            there.get("k").await?,
            there.map("k").await?,
            there.has_member("k", "bo").await?,
        ))
    };
    let written = (Some(ada), Some(b"v".to_vec()), Some(fields), true);
    eventually("the writes", async || {
        read().await.ok().filter(|it| *it == written)
    })
    .await;

    there.delete_contact("ada").await?;
    there.delete("k").await?;
    there.delete_map("k").await?;
    there.remove_member("k", "bo").await?;
    assert_eq!(read().await?, (None, None, None, false));

    let mut changes = here.watch().await?;
    kiosk.shutdown().await;
    while tokio::time::timeout(DEADLINE, changes.next())
        .await??
        .is_some()
    {}
    assert!(here.increment("visits", 1).await.is_err());
    office.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handle_lists_every_collection_page_by_page() -> anyhow::Result<()> {
    let site = Site::new();
    let node = EmbeddedNode::start(site.config("kiosk", &[])).await?;
    let handle = node.handle();
    let mut posted = Vec::new();
    for key in ["a1", "b1"] {
        handle.increment(key, -2).await?;
        handle.put(key, "text/plain", b"v", None).await?;
        handle
            .patch_map(key, Map::from_iter([("f".into(), json!(1))]))
            .await?;
        handle.add_member(key, "bo").await?;
        posted.push(handle.post("news", MessageBody::new("ada", key)).await?);
    }
    assert_eq!(
        handle.counters("a", None).await?.items,
        [("a1".to_owned(), -2)]
    );
    assert_eq!(handle.keys("b", None).await?.items, ["b1"]);
    assert_eq!(handle.keys("", Some("a1".into())).await?.items, ["b1"]);
    assert_eq!(handle.maps("b", None).await?.items[0].key, "b1");
    assert_eq!(handle.sets("b", None).await?.items[0].key, "b1");
    assert_eq!(handle.members("a1", None).await?.items, [b"bo"]);
    assert_eq!(handle.messages("news", None).await?.items, posted);

    let handle = &handle;
    let puts = (0..1_001).map(|number| async move {
        let name = Some(format!("Person {number:04}"));
        let body = ContactBody {
            name,
            ..ContactBody::default()
        };
        handle.put_contact(&format!("p{number}"), body).await
    });
    let contacts = futures_util::future::try_join_all(puts).await?;
    let first = handle.contacts("", None).await?;
    assert_eq!(first.items, contacts[..1_000]);
    let last = handle.contacts("", first.next).await?;
    assert_eq!((&*last.items, last.next), (&contacts[1_000..], None));
    assert_eq!(handle.contacts("0007", None).await?.items[0], contacts[7]);
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn an_embedded_node_refuses_a_setting_that_is_out_of_range() {
    let site = Site::new();
    let mut config = site.config("kiosk", &[]);
    config.cache_mib = 1;
    assert!(matches!(
        EmbeddedNode::start(config).await,
        Err(NodeError::Config(_))
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn convergence_waits_for_the_seed_at_the_first_start_and_at_later_ones() -> anyhow::Result<()>
{
    let site = Site::new();
    let office = site.start("office", &[]).await;
    for starts in 1..=2 {
        office.handle().increment("visits", 1).await?;
        let kiosk = EmbeddedNode::start(site.config("kiosk", &[&office])).await?;
        assert_eq!(kiosk.cluster().converged(DEADLINE).await, Ok(()));
        assert_eq!(kiosk.handle().counter("visits").await?, starts);
        kiosk.shutdown().await;
    }
    office.shutdown().await;
    Ok(())
}
