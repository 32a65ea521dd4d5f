//! A lost member may have been the only witness of new voters. No ensemble begins beside those.

use std::convert::Infallible;

use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Edit, WriteMode};

use super::sites::{NAMES, Site, Sites};
use crate::support::{
    nodes::all_equal,
    wait::{eventually, until},
};

/// Stops the node `lost`, and removes it through `nodes[0]`. Waits until all `nodes` know that.
async fn lose(sites: &Sites, lost: usize, nodes: &[usize]) {
    sites.nodes[lost].stop().await;
    sites.nodes[nodes[0]].forget(&sites.nodes[lost]).await;
    let peers: Vec<_> = nodes
        .iter()
        .map(|index| &sites.nodes[*index].peer)
        .collect();
    all_equal(&peers).await;
}

async fn become_only_voter(node: &Site, name: &str) -> u64 {
    until("the change of the voters", async || {
        let set = node.set_voters(&[name], false).await;
        (set.status == 200).then_some(()).ok_or(set)
    })
    .await;
    node.acquire("job", 3_600, 0).await.token()
}

/// While n0 and n2 are cut off, n2 becomes the only voter. Then n0 is lost.
async fn hide_change_of(voters: usize) {
    let sites = Sites::start(5, voters).await;
    let node = &sites.nodes[1];
    let hidden = &sites.nodes[2];
    sites.cut(&[0, 2], &[1, 3, 4]);
    let token = become_only_voter(hidden, "n2").await;
    lose(&sites, 0, &[1, 3, 4]).await;
    eventually("the end of the silent connections", async || {
        (node.peer.up().await == 2).then_some(())
    })
    .await;
    let names = ["n1", "n3", "n4"];
    let refused = node.set_voters(&names, true).await;
    refused.assert_conflict("no response or consent from n2.");
    hidden.renew(token).await.assert_success();

    lose(&sites, 2, &[1, 3, 4]).await;
    node.begin_anew(&names).await;
    assert!(node.acquire("other", 3, 0).await.token() > token);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits until a silent connection ends: see .ci/nightly leases"]
async fn anew_is_refused_while_a_silent_member_may_have_become_the_only_voter() {
    // With one voter, n2 has never been a voter.
    tokio::join!(hide_change_of(3), hide_change_of(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn anew_after_the_loss_of_the_voters_needs_every_member() {
    let sites = Sites::start(4, 1).await;
    sites.cut(&[3], &[0, 1, 2]);
    lose(&sites, 0, &[1, 2]).await;
    let node = &sites.nodes[1];
    eventually("the end of the connection", async || {
        (node.peer.up().await <= 2).then_some(())
    })
    .await;
    let refused = node.set_voters(&["n1"], true).await;
    refused.assert_conflict("no response or consent from n3.");
    sites.heal();
    node.begin_anew(&["n1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_ensemble_needs_every_member() {
    let sites = Sites::start(3, 0).await;
    sites.cut(&[2], &[0, 1]);
    let refused = sites.nodes[0].set_voters(&NAMES[..1], false).await;
    refused.assert_conflict("no response or consent from n2.");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_this_node_does_not_list_yet_does_not_count_as_removed() {
    let sites = Sites::apart(3).await;
    let [node, witness, voter] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    // The node lists the witness, but does not sync with it, as just after a network partition.
    let replica = witness.peer.store().replica().expect("it has written");
    let id = EntityId::new(Collection::Members, replica.to_string()).expect("a valid key");
    let entry = witness.peer.store().snapshot().entity(&id);
    let entry = entry.expect("the store works").expect("it lists itself");
    let copy = move |edit: Edit<'_>| {
        let cells = entry.fields().map(|(key, field)| {
            register_cell(
                key.clone(),
                field.winner().value.clone(),
                edit.dot,
                edit.time,
            )
        });
        Ok::<_, Infallible>((cells.collect(), ()))
    };
    node.peer
        .store()
        .write(WriteMode::Queued, id, copy)
        .await
        .expect("the store works");
    witness.peer.knows(&["n2"]);
    all_equal(&[&witness.peer, &voter.peer]).await;
    become_only_voter(voter, "n2").await;
    let refused = node.set_voters(&["n0"], true).await;
    refused.assert_conflict("n1 lists the member n2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_during_a_network_partition_does_not_become_the_only_voter() {
    let sites = Sites::apart(3).await;
    let [voter, absent, newcomer] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    absent.peer.knows(&["n0"]);
    all_equal(&[&voter.peer, &absent.peer]).await;
    become_only_voter(voter, "n0").await;
    sites.cut(&[1], &[0, 2]);
    newcomer.peer.knows(&["n0"]);
    all_equal(&[&voter.peer, &newcomer.peer]).await;
    let refused = voter.set_voters(&["n2"], false).await;
    refused.assert_conflict("n1 does not respond, and may not know the new members n2");
    lose(&sites, 1, &[0, 2]).await;
    until("the change of the voters", async || {
        let set = voter.set_voters(&["n2"], false).await;
        (set.status == 200).then_some(()).ok_or(set)
    })
    .await;
}
