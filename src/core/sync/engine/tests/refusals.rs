//! Invalid messages from peers.

use super::*;

#[test]
fn a_peer_that_sends_an_invalid_message_is_disconnected() {
    let late = Timestamp::from_unix_ms(UNIX_MS + MAX_CLOCK_AHEAD_MS + 1);
    let foreign_partition = PartitionId::new(partition().get().wrapping_add(1));
    let wrong = [
        Message::Hello(info(ANN), Vec::new()),
        Message::Summaries {
            root: Root(1),
            partitions: Vec::new(),
        },
        Message::Summaries {
            root: Root(1),
            partitions: vec![PartitionSummary::default(); 256],
        },
        pull(0, &[(US, 1)], &[], None),
        push(vec![record(ANN, 0, 1), record(US, 0, 1)]),
        push(vec![record(ANN, 0, 1), record(ANN, 3, 3)]),
        push(vec![CommitRecord {
            partition: foreign_partition,
            ..record(ANN, 0, 1)
        }]),
        push(vec![CommitRecord {
            needs: [Dot::new(ANN, Seq::new(2))].into_iter().collect(),
            ..record(ANN, 1, 2)
        }]),
        Message::Push {
            clock: late,
            records: Vec::new(),
        },
        Message::Push {
            clock: Timestamp::ZERO,
            records: vec![record(ANN, 0, 1)],
        },
        delta(0, written(ANN, 1), &[(US, 1)], 5, None),
        delta(0, written(US, 1), &[(ANN, 1)], 5, None),
        delta(0, Vec::new(), &[(ANN, 1)], 5, Some(cursor(ANN, 1))),
        delta(
            0,
            vec![EntityCells {
                id: id(),
                fence: None,
                cells: Vec::new(),
            }],
            &[(ANN, 1)],
            5,
            None,
        ),
    ];
    for message in wrong {
        let mut bench = Bench::with_peers(&[ANN]);
        bench.receive(ANN, summaries(&[(ANN, 1)]));
        let commands = bench.receive(ANN, message.clone());
        assert!(disconnected(&commands), "{message:?}: {commands:?}");
        let root = bench.view.0.root();
        assert_eq!(
            bench.receive(ANN, Message::Probe { root }),
            [],
            "the peer counts as down from now on"
        );
    }
}

#[test]
fn a_page_that_does_not_fit_its_request_is_refused() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 2)]);
    bench.receive(ANN, summaries(&[(ANN, 1), (BOB, 2)]));
    let covered = delta(0, written(BOB, 1), &[(ANN, 1), (BOB, 2)], 5, None);
    assert!(disconnected(&bench.receive(ANN, covered)));

    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 3)]));
    let next = Some(cursor(ANN, 1));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 3)], 5, next));
    let back = delta(1, written(ANN, 2), &[(ANN, 2)], 6, None);
    assert!(
        disconnected(&bench.receive(ANN, back)),
        "its vector lacks earlier writes"
    );

    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 3)]));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 3)], 5, next));
    let still = delta(1, written(ANN, 2), &[(ANN, 3)], 5, next);
    assert!(
        disconnected(&bench.receive(ANN, still)),
        "its cursor does not advance"
    );
}

#[test]
fn writes_of_ours_that_we_never_made_start_a_new_incarnation() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 2)]);
    let commands = bench.receive(ANN, pull(0, &[(US, 9)], &[], None));
    assert!(
        matches!(
            commands.as_slice(),
            [
                EngineCommand::NewIncarnation,
                EngineCommand::Disconnect(ANN, _)
            ]
        ),
        "{commands:?}"
    );
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_vector_with_too_many_replicas_is_refused() {
    let mut bench = Bench::with_peers(&[ANN]);
    let replicas =
        (0..=crate::engine::peers::violation::MAX_VECTOR_ENTRIES as u128).map(u128::to_be_bytes);
    let entries: Vec<(ReplicaId, u64)> = replicas
        .map(|bytes| (ReplicaId::from_bytes(bytes), 1))
        .collect();
    assert!(disconnected(
        &bench.receive(ANN, pull(0, &entries, &[], None))
    ));
}
