//! The histories: all short ones of two nodes, random ones of three, and a few long ones.

use std::convert::Infallible;

use grapevine_crdt::raw::{LwwMapView, OrMapView, ReplicaId};
use grapevine_model::{Claim, MessageDraft, Op, RejoinCause, Topic};
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    cluster::{
        Cluster, LONG_MS,
        Request::{self, Add, AddOnce, Delete, Expire, Put, PutText, Remove, Set},
        SHORT_MS, Step,
    },
    node::{KEY, Protocol},
    reference::{DataType, NAMES, NEVER, Name},
};

const P: Name = NAMES[0];
const Q: Name = NAMES[1];
const CAUSES: [RejoinCause; 3] = [
    RejoinCause::Evicted,
    RejoinCause::EvictedByBundle,
    RejoinCause::MutualEviction,
];

/// Returns the requests of the short histories. The first creates the key.
fn requests(data_type: DataType) -> Vec<Request> {
    match data_type {
        DataType::KeyValue => vec![
            Put("", SHORT_MS),
            Put("", NEVER),
            Add(""),
            Delete,
            Expire(SHORT_MS),
            Expire(NEVER),
        ],
        DataType::Map => vec![
            Put(P, SHORT_MS),
            Set(Q),
            Add(P),
            Remove(P),
            Delete,
            Expire(LONG_MS),
        ],
        DataType::Set => vec![
            Set(P),
            Set(Q),
            Remove(P),
            Delete,
            Expire(SHORT_MS),
            Expire(NEVER),
        ],
        DataType::Counter => vec![Add(""), Remove(""), Delete, Expire(SHORT_MS)],
        DataType::Contact => vec![Put(P, NEVER), Set(P), Remove(P), Delete],
    }
}

pub(super) fn run(node: usize, request: Request) -> Step {
    Step::Run(node, request, [Protocol::Redis, Protocol::Http][node % 2])
}

/// Runs all histories of `HISTORY_STEPS` steps, on a new key and on one that both have.
pub(super) fn check_short_histories(data_type: DataType, requests: &[Request]) {
    let length = std::env::var("HISTORY_STEPS").map_or(2, |text| text.parse().expect("a number"));
    let mut alphabet = vec![Step::Pull(0, 1), Step::Pull(1, 0), Step::Wait];
    alphabet.extend(
        requests
            .iter()
            .flat_map(|request| [run(0, *request), run(1, *request)]),
    );
    let base = alphabet.len();
    for prefix in [&[][..], &[run(0, requests[0]), Step::Pull(1, 0)]] {
        for number in 0..base.pow(length) {
            let steps = (0..length).map(|digit| alphabet[number / base.pow(digit) % base].clone());
            let steps = [
                prefix,
                &steps.collect::<Vec<_>>(),
                &[Step::Sync, Step::Wait],
            ]
            .concat();
            Cluster::new(data_type, 2).run(&steps);
        }
    }
}

/// An evicted node and a member each make one request, in both orders. A third node may have
/// collected the garbage of the member's request.
pub(super) fn check_evictions(data_type: DataType, requests: &[Request]) {
    let pairs = requests
        .iter()
        .flat_map(|one| requests.iter().map(move |other| (*one, *other)));
    for (first, second) in pairs {
        for (cause, (early, late)) in CAUSES
            .into_iter()
            .flat_map(|cause| [(cause, (0, 1)), (cause, (1, 0))])
        {
            for third in [Step::Wait, Step::CollectGarbage(2)] {
                let mut cluster = Cluster::new(data_type, 3);
                cluster.run(&[
                    run(0, requests[0]),
                    Step::Sync,
                    Step::Evict(1),
                    run(early, first),
                    Step::Restart(2),
                    run(late, second),
                    Step::Pull(2, 0),
                    third,
                    Step::Rejoin(1, cause),
                    Step::Sync,
                    Step::Wait,
                ]);
                assert!(!cluster.is_beyond_limits);
            }
        }
    }
}

