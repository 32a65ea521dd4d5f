//! A leaf goes back to a snapshot of its memory, and gives dots again. The status then says so.
//!
//! The running leaf is the machine after the rollback. A copy of its directory, which goes on under
//! the same replica id, is the machine before it.

use std::{path::Path, sync::Arc};

use grapevine_crdt::raw::PnCounterView;
use grapevine_model::{Collection, EntityId};
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store::{Edit, Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;
use serde_json::json;

use crate::support::{
    client::NodeClient,
    cluster::all_agree,
    nodes::pull,
    process::{NodeProcess, Start, copy_directory},
    program::text_of,
    wait::{eventually, until},
};

/// For each counter: how often it was counted before the rollback, and how often after it.
const COUNTS: [(&str, u32, u32); 5] = [
    ("as-often", 2, 2),
    ("less-often", 3, 1),
    ("more-often", 1, 3),
    ("only-after", 0, 2),
    ("only-before", 2, 0),
];

fn open(directory: &Path) -> Store {
    let options = StoreOptions::new(directory, store_hooks(BUILT_FEATURES));
    Store::open(options, Arc::new(SystemClock)).expect("no node uses the directory")
}

fn counter(name: &str) -> EntityId {
    EntityId::new(Collection::Counters, name).expect("the key is valid")
}

/// Counts in the `copy` of the leaf as the leaf did, and gives these counts to the stopped `hub`.
async fn count_before_rollback(copy: &Path, hub: &Path) {
    let [copy, hub] = [copy, hub].map(open);
    let stored = copy.snapshot().entity(&counter("as-often"));
    let dots = stored.expect("it can be read").expect("it exists").dots();
    assert!(copy.resume_incarnation(dots[0].replica).await);
    for (name, times, _) in COUNTS {
        for _ in 0..times {
            let count = |edit: Edit<'_>| {
                let view = PnCounterView::new(edit.entity, edit.time.unix_ms());
                let cells = view.add(10, None, edit.dot, edit.time);
                cells.map(|cells| (cells, ()))
            };
            let counted = copy.write(WriteMode::Queued, counter(name), count).await;
            counted.expect("it is written");
        }
    }
    pull(&hub, &copy, |_| true).await;
    copy.close().await;
    hub.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hub_and_leaf_name_the_counters_whose_dots_were_used_twice() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let hub = NodeProcess::start(Start::new("hub", directory.path(), &[]));
    let mut start = Start::new("shop", directory.path(), &[hub.seed()]);
    start.more.extend(["--link", "metered"].map(Into::into));
    let shop = NodeProcess::start(start);
    let urls = [hub.url(), shop.url()];
    let nodes = urls.each_ref().map(NodeClient::new);
    for (name, ..) in COUNTS {
        nodes[1].increment(name, 5).await.expect("it is written");
    }
    all_agree(&nodes).await;
    let hub = hub.terminate();
    eventually("the end of the link", async || {
        let status = text_of(&urls[1], &["cluster", "status"]);
        status.contains("not connected").then_some(())
    })
    .await;

    let copy = directory.path().join("copy");
    copy_directory(shop.data(), &copy);
    count_before_rollback(&copy, &hub.data).await;
    for (name, _, times) in COUNTS {
        for _ in 0..times {
            nodes[1].increment(name, 1).await.expect("it is written");
        }
    }
    let _hub = NodeProcess::start(hub);
    all_agree(&nodes).await;

    // Only a repair finds the counter with equal counts. If the hub compares first and takes the
    // leaf's cell, the leaf has no difference left to see.
    let all = ["as-often", "less-often", "more-often"].map(|name| format!("counters/{name}"));
    for ((node, url), expected) in nodes.iter().zip(&urls).zip([&all[..], &all[1..]]) {
        let status = until("the names of the counters", async || {
            let status = node.get("/v1/cluster").await.unwrap_or_default();
            let names = &status["reused_dots"];
            if *names == json!(all) || *names == json!(expected) {
                Ok(status)
            } else {
                Err(names.clone())
            }
        })
        .await;
        assert_ne!(status["alarms"]["clashes"], 0);
        let text = text_of(url, &["cluster", "status"]);
        assert!(text.contains("dots were used twice"), "{text}");
        assert!(expected.iter().all(|name| text.contains(name)), "{text}");
        assert!(!text.contains("in sync"), "{text}");
    }
}
