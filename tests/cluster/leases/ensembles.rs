//! One ensemble of voters gives out the leases, whatever operators do.

use std::time::{Duration, Instant};

use grapevine_crdt::raw::Fence;
use serde_json::json;

use super::sites::{NAMES, Response, Site, Sites};
use crate::support::{
    nodes::all_equal,
    wait::{eventually, until},
};

const CONFLICT: &str = "grapevine_lease_group_conflict 1";

/// Waits until `node` follows the ensemble that `leading` shows, and that works.
async fn follows(node: &Site, leading: &Site) {
    until("the same working group", async || {
        let own = node.voters().await;
        let other = leading.voters().await;
        let is_same = own["group"] == other["group"] && own["working"] == true;
        is_same.then_some(()).ok_or((own, other))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_refused_command_changes_nothing_however_often_it_is_repeated() {
    let sites = Sites::start(5, 3).await;
    let nodes = &sites.nodes;
    let group = nodes[0].voters().await["group"].clone();
    sites.cut(&[0, 1], &[2, 3, 4]);
    until("no leader on the larger side", async || {
        let voters = nodes[2].voters().await;
        (voters["working"] == false).then_some(()).ok_or(voters)
    })
    .await;
    for _ in 0..2 {
        let refused = nodes[2].set_voters(&NAMES[2..], true).await;
        refused.assert_conflict("may still work");
        refused.assert_conflict("Nothing was changed");
    }
    sites.heal();
    // Without n0, leases need the vote of n2.
    sites.cut(&[0], &[1, 2, 3, 4]);
    let isolated = nodes[0].set_voters(&["n0"], true).await;
    isolated.assert_conflict("Nothing was changed");
    follows(&nodes[2], &nodes[1]).await;
    sites.heal();
    for (node, lease) in nodes.iter().zip(NAMES) {
        follows(node, &nodes[1]).await;
        node.acquire(lease, 3, 0).await.assert_success();
        assert_eq!(node.voters().await["group"], group);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_command_says_so_and_succeeds_when_it_is_repeated() {
    let sites = Sites::start(3, 0).await;
    let nodes = &sites.nodes;
    // It opens the connections.
    assert_eq!(nodes[0].voters().await["group"], json!(null));
    sites.set_round_trip(&[0], &[2], 600);
    let interrupt = async {
        let has_accepted = async || nodes.iter().find(|node| node.lease_file.exists());
        eventually("a node that accepts the voters", has_accepted).await;
        sites.cut(&[2], &[0, 1]);
    };
    let (interrupted, ()) = tokio::join!(nodes[0].set_voters(&NAMES[..3], false), interrupt);
    interrupted.assert_conflict("safe to repeat");
    sites.set_round_trip(&[0], &[2], 0);
    sites.heal();
    let other = nodes[1].set_voters(&["n1"], false).await;
    other.assert_conflict("has not finished");
    nodes[1]
        .set_voters(&NAMES[..3], false)
        .await
        .assert_success();
    nodes[2].acquire("job", 3, 0).await.assert_success();
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_ensembles_that_meet_one_stops_and_contested_leases_wait_for_their_holders() {
    let sites = Sites::apart(2).await;
    let nodes = &sites.nodes;
    for (node, name) in nodes.iter().zip(NAMES) {
        node.set_voters(&[name], false).await.assert_success();
        assert_eq!(node.acquire("job", 3_600, 0).await.token(), 1);
    }
    let older = nodes[0].voters().await["group"].clone();
    let healthy = nodes[0].acquire("own", 3_600, 0).await.token();
    nodes[1].acquire("more", 3_600, 0).await.assert_success();
    let sent = Instant::now();
    let short = nodes[1].acquire("short", 4, 0).await.token();

    sites.join().await;
    follows(&nodes[1], &nodes[0]).await;
    for node in nodes {
        let voters = node.voters().await;
        assert_eq!(voters["group"], older);
        let others = json!([{"voters": ["n1"], "stopped": true}]);
        assert_eq!(voters["other_groups"], others);
        assert!(node.has_metric(CONFLICT));
        // Two holders have this token, so neither may go on.
        assert_eq!(node.renew(1).await.status, 409);
        for lease in ["job", "more"] {
            assert_eq!(node.acquire(lease, 3, 0).await.status, 409);
        }
    }
    let renewal = nodes[1].lease("own/renew", &json!({ "token": healthy }));
    Response::fetch(renewal).await.assert_success();
    assert!(nodes[0].acquire("short", 3, 30).await.token() > short);
    assert!(sent.elapsed() > Duration::from_secs(4));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits until a silent connection ends: see .ci/nightly leases"]
async fn voters_that_were_wrongly_given_up_stop_when_they_return() {
    let sites = Sites::start(2, 1).await;
    let old = &sites.nodes[0];
    let new = &sites.nodes[1];
    sites.cut(&[0], &[1]);
    new.forget(old).await;
    new.begin_anew(&["n1"]).await;
    let token = old.acquire("job", 3_600, 0).await.token();
    assert!(new.acquire("other", 3, 0).await.token() > token);

    sites.set_round_trip(&[0], &[1], 200);
    sites.heal();
    follows(old, new).await;
    assert_eq!(new.acquire("job", 3, 0).await.status, 409);
    assert!(old.has_metric(CONFLICT));
    assert_eq!(old.renew(token).await.status, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_continue_above_fences_and_the_least_token_and_stay_below_two_to_the_53() {
    let sites = Sites::start(1, 0).await;
    let node = &sites.nodes[0];
    let write = |lease, token| node.put_fenced(lease, Fence::new(lease, token));
    write("job", 70).await;
    write("full", (1 << 53) - 1).await;
    let over = Response::fetch(node.under(1 << 53, "PUT", "/v1/kv/over"));
    assert_eq!(over.await.status, 422);
    let too_great = json!({"voters": ["n0"], "min_token": 1_u64 << 53});
    node.put_voters(too_great).await.assert_conflict("no room");

    let set = node.set_voters(&["n0"], false).await.assert_success();
    assert_eq!(set.body["leases_without_room"], json!(["full"]));
    assert!(node.acquire("any", 3, 0).await.token() > 70);
    node.acquire("full", 3, 0).await.assert_conflict("no room");

    let least = 1_u64 << 45;
    let raise = json!({"voters": ["n0"], "min_token": least});
    node.put_voters(raise).await.assert_success();
    assert_eq!(node.acquire("raised", 3, 0).await.token(), least + 1);
    write("late", 2 * least).await;
    assert_eq!(node.acquire("late", 3, 0).await.token(), 2 * least + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_least_token_of_a_working_ensemble_holds_for_the_ensemble_that_replaces_it() {
    let sites = Sites::start(3, 1).await;
    let [lost, one, other] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    let raise = json!({"voters": ["n0"], "min_token": 1_u64 << 45});
    one.put_voters(raise).await.assert_success();
    let token = one.acquire("job", 3, 0).await.token();
    lost.stop().await;
    one.forget(lost).await;
    one.begin_anew(&["n1"]).await;
    assert!(other.acquire("job", 3, 0).await.token() > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_ensemble_begins_beside_voters_whose_change_was_interrupted() {
    let sites = Sites::start(3, 3).await;
    let order = sites.leader_first().await;
    let leader = &sites.nodes[order[0]];
    let follower = &sites.nodes[order[1]];
    let only_leader = [NAMES[order[0]]];
    sites.set_round_trip(&order[..1], &order[1..], 200);
    let interrupt = async {
        // The followers have acknowledged the joint entry, and will not get the last one.
        let is_alone = async || {
            let is_alone = leader.has_metric("grapevine_lease_voters_responding 1");
            is_alone.then_some(())
        };
        eventually("a leader that votes alone", is_alone).await;
        sites.cut(&order[..1], &order[1..]);
    };
    tokio::join!(leader.set_voters(&only_leader, false), interrupt);
    leader.acquire("job", 3_600, 0).await.assert_success();
    for _ in 0..2 {
        let refused = follower.set_voters(&[NAMES[order[1]]], true).await;
        refused.assert_conflict("still work");
    }
    sites.heal();
    follows(follower, leader).await;
    assert_eq!(follower.acquire("job", 3, 0).await.status, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn three_ensembles_that_meet_in_turn_become_one_that_knows_all_their_leases() {
    let sites = Sites::apart(3).await;
    let nodes = &sites.nodes;
    for (node, name) in nodes.iter().zip(NAMES) {
        node.set_voters(&[name], false).await.assert_success();
        node.acquire(name, 3_600, 0).await.assert_success();
    }
    nodes[2].peer.knows(&NAMES[1..2]);
    follows(&nodes[2], &nodes[1]).await;
    sites.join().await;
    for (node, lease) in nodes.iter().zip(NAMES) {
        follows(node, &nodes[0]).await;
        assert_eq!(node.acquire(lease, 3, 0).await.status, 409);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ensemble_does_not_wait_for_voters_that_its_rival_has_replaced() {
    let sites = Sites::apart(4).await;
    let [winner, gone, lost, rival] = &sites.nodes[..] else {
        panic!("there are four nodes");
    };
    for (node, name, first, first_name) in [(winner, "n0", gone, "n1"), (rival, "n3", lost, "n2")] {
        node.peer.knows(&[first_name]);
        all_equal(&[&node.peer, &first.peer]).await;
        node.set_voters(&[first_name], false).await.assert_success();
        first.stop().await;
        node.forget(first).await;
        node.begin_anew(&[name]).await;
        node.acquire(name, 3_600, 0).await.assert_success();
    }
    rival.peer.knows(&["n0"]);
    follows(rival, winner).await;
    assert_eq!(winner.acquire("n3", 3, 0).await.status, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_pause_until_most_voters_of_a_rival_have_handed_over() {
    let sites = Sites::apart(4).await;
    let winner = &sites.nodes[0];
    let rivals = &sites.nodes[1..];
    winner.set_voters(&["n0"], false).await.assert_success();
    rivals[0].peer.knows(&NAMES[2..4]);
    rivals[1].peer.knows(&NAMES[3..4]);
    all_equal(&rivals.iter().map(|rival| &rival.peer).collect::<Vec<_>>()).await;
    rivals[0]
        .set_voters(&NAMES[1..4], false)
        .await
        .assert_success();
    let token = rivals[1].acquire("job", 3_600, 0).await.token();

    sites.cut(&[0, 1], &[2, 3]);
    rivals[0].peer.knows(&NAMES[..4]);
    eventually("the alarm", async || {
        winner.has_metric(CONFLICT).then_some(())
    })
    .await;
    let paused = winner.acquire("job", 3, 0).await;
    assert_eq!(paused.status, 503, "{paused:?}");
    assert!(paused.body.to_string().contains("paused"), "{paused:?}");
    // The other two have not heard of the winner.
    until("a renewal", async || {
        let renewed = rivals[1].renew(token).await;
        (renewed.status == 200).then_some(()).ok_or(renewed)
    })
    .await;

    // One voter stays away.
    sites.cut(&[3], &[2]);
    sites.connect(&[0, 1], &[2]);
    follows(&rivals[1], winner).await;
    assert_eq!(winner.acquire("job", 3, 0).await.status, 409);
    assert!(winner.acquire("other", 3, 0).await.token() > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_change_of_the_voters_twice_at_once_keeps_the_majority() {
    let sites = Sites::start(3, 1).await;
    let nodes = &sites.nodes;
    let token = nodes[0].acquire("job", 3_600, 0).await.token();
    sites.set_round_trip(&[0], &[1, 2], 20);
    let grow = || nodes[0].set_voters(&NAMES[..3], false);
    let (one, other) = tokio::join!(grow(), grow());
    one.assert_success();
    other.assert_success();
    nodes[2].renew(token).await.assert_success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_has_released_its_file_when_it_has_stopped() {
    let sites = Sites::start(3, 3).await;
    sites.nodes[0].acquire("job", 60, 0).await.assert_success();
    for node in &sites.nodes {
        node.leasing.shutdown().await;
        redb::Database::open(&node.lease_file).expect("the next start can open the file");
    }
}