fn random_step(data_type: DataType) -> impl Strategy<Value = Step> {
    // The first offline edit of a list stores a value.
    let (more, offline) = match data_type {
        DataType::KeyValue => (
            vec![
                Add(""),
                Add(""),
                Add(""),
                PutText("", SHORT_MS),
                Expire(LONG_MS),
            ],
            vec![Put("", NEVER), Delete],
        ),
        DataType::Map => (
            vec![
                Set(P),
                Add(P),
                Add(Q),
                Put(Q, NEVER),
                PutText(P, LONG_MS),
                Expire(SHORT_MS),
                Expire(NEVER),
            ],
            vec![Set(P), Set(Q), Remove(P), Delete],
        ),
        DataType::Set => (
            vec![Set(P), Set(Q), Remove(Q), Expire(LONG_MS)],
            vec![Set(Q), Set(P), Remove(P)],
        ),
        DataType::Counter => (vec![Add(""), Expire(LONG_MS), Expire(NEVER)], vec![Add("")]),
        DataType::Contact => (vec![Set(Q), Remove(Q)], vec![]),
    };
    let pairs = offline
        .iter()
        .skip(usize::from(data_type == DataType::Set))
        .map(|request| vec![offline[0], *request]);
    let edits: Vec<_> = offline
        .iter()
        .map(|request| vec![*request])
        .chain(pairs)
        .chain([vec![]])
        .collect();
    step_with([requests(data_type), more].concat(), select(edits))
}

/// Returns a step that may be one of `requests`, or offline `edits`.
pub(super) fn step_with(
    requests: Vec<Request>,
    edits: impl Strategy<Value = Vec<Request>> + 'static,
) -> impl Strategy<Value = Step> {
    let node = || 0..3_usize;
    let protocol = select(vec![Protocol::Redis, Protocol::Http]);
    prop_oneof![
        16 => (node(), select(requests), protocol)
            .prop_map(|(node, request, protocol)| Step::Run(node, request, protocol)),
        6 => (node(), node()).prop_map(|(node, peer)| Step::Pull(node, peer)),
        4 => Just(Step::Sync),
        2 => Just(Step::Wait),
        1 => node().prop_map(Step::Restart),
        3 => (1..3_usize).prop_map(Step::Evict),
        2 => (1..3_usize, select(&CAUSES[..])).prop_map(|(node, cause)| Step::Rejoin(node, cause)),
        4 => node().prop_map(Step::CleanUp),
        3 => node().prop_map(Step::CollectGarbage),
        2 => (node(), prop::bool::weighted(0.8), edits)
            .prop_map(|(node, has_version, edits)| Step::EditOffline(node, has_version, edits)),
        4 => node().prop_map(Step::Merge),
    ]
}

/// Checks that nothing is left of an absent key after clean-up and garbage collection.
fn check_collected(cluster: &mut Cluster) {
    cluster.run(&[
        Step::Sync,
        Step::CleanUp(0),
        Step::Sync,
        Step::CollectGarbage(1),
    ]);
    let node = &cluster.nodes[1];
    for id in node.ids() {
        let entity = node.batch.entity(&id).expect("the row is valid");
        assert!(entity.is_empty(), "{entity:?}");
    }
}

pub(super) fn check_random_history(data_type: DataType, steps: &[Step]) {
    let mut cluster = Cluster::new(data_type, 3);
    cluster.run(steps);
    cluster.run(&[
        Step::Merge(0),
        Step::Sync,
        Step::Wait,
        Step::CleanUp(2),
        Step::Wait,
        Step::Wait,
    ]);
    if cluster.is_beyond_limits {
        return;
    }
    let entity = cluster.nodes[0].entity("");
    if data_type == DataType::Map && !OrMapView::new(&entity).names(cluster.now_ms).is_empty() {
        // A delete would leave the conflicts of an absent map.
        cluster.run(&[run(0, Set(P))]);
    }
    if cluster.nodes[0].visible(cluster.now_ms).is_some() {
        cluster.run(&[run(0, Delete)]);
    }
    if matches!(data_type, DataType::Set | DataType::Map) {
        // The deadlines of a set are removed one step after the data, and the creation of a map
        // after the tombstones of the data.
        cluster.run(&[
            Step::Sync,
            Step::CleanUp(1),
            Step::Sync,
            Step::CollectGarbage(0),
        ]);
    }
    check_collected(&mut cluster);
}

macro_rules! histories {
    ($($module:ident: $data_type:expr),*) => {$(
        mod $module {
            use super::*;

            #[test]
            fn all_short_histories_of_two_nodes_match_the_model() {
                check_short_histories($data_type, &requests($data_type));
            }

            #[test]
            #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
            fn an_eviction_changes_no_result() {
                check_evictions($data_type, &requests($data_type));
            }

            proptest! {
                #[test]
                fn random_histories_of_three_nodes_match_the_model(
                    steps in vec(random_step($data_type), 0..60),
                ) {
                    check_random_history($data_type, &steps);
                }
            }
        }
    )*};
}

