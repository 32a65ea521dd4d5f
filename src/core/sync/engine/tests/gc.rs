//! When garbage can be collected, and which members block it.

use std::collections::BTreeSet;

use super::*;

fn member_list(members: &[ReplicaId]) -> Event {
    Event::MemberList(MemberListRead {
        members: Arc::new(members.iter().copied().collect::<BTreeSet<_>>()),
        evicted: Arc::default(),
        read: VersionVector::default(),
        alone: false,
    })
}

impl Bench {
    /// Advances the time by a round, and returns the collections that begin in it.
    fn cycle(&mut self) -> Vec<EngineCommand> {
        self.now_ms += EngineConfig::default().collect_period_ms;
        let mut commands = self.step(Event::Tick);
        commands.retain(|command| matches!(command, EngineCommand::Collect { .. }));
        commands
    }

    fn blocked_ms(&self) -> Vec<u64> {
        let status = self.engine.gc_status(&self.view, self.now());
        status.blocked_by.iter().map(|by| by.blocked_ms).collect()
    }

    fn blocked(&self) -> Vec<(ReplicaId, BlockCause)> {
        let status = self.engine.gc_status(&self.view, self.now());
        let by = status.blocked_by.iter();
        by.map(|by| (by.replica, by.why)).collect()
    }
}

fn collect(entries: &[(ReplicaId, u64)]) -> Vec<EngineCommand> {
    vec![EngineCommand::Collect {
        partition: partition(),
        stable: vector(entries),
    }]
}

/// Returns a node with five writes of its own, some of them removals, that has met both other
/// members.
fn met() -> Bench {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.step(member_list(&[US, ANN, BOB]));
    let root = bench.view.0.root();
    bench.receive(ANN, Message::InSync { root });
    bench.hold(&[(US, 5)]);
    bench.collect(&[]);
    bench
}

#[test]
fn nothing_is_collected_before_every_member_has_reported() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(BOB, BlockCause::Silent)]);
    bench.reports_vector(BOB, &[(US, 3)]);
    assert_eq!(bench.cycle(), collect(&[(US, 3)]));
    assert_eq!(bench.step(Event::Collected(partition(), true)), []);
    assert_eq!(bench.blocked(), []);
}

#[test]
fn a_report_outlives_a_disconnect_and_is_forgotten_after_a_reconnect() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 4)]);
    bench.step(Event::PeerDown(BOB));
    assert_eq!(bench.cycle(), collect(&[(US, 4)]));
    bench.step(Event::Collected(partition(), true));
    bench.step(Event::PeerUp(info(BOB)));
    bench.hold(&[(US, 6)]);
    bench.reports_vector(ANN, &[(US, 6)]);
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(BOB, BlockCause::Silent)]);
}

#[test]
fn a_member_with_writes_that_we_lack_blocks_collection() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5), (BOB, 1)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(ANN, BlockCause::Ahead)]);
    bench.hold(&[(BOB, 1)]);
    bench.step(Event::PeerDown(ANN));
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
}

#[test]
fn a_member_with_uncovered_cells_blocks_collection() {
    let mut bench = met();
    let mut open = bench.view.0.clone();
    let mut partition_state = PartitionState::clone(open.partition(partition()));
    partition_state.unclaimed = 1;
    open.set(partition(), partition_state);
    let report = bench.report_of(ANN, open);
    bench.receive(ANN, Message::Reports(vec![report]));
    bench.reports_vector(BOB, &[(US, 5)]);
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(ANN, BlockCause::Open)]);
}

#[test]
fn a_newer_report_replaces_the_older_one() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 2)]);
    assert_eq!(bench.cycle(), collect(&[(US, 2)]));
}

#[test]
fn nothing_is_collected_before_a_member_was_met_unless_there_are_no_seeds() {
    let mut bench = Bench::new(EngineConfig::default());
    bench.hold(&[(US, 5)]);
    bench.collect(&[]);
    assert_eq!(bench.cycle(), [], "the member list is not known yet");
    bench.step(member_list(&[US]));
    assert_eq!(bench.cycle(), []);
    bench.step(Event::MemberList(MemberListRead {
        members: Arc::new(BTreeSet::from([US])),
        evicted: Arc::default(),
        read: VersionVector::default(),
        alone: true,
    }));
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
}

#[test]
fn an_unchanged_partition_is_not_collected_again() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
    assert_eq!(bench.cycle(), [], "one collection at a time");
    bench.step(Event::Collected(partition(), true));
    assert_eq!(bench.cycle(), []);
    let mut changed = PartitionState::clone(bench.view.0.partition(partition()));
    changed.change_count += 1;
    bench.view.0.set(partition(), changed);
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
}

#[test]
fn nothing_is_collected_while_the_partition_is_pulled() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    bench.receive(ANN, summaries(&[(US, 5), (ANN, 1)]));
    bench.hold(&[(ANN, 1)]);
    assert_eq!(bench.cycle(), []);
}

#[test]
fn a_member_that_knows_members_unknown_to_us_blocks_collection() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    let report = bench.report_of(BOB, state(PartitionId::member_list(), &[(BOB, 1)]));
    bench.receive(BOB, Message::Reports(vec![report]));
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(BOB, BlockCause::Ahead)]);
}

#[test]
fn a_collection_that_the_store_refused_is_repeated() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
    bench.step(Event::Collected(partition(), false));
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
}

