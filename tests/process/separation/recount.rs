//! Counters on separated nodes: an increment that is retried through another node counts once, and
//! a reset or a deletion subtracts exactly what it had seen, once.

use crate::support::{
    cluster::{all_agree, clients, joined, same_bytes, three},
    process::{NodeProcess, Start},
};

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_increment_that_is_retried_through_another_node_counts_once() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    let [ann, _, _] = three(&nodes);
    for counter in ["reset", "deleted"] {
        ann.increment_keyed(counter, "known", 100)
            .await
            .expect("the write is acknowledged");
        ann.tally(counter, "kiosk", 10)
            .await
            .expect("the write is acknowledged");
    }
    all_agree(&clients(&nodes)).await;

    // The nodes go on alone, on other ports than their peers remember.
    let stopped: Vec<Start> = nodes.into_iter().map(NodeProcess::terminate).collect();
    let mut nodes: Vec<NodeProcess> = stopped
        .into_iter()
        .map(|stopped| NodeProcess::start(stopped.alone()))
        .collect();
    let [ann, bob, cat] = three(&nodes);
    for counter in ["once", "reset", "deleted"] {
        ann.increment_keyed(counter, "order 1", 5)
            .await
            .expect("the write is acknowledged");
        // The client cannot reach ann any more and tries bob.
        bob.increment_keyed(counter, "order 1", 5)
            .await
            .expect("the write is acknowledged");
        bob.increment_keyed(counter, "order 1", 5)
            .await
            .expect("the write is acknowledged");
        ann.tally(counter, "kiosk", 12)
            .await
            .expect("the write is acknowledged");
        bob.tally(counter, "kiosk", 11)
            .await
            .expect("the write is acknowledged");
        bob.increment(counter, 1)
            .await
            .expect("the write is acknowledged");
    }
    // cat and bob reset one counter. Both have seen the earlier counts, and bob has also seen newer
    // ones. Then cat deletes another counter, and bob retries an increment that the deletion had
    // seen.
    cat.reset("reset").await.expect("the write is acknowledged");
    bob.increment_keyed("reset", "order 2", 3)
        .await
        .expect("the write is acknowledged");
    bob.reset("reset").await.expect("the write is acknowledged");
    bob.increment("reset", 20)
        .await
        .expect("the write is acknowledged");
    cat.delete_counter("deleted")
        .await
        .expect("the write is acknowledged");
    bob.increment_keyed("deleted", "known", 100)
        .await
        .expect("the write is acknowledged");

    let seeds: Vec<String> = nodes.iter().map(NodeProcess::seed).collect();
    nodes.push(NodeProcess::start(Start::new(
        "dan",
        directory.path(),
        &seeds,
    )));
    let clients = clients(&nodes);
    all_agree(&clients).await;
    for node in &clients {
        let value = async |counter| node.counter(counter).await.expect("the node answers");
        assert_eq!(value("once").await, 5 + 12 + 1);
        // cat's reset subtracts 100 and an external count of 10. bob's reset subtracts the same,
        // and also order 1, one more of the external count, the increment by 1, and order 2.
        assert_eq!(value("reset").await, (12 - 11) + 20);
        // cat's deletion subtracts 100 and an external count of 10. It had not seen order 1, the
        // last 2 of the external count, and the increment by 1.
        assert_eq!(value("deleted").await, 5 + 2 + 1);
    }
    same_bytes(&clients, "/v1/counters").await;
    same_bytes(&clients, "/v1/counters/reset/tallies").await;
    for node in &clients {
        node.increment_keyed("once", "order 1", 5)
            .await
            .expect("the write is acknowledged");
        assert_eq!(node.counter("once").await.expect("the node answers"), 18);
    }
}
