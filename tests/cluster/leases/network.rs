//! Leases work between cities, and when some links fail. The tests that measure times are ignored,
//! because they need a machine that does little else: `.ci/nightly leases` runs them.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::sites::{NAMES, Site, Sites};
use crate::support::wait::until;

const SERVES_WITHIN: Duration = Duration::from_secs(5);

/// Renews a lease as soon as that succeeds, and returns how long it took.
async fn time_to_renew(node: &Site, token: u64) -> Duration {
    let began = Instant::now();
    until("a renewal", async || {
        let renewed = node.renew(token).await;
        (renewed.status == 200).then_some(()).ok_or(renewed)
    })
    .await;
    began.elapsed()
}

async fn in_cities(count: usize, voters: usize, round_trip_ms: u64) -> Sites {
    let sites = Sites::start(count, 0).await;
    let all: Vec<usize> = (0..count).collect();
    sites.set_round_trip(&all, &all, round_trip_ms);
    until("voters", async || {
        let set = sites.nodes[0].set_voters(&NAMES[..voters], false).await;
        (set.status == 200).then_some(()).ok_or(set)
    })
    .await;
    sites
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_work_through_every_node_with_a_round_trip_of_300_ms() {
    let sites = in_cities(4, 3, 300).await;
    // A busy machine adds to the round trip.
    let token = until("a lease", async || {
        let lease = sites.nodes[3].acquire("job", 60, 0).await;
        lease.body["token"].as_u64().ok_or(lease)
    })
    .await;
    for node in &sites.nodes {
        time_to_renew(node, token).await;
    }
}

/// The leader reaches one voter, which is connected to two more. Returns when those serve again.
async fn leader_reaches_one_of_a_majority(round_trip_ms: u64) -> Duration {
    let sites = in_cities(5, 5, round_trip_ms).await;
    let [leader, bridge, one, two, lost] = sites.leader_first().await[..] else {
        panic!("there are five nodes");
    };
    let token = sites.nodes[leader].acquire("job", 60, 0).await.token();
    sites.cut(&[leader], &[one, two]);
    sites.cut(&[lost], &[leader, bridge, one, two]);
    let time = time_to_renew(&sites.nodes[one], token).await;
    let leader = &sites.nodes[leader];
    let bridge = &sites.nodes[bridge];
    assert!(leader.has_metric("grapevine_lease_leading 0"));
    // If the voter that the old leader reaches wins the election, the old leader follows it.
    assert!(
        leader.has_metric("grapevine_lease_has_leader 0")
            || bridge.has_metric("grapevine_lease_leading 1")
    );
    time
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connected_majority_serves_although_the_old_leader_reaches_one_of_it() {
    leader_reaches_one_of_a_majority(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_without_a_link_to_the_leader_serves_through_another_one() {
    let sites = Sites::start(3, 3).await;
    let order = sites.leader_first().await;
    let leader = &sites.nodes[order[0]];
    let apart = &sites.nodes[order[1]];
    let token = apart.acquire("job", 60, 0).await.token();
    sites.cut(&order[..1], &order[1..2]);
    time_to_renew(apart, token).await;
    until("metrics that show the missing voter", async || {
        let has_metric = leader.has_metric("grapevine_lease_voters_responding 2");
        has_metric.then_some(()).ok_or("another number")
    })
    .await;
    assert_eq!(apart.voters().await["working"], true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times: see .ci/nightly leases"]
async fn a_connected_majority_serves_within_5_s() {
    for round_trip_ms in [0, 110, 300] {
        let partial = leader_reaches_one_of_a_majority(round_trip_ms).await;
        let sites = in_cities(3, 3, round_trip_ms).await;
        let order = sites.leader_first().await;
        let follower = &sites.nodes[order[1]];
        let token = follower.acquire("job", 60, 0).await.token();
        sites.cut(&order[..1], &order[1..]);
        let isolated = time_to_renew(follower, token).await;
        println!(
            "round trip {round_trip_ms} ms: {partial:?} if the leader reaches one of five, \
             {isolated:?} if it reaches nobody"
        );
        assert!(partial.max(isolated) < SERVES_WITHIN);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times: see .ci/nightly leases"]
async fn a_follower_with_a_bad_link_does_not_prolong_the_lease_of_a_dead_holder() {
    let sites = Sites::start(3, 3).await;
    let order = sites.leader_first().await;
    let leader = &sites.nodes[order[0]];
    leader.acquire("job", 15, 0).await.assert_success();
    let began = Instant::now();
    let flapping = async {
        loop {
            sites.cut(&order[1..2], &[order[0], order[2]]);
            sleep(Duration::from_millis(2_500)).await;
            sites.heal();
            sleep(Duration::from_secs(6)).await;
        }
    };
    tokio::select! {
        next = leader.acquire("job", 15, 30) => drop(next.assert_success()),
        () = flapping => {}
    }
    println!("the dead holder was replaced after {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(16));
    assert_eq!(sites.leader_first().await, order);
}