#[test]
fn collection_waits_for_the_uncommitted_pages_of_an_abandoned_pull() {
    let mut bench = met();
    bench.receive(ANN, summaries(&[(US, 5), (BOB, 1)]));
    let reported = [(US, 5), (BOB, 1)];
    let page = delta(0, written(BOB, 1), &reported, 5, Some(cursor(BOB, 1)));
    let commands = bench.receive(ANN, page);
    let ticket = commands.iter().find_map(|command| match command {
        EngineCommand::Apply { ticket, .. } => Some(*ticket),
        _ => None,
    });
    bench.step(Event::PeerDown(ANN));
    bench.step(Event::PeerUp(info(ANN)));
    bench.hold(&[(US, 5), (BOB, 1)]);
    bench.reports_vector(ANN, &[(US, 5), (BOB, 1)]);
    bench.reports_vector(BOB, &[(US, 5), (BOB, 1)]);
    assert_eq!(bench.cycle(), []);
    let ticket = ticket.expect("the page waits to be committed");
    bench.step(Event::Applied(ticket, Outcome::Covered));
    assert_eq!(bench.cycle(), collect(&[(US, 5), (BOB, 1)]));
}

#[test]
fn a_member_that_went_away_blocks_only_what_came_later() {
    let mut bench = met();
    bench.reports_vector(ANN, &[(US, 5)]);
    bench.reports_vector(BOB, &[(US, 5)]);
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
    bench.step(Event::Collected(partition(), true));
    bench.step(Event::PeerDown(BOB));
    let heard_ms = bench.now_ms;
    bench.cycle();
    assert_eq!(bench.blocked(), [], "it has all our writes");
    bench.now_ms += 400_000;
    bench.hold(&[(US, 9)]);
    bench.collect(&[]);
    bench.reports_vector(ANN, &[(US, 9)]);
    bench.cycle();
    assert_eq!(bench.blocked(), [(BOB, BlockCause::Silent)]);
    assert_eq!(bench.blocked_ms(), [bench.now_ms - heard_ms]);
}

#[test]
fn a_connected_member_that_lacks_our_writes_for_long_is_reported_as_behind() {
    let mut bench = met();
    let mut named_after = None;
    for cycle in 5..50 {
        bench.hold(&[(US, cycle)]);
        bench.reports_vector(ANN, &[(US, cycle - 1)]);
        bench.reports_vector(BOB, &[(US, 5)]);
        if !bench.cycle().is_empty() {
            bench.step(Event::Collected(partition(), true));
        }
        match bench.blocked()[..] {
            [] => assert_eq!(named_after, None),
            [(BOB, BlockCause::Behind)] => {
                named_after.get_or_insert(cycle - 5);
            }
            ref others => panic!("{others:?}"),
        }
    }
    assert!(
        named_after.is_some_and(
            |cycles| cycles * 5_000 <= 2 * crate::engine::gc::stability::BEHIND_AFTER_MS
        ),
        "{named_after:?}"
    );
}

#[test]
fn a_node_that_met_no_member_names_the_absent_ones_or_itself() {
    let mut bench = Bench::new(EngineConfig::default());
    bench.hold(&[(US, 5)]);
    bench.collect(&[]);
    bench.step(member_list(&[US, ANN]));
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(ANN, BlockCause::Silent)]);
    bench.step(member_list(&[US]));
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(US, BlockCause::Unmet)]);
}

#[test]
fn a_report_from_before_an_eviction_does_not_count_if_the_eviction_came_in_parts() {
    let mut bench = met();
    let report = |bench: &mut Bench| Report {
        settled: true,
        ..bench.report_of(ANN, bench.view.0.clone())
    };
    let evict = |bench: &mut Bench, members: &[ReplicaId]| {
        let by = EvictionId {
            by: uuid::Uuid::nil(),
            mark: 0,
        };
        bench.step(Event::MemberList(MemberListRead {
            members: Arc::new(members.iter().copied().collect()),
            evicted: Arc::new([(uuid::Uuid::max(), [by].into())].into()),
            read: bench
                .view
                .partition(PartitionId::member_list())
                .vector
                .clone(),
            alone: false,
        }));
    };
    bench.step(Event::PeerDown(BOB));
    let before = report(&mut bench);
    bench.receive(ANN, Message::Reports(vec![before]));
    // The cells of the eviction are stored, and then the vector covers them.
    evict(&mut bench, &[US, ANN, BOB]);
    let mut claimed = PartitionState::default();
    claimed.advance(ANN, Seq::new(1));
    bench.view.0.set(PartitionId::member_list(), claimed);
    evict(&mut bench, &[US, ANN]);
    assert_eq!(bench.cycle(), []);
    assert_eq!(bench.blocked(), [(ANN, BlockCause::UnawareOfEviction)]);
    let after = report(&mut bench);
    bench.receive(ANN, Message::Reports(vec![after]));
    assert_eq!(bench.cycle(), collect(&[(US, 5)]));
}

#[test]
fn a_report_counts_although_it_does_not_know_a_newer_member() {
    let mut bench = met();
    let new = ReplicaId::from_bytes([9; 16]);
    bench.hold(&[(new, 1)]);
    bench.step(member_list(&[US, ANN, new]));
    bench.step(Event::PeerDown(BOB));
    bench.reports_vector(ANN, &[(US, 4)]);
    let report = bench.report_of(new, bench.view.0.clone());
    bench.step(Event::Reports(vec![report]));
    assert_eq!(bench.cycle(), collect(&[(US, 4)]));
}