histories! {
    key_values: DataType::KeyValue,
    maps: DataType::Map,
    sets: DataType::Set,
    counters: DataType::Counter,
    contacts: DataType::Contact
}

/// Nodes 0 and 2 each begin a generation. After two idle steps, they do so at the same time.
#[test]
fn a_count_joins_the_newer_generation_also_if_both_began_in_one_millisecond() {
    for idle_steps in 1..=3 {
        let mut steps = vec![Step::EditOffline(0, false, vec![Add("")]), run(2, Add(""))];
        steps.extend(vec![Step::Pull(1, 1); idle_steps]);
        steps.extend([Step::Merge(0), Step::Pull(2, 0)]);
        steps.extend([run(2, Add("")), run(0, Expire(LONG_MS))]);
        check_random_history(DataType::Counter, &steps);
    }
}

/// Returns a step of a counter without a lifetime, to which a few requests are sent many times.
fn retrying_step() -> impl Strategy<Value = Step> {
    let other = random_step(DataType::Counter);
    prop_oneof![
        8 => other.prop_filter("no lifetime", |step| !matches!(step, Step::Run(_, Expire(_), _))),
        5 => (0..3_usize, 0..3_i64).prop_map(|(node, key)| run(node, AddOnce(key))),
        2 => (0..3_usize).prop_map(Step::ForgetKeys),
    ]
}

proptest! {
    #[test]
    #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
    fn a_repeated_count_counts_once_between_resets_and_deletions(mut steps in vec(retrying_step(), 0..80)) {
        // The clients go on to new requests, in both directions.
        for (step, index) in steps.iter_mut().zip(0_i64..) {
            if let Step::Run(_, AddOnce(key), _) = step {
                *key = (-3_i64).pow(u32::try_from(*key + index / 8).expect("few steps"));
            }
        }
        steps.extend([Step::Sync, Step::Sync]);
        check_random_history(DataType::Counter, &steps);
    }
}

/// The absent node counts once in the first window, and never learns the deadline of that window.
#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_rate_limiter_does_not_grow_while_a_member_is_away_and_is_collected_in_the_end() {
    for (data_type, name) in [(DataType::KeyValue, ""), (DataType::Map, P)] {
        let mut cluster = Cluster::new(data_type, 3);
        cluster.run(&[run(0, Add(name)), Step::Sync, run(2, Add(name))]);
        let mut sizes = Vec::new();
        for window in 0..60 {
            let first = window % 2;
            let second = 1 - window % 2;
            cluster.run(&[
                run(first, Add(name)),
                Step::Pull(second, first),
                run(second, Add(name)),
                run(first, Expire(SHORT_MS)),
                Step::Pull(second, first),
                Step::Wait,
            ]);
            let mut row = Vec::new();
            grapevine_util::codec::encode_into(&cluster.nodes[0].entity(""), &mut row)
                .expect("a small row");
            sizes.push(row.len());
        }
        // Numbers get a few digits longer.
        assert!(sizes[59] <= sizes[19] + 16, "{sizes:?}");
        check_collected(&mut cluster);
    }
}

#[test]
fn each_offline_edit_observes_the_earlier_ones_of_its_request() {
    let edits = [
        vec![Remove(P), Set(P)],
        vec![Delete, Set(P)],
        vec![Set(Q), Set(Q), Remove(Q)],
        vec![Set(P); 25],
    ];
    for edits in edits {
        for (node, concurrent) in [(0, Set(Q)), (1, Set(Q)), (0, Expire(LONG_MS))] {
            Cluster::new(DataType::Map, 2).run(&[
                run(0, Put(P, SHORT_MS)),
                run(0, Set(Q)),
                Step::Pull(1, 0),
                // The second node lacks this write when it gets the edits.
                run(0, Set(Q)),
                Step::EditOffline(0, true, edits.clone()),
                run(0, concurrent),
                Step::Merge(node),
                Step::Sync,
                Step::CleanUp(0),
                Step::Wait,
            ]);
        }
    }
}

#[test]
fn an_offline_removal_keeps_a_member_that_the_client_has_not_read() {
    let removal = Step::EditOffline(0, true, vec![Remove(P)]);
    let steps = [run(0, Set(Q)), run(1, Set(P)), removal, Step::Sync];
    check_random_history(DataType::Set, &steps);
}

