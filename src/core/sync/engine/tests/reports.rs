//! Reports: when they are made, to whom they are relayed, and what they cause.

use super::*;

/// Returns the receiver and the origins of each batch of reports.
fn batches(commands: &[EngineCommand]) -> Vec<(ReplicaId, Vec<ReplicaId>)> {
    let batch = |command: &EngineCommand| match command {
        EngineCommand::Send(to, Message::Reports(reports)) => {
            Some((*to, reports.iter().map(|report| report.origin).collect()))
        }
        _ => None,
    };
    commands.iter().filter_map(batch).collect()
}

/// Returns a node whose peers have its first report.
fn reported(config: EngineConfig, peers: &[ReplicaId]) -> Bench {
    let mut bench = Bench::new(config);
    for peer in peers {
        bench.step(Event::PeerUp(info(*peer)));
    }
    assert_eq!(batches(&bench.step(Event::Tick)).len(), peers.len());
    bench
}

#[test]
fn nodes_that_agree_send_nothing_until_the_refresh() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    bench.reports_vector(ANN, &[]);
    for _ in 0..400 {
        bench.now_ms += 1_000;
        assert_eq!(bench.step(Event::Tick), []);
    }
    bench.now_ms = EngineConfig::default().refresh_period_ms;
    assert_eq!(batches(&bench.step(Event::Tick)), [(ANN, vec![US])]);
}

#[test]
fn a_metered_link_carries_the_reports_on_changes_once_a_minute() {
    for (is_leaf, expected) in [(false, 120), (true, 2)] {
        let config = EngineConfig {
            is_leaf,
            ..EngineConfig::default()
        };
        let mut bench = reported(config, &[ANN]);
        let mut sent = 0;
        for seq in 1..=120 {
            bench.hold(&[(US, seq)]);
            bench.now_ms += 1_000;
            sent += bench.step(Event::Tick).len();
        }
        assert_eq!(sent, expected);
    }
}

#[test]
fn a_report_is_relayed_only_to_peers_without_a_link_to_its_origin() {
    let mut bench = reported(EngineConfig::default(), &[ANN, BOB]);
    bench.reports_vector(ANN, &[]);
    assert_eq!(
        batches(&bench.step(Event::Tick)),
        [],
        "Bob has just connected"
    );
    bench.now_ms += EngineConfig::default().report_period_ms;
    assert_eq!(batches(&bench.step(Event::Tick)), [(BOB, vec![ANN])]);
    for (origin, other) in [(ANN, BOB), (BOB, ANN)] {
        let mut report = bench.report(origin, &[]);
        report.links.push(other);
        bench.receive(origin, Message::Reports(vec![report]));
    }
    assert_eq!(batches(&bench.step(Event::Tick)), []);
}

#[test]
fn an_older_report_does_not_replace_a_newer_one() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    let old = bench.report(BOB, &[(BOB, 1)]);
    let new = bench.report(BOB, &[(BOB, 3)]);
    for report in [new, old] {
        bench.receive(ANN, Message::Reports(vec![report]));
    }
    assert_eq!(
        bench.statuses()[1].backlog.map(|backlog| backlog.incoming),
        Some(3)
    );
}

#[test]
fn a_node_that_keeps_its_incarnation_reports_above_its_last_serial() {
    let config = EngineConfig {
        last_report_serial: 2 * UNIX_MS,
        ..EngineConfig::default()
    };
    let bench = reported(config, &[ANN]);
    assert!(bench.engine.last_report_serial() > 2 * UNIX_MS);
}

#[test]
fn a_node_that_went_back_to_a_snapshot_reports_above_its_old_serial() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    let old = Report {
        serial: 2 * UNIX_MS,
        ..bench.report(US, &[])
    };
    bench.receive(ANN, Message::Reports(vec![old]));
    let commands = bench.step(Event::Tick);
    let [EngineCommand::Send(ANN, Message::Reports(sent))] = &commands[..] else {
        panic!("{commands:?}");
    };
    assert!(sent[0].serial > 2 * UNIX_MS);
}

