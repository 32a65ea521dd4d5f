//! Two nodes with the same name by mistake: the mistake is reported, and both stay members.

use std::collections::BTreeSet;

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal},
    wait::eventually,
};

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_with_one_name_both_stay_members_and_are_reported() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let mut config = site.config("bob", &[&ann]);
    config.name = "ann".to_owned();
    let other = TestNode::start(config).await;
    let both = [&ann, &other].map(|node| node.cluster().node().replica);
    let both: BTreeSet<_> = both.into_iter().flatten().collect();
    assert_eq!(both.len(), 2, "each node writes under its own incarnation");
    for node in [&ann, &other] {
        eventually("both nodes are reported", || async {
            let namesakes = node.cluster().namesakes().await;
            (namesakes.get("ann") == Some(&both)).then_some(())
        })
        .await;
    }
    all_equal(&[&ann, &other]).await;
    other.shutdown().await;
    // The node restarts under its own name, and was not removed in its absence.
    let mut config = site.config("bob", &[&ann]);
    config.name = "ann".to_owned();
    let other = TestNode::start(config).await;
    all_equal(&[&ann, &other]).await;
    for node in [&ann, &other] {
        eventually("the earlier incarnation is off the list", || async {
            let namesakes = node.cluster().namesakes().await;
            let incarnations = namesakes.get("ann").map(BTreeSet::len);
            (incarnations == Some(2)).then_some(())
        })
        .await;
    }
    for node in [ann, other] {
        node.shutdown().await;
    }
}