#[test]
fn an_offline_edit_joins_a_map_that_was_renewed_meanwhile() {
    let mut cluster = Cluster::new(DataType::Map, 2);
    cluster.run(&[
        run(0, Put(P, SHORT_MS)),
        Step::Sync,
        run(0, Expire(LONG_MS)),
    ]);
    // The last edits come after the deadline that the client has read.
    cluster.run(&[Step::EditOffline(1, true, vec![Set(Q); 25]), Step::Merge(0)]);
    let visible = cluster.nodes[0].visible(cluster.now_ms);
    assert_eq!(visible.map(|map| map.values.len()), Some(2));
}

#[test]
fn a_recovered_value_beats_its_deletion_and_loses_to_later_puts() {
    // The first node recovers. It may have collected the tombstone, and the third still has it.
    for collection in [Step::Wait, Step::CollectGarbage(0)] {
        let mut cluster = Cluster::new(DataType::KeyValue, 3);
        cluster.run(&[run(0, Put("", NEVER)), Step::Sync]);
        let backup = cluster.nodes[0].entity("");
        let old = cluster.nodes[0].visible(0);
        cluster.run(&[run(0, Delete), Step::Sync, Step::Wait, collection]);
        cluster.run(&[run(1, Put("", NEVER)), Step::Wait]);
        let [first, second, third] = &mut cluster.nodes[..] else {
            panic!("there are three nodes");
        };
        first.recover(&backup, false, cluster.now_ms);
        third.pull(first);
        assert_eq!([first.visible(0), third.visible(0)], [old.clone(), old]);
        let later = second.visible(0);
        first.pull(second);
        second.pull(first);
        assert_eq!(
            [first.visible(0), second.visible(0)],
            [later.clone(), later]
        );
    }
}

/// The deletion of a number writes a baseline under the same dot, which a clearing must not remove.
#[test]
fn a_late_put_wins_over_a_forgotten_deletion_of_a_number_on_all_nodes() {
    let mut cluster = Cluster::new(DataType::KeyValue, 3);
    cluster.run(&[run(0, Add("")), Step::Sync, Step::Evict(1)]);
    cluster.run(&[
        run(1, Put("", NEVER)),
        Step::Wait,
        run(0, Delete),
        Step::Pull(2, 0),
    ]);
    let [first, ship, third] = &mut cluster.nodes[..] else {
        panic!("there are three nodes");
    };
    let put = ship.visible(0);
    first.collect_garbage(first.vector().clone());
    ship.rejoin(first, RejoinCause::Evicted);
    for node in [first, third] {
        node.pull(ship);
        assert_eq!(node.visible(0), put);
        assert_eq!(node.batch.state().root(), ship.batch.state().root());
    }
}

#[test]
fn a_pushed_put_waits_for_the_delete_that_its_node_had_observed() {
    let mut cluster = Cluster::new(DataType::KeyValue, 3);
    cluster.run(&[
        run(0, Add("")),
        Step::Sync,
        run(0, Delete),
        Step::Pull(1, 0),
        run(1, Put("", NEVER)),
    ]);
    let (mut commit, _) = cluster.nodes.remove(1).batch.finish(0);
    let outcome = cluster.nodes[1]
        .batch
        .apply(commit.ops.pop().expect("the put"), commit.clock);
    assert_eq!(outcome.ok(), Some(grapevine_model::Outcome::Gap));
}

#[test]
fn a_collected_message_does_not_change_the_order_of_the_edits_of_evicted_nodes() {
    let mut cluster = Cluster::new(DataType::KeyValue, 3);
    cluster.run(&[
        Step::Evict(1),
        Step::Evict(2),
        run(1, Put("", NEVER)),
        run(2, Delete),
        Step::Wait,
    ]);
    // A topic with the name of the key is in the same partition.
    let id = Topic::new(KEY).expect("a valid name").request_id(&[0; 16]);
    let draft = MessageDraft::new("ann".into(), "hi".into()).expect("a valid message");
    let node = &mut cluster.nodes[0];
    let replica = ReplicaId::from_bytes([1; 16]);
    for is_post in [true, false] {
        let written = node.batch.write(&id, replica, cluster.now_ms, |edit| {
            Ok::<_, Infallible>(if is_post {
                vec![draft.post(edit.dot, edit.time)]
            } else {
                LwwMapView::new(edit.entity).remove(edit.dot)
            })
        });
        assert!(written.is_ok());
    }
    let stable = node.vector().clone();
    let ids = vec![id.clone()];
    let collect = Op::from_claim(id.partition(), Claim::Collect { stable, ids });
    assert!(
        node.batch
            .apply(collect, node.batch.state().clock())
            .is_ok()
    );
    assert!(node.batch.entity(&id).is_ok_and(|entity| entity.is_empty()));
    cluster.run(&[Step::Sync]);
}