#[test]
fn a_reported_write_is_pulled_only_if_its_push_does_not_arrive() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    bench.reports_vector(ANN, &[(ANN, 3)]);
    assert_eq!(bench.tick(500), []);
    for seq in 1..=2 {
        bench.hold(&[(ANN, seq)]);
        assert_eq!(bench.tick(500), [], "pushes are still arriving");
    }
    let request = pull(0, &[(ANN, 2)], &[(ANN, 2)], None);
    assert_eq!(bench.tick(500), [EngineCommand::Send(ANN, request)]);
}

#[test]
fn a_peer_with_other_writes_of_an_ended_incarnation_is_probed() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    bench.reports_vector(ANN, &[(ReplicaId::from_bytes([9; 16]), 1)]);
    assert_eq!(bench.tick(500), []);
    let probe = Message::Probe { root: Root(0) };
    assert_eq!(bench.tick(500), [EngineCommand::Send(ANN, probe)]);
}

#[test]
fn a_backlog_that_does_not_shrink_is_stalled() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    bench.hold(&[(US, 5)]);
    bench.reports_vector(ANN, &[(US, 1)]);
    for _ in 0..STALLED_AFTER_MS / 1_000 {
        assert!(!bench.statuses()[0].is_stalled);
        bench.tick(1_000);
    }
    assert!(bench.statuses()[0].is_stalled);
    bench.reports_vector(ANN, &[(US, 2)]);
    bench.tick(1_000);
    assert!(!bench.statuses()[0].is_stalled);
}

#[test]
fn a_report_that_is_not_sorted_is_refused() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    let mut report = bench.report(ANN, &[]);
    report.links = vec![BOB, US];
    assert!(disconnected(
        &bench.receive(ANN, Message::Reports(vec![report]))
    ));
}

#[test]
fn a_poll_is_answered_when_its_origin_is_reachable_again() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    let poll = Report {
        poll: Some(7),
        links: vec![ANN],
        ..bench.report(BOB, &[])
    };
    bench.receive(ANN, Message::Reports(vec![poll]));
    bench.tick(1_000);
    let mut relay = bench.report(ANN, &[]);
    relay.links.push(BOB);
    bench.receive(ANN, Message::Reports(vec![relay]));
    bench.now_ms += 1_000;
    let commands = bench.step(Event::Tick);
    let [EngineCommand::Send(ANN, Message::Reports(sent))] = &commands[..] else {
        panic!("{commands:?}");
    };
    assert_eq!(sent[0].polls_seen, [(BOB, 7)]);
}

#[test]
fn a_page_survives_the_longest_silence_of_a_metered_link() {
    let config = EngineConfig {
        is_leaf: true,
        ..EngineConfig::default()
    };
    let mut bench = reported(config, &[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert_eq!(bench.tick(90_000), []);
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(ANN, page).len(), 1);
}

#[test]
fn a_long_push_of_one_peer_does_not_delay_pulls_from_another() {
    let mut bench = reported(EngineConfig::default(), &[ANN, BOB]);
    bench.reports_vector(ANN, &[(ANN, 1)]);
    let activity = Activity {
        push: true,
        ..Activity::default()
    };
    let mut tick = |pushing| {
        bench.step(Event::Activity(pushing, activity));
        bench.tick(500).len()
    };
    assert_eq!([ANN, ANN, BOB].map(&mut tick), [0, 0, 1]);
}

#[test]
fn uncovered_cells_of_a_peer_are_fetched_only_when_it_no_longer_pulls() {
    let mut bench = reported(EngineConfig::default(), &[ANN]);
    let mut open = State::default();
    let partition_state = PartitionState {
        unclaimed: 1,
        ..PartitionState::default()
    };
    open.set(partition(), partition_state);
    for (catching_up, probes) in [(true, 0), (false, 1)] {
        let report = Report {
            catching_up,
            ..bench.report_of(ANN, open.clone())
        };
        bench.receive(ANN, Message::Reports(vec![report]));
        assert_eq!(bench.tick(500).len() + bench.tick(500).len(), probes);
    }
}
