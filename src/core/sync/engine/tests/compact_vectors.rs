//! Compact vectors from peers with other data than expected, and from peers that lie.

use grapevine_model::Table;

use super::*;

const INCARNATIONS: u64 = 100;

/// Returns the entries of ended incarnations, older than those of the tests.
fn past() -> Vec<(ReplicaId, u64)> {
    let incarnation = |number: u64| ReplicaId::from_bytes(u128::from(number).to_be_bytes());
    (1..=INCARNATIONS)
        .map(|number| (incarnation(number), 7))
        .collect()
}

fn and(past: &[(ReplicaId, u64)], more: &[(ReplicaId, u64)]) -> Vec<(ReplicaId, u64)> {
    [past, more].concat()
}

/// Returns a node with these entries and one peer. All entries are settled, so none is named for
/// being recent.
fn holding(entries: &[(ReplicaId, u64)]) -> Bench {
    let mut bench = Bench::with_peers(&[ANN]);
    let mut state = PartitionState::default();
    state.join(&vector(entries));
    state.vector.settle();
    bench.view.0.set(partition(), state);
    bench
}

/// Returns the request for a first page from a peer with the data `theirs`, which sends its vector
/// as `vector`.
fn pull_request(vector: CompactVector, theirs: &[(ReplicaId, u64)]) -> Message {
    let mut pull = pull(0, theirs, theirs, None);
    if let Message::Pull(DeltaRequest {
        vector: reported, ..
    }) = &mut pull
    {
        *reported = vector;
    }
    pull
}

fn unknown(page: u32, holds: &[(ReplicaId, u64)]) -> Message {
    Message::Unknown {
        id: PageId::new(0, page, partition()),
        unclaimed: false,
        table: Table::new(&vector(holds), [US, ANN]),
    }
}

fn vector_of(command: &EngineCommand) -> &CompactVector {
    match command {
        EngineCommand::Send(ANN, Message::Pull(DeltaRequest { vector, .. })) => vector,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_hash_that_fits_no_known_vector_is_answered_with_unknown() {
    let mut bench = holding(&past());
    let theirs = and(&past(), &[(ANN, 3), (BOB, 4)]);
    let reported = CompactVector::naming(&hashed(&theirs), [ANN]);
    let response = bench.receive(ANN, pull_request(reported, &theirs));
    // It gets a table of our vector. No page is served, and its vector is not recorded.
    assert_eq!(response, [EngineCommand::Send(ANN, unknown(0, &past()))]);
    assert_eq!(bench.statuses()[0].backlog, None);
    // Relative to the table, its vector is decoded, and the partition is pulled.
    let reported = CompactVector::beside(&hashed(&theirs), &Table::new(&vector(&past()), []), []);
    let response = bench.receive(ANN, pull_request(reported, &theirs));
    let [EngineCommand::Serve(ANN, Request::Page(request)), pulled] = response.as_slice() else {
        panic!("{response:?}");
    };
    assert_eq!(request.base, vector(&theirs));
    assert!(vector_of(pulled).resolve(&hashed(&theirs)).is_some());
}

#[test]
fn a_request_that_a_peer_cannot_decode_is_sent_in_full_the_third_time() {
    let ours = and(&past(), &[(US, 1)]);
    let mut bench = holding(&ours);
    let first = bench.receive(ANN, summaries(&and(&past(), &[(BOB, 4)])));
    let [first] = first.as_slice() else {
        panic!("{first:?}");
    };
    let theirs = and(&past()[..40], &[(BOB, 4)]);
    assert_eq!(vector_of(first).resolve(&hashed(&theirs)), None);
    // With the peer's table, the second request can be decoded, unless the peer's vector changes in
    // the meantime.
    let second = bench.receive(ANN, unknown(0, &theirs));
    let [second] = second.as_slice() else {
        panic!("{second:?}");
    };
    let meant = vector_of(second).resolve(&hashed(&theirs));
    assert_eq!(meant, Some(hashed(&ours)));
    // The third request is in full. A peer that cannot decode that lies.
    assert_eq!(bench.receive(ANN, unknown(0, &theirs)), [], "late");
    let third = bench.receive(ANN, unknown(1, &theirs));
    let [third] = third.as_slice() else {
        panic!("{third:?}");
    };
    assert_eq!(*vector_of(third), CompactVector::whole(&vector(&ours)));
    assert!(disconnected(&bench.receive(ANN, unknown(2, &theirs))));
}

#[test]
fn a_repeated_request_for_a_first_page_reports_a_vector_too() {
    // Writes that only the peer has are pulled, also if its first request could not be decoded.
    let mut bench = holding(&past());
    let theirs = and(&past(), &[(BOB, 4)]);
    bench.receive(
        ANN,
        pull_request(CompactVector::naming(&hashed(&theirs), []), &theirs),
    );
    let mut again = pull_request(CompactVector::whole(&vector(&theirs)), &theirs);
    if let Message::Pull(DeltaRequest {
        id: PageId { page, .. },
        ..
    }) = &mut again
    {
        *page = 1;
    }
    let response = bench.receive(ANN, again);
    assert!(
        matches!(
            response[..],
            [EngineCommand::Serve(..), EngineCommand::Send(..)]
        ),
        "{response:?}"
    );
}

#[test]
fn a_base_with_a_false_hash_is_refused() {
    let mut bench = holding(&past());
    let theirs = &past()[..50];
    let mut pull = pull(0, theirs, theirs, None);
    if let Message::Pull(DeltaRequest { base, .. }) = &mut pull {
        // A guess would decode it as our whole vector.
        *base = CompactVector::naming(&hashed(&past()[..99]), []);
    }
    let response = bench.receive(ANN, pull);
    assert!(
        matches!(
            response[..],
            [EngineCommand::Send(ANN, Message::Unknown { .. })]
        ),
        "{response:?}"
    );
}

#[test]
fn an_answer_with_a_false_hash_is_requested_again_in_full_and_only_once() {
    let mut bench = holding(&past());
    let theirs = and(&past(), &[(ANN, 1)]);
    bench.receive(ANN, summaries(&theirs));
    let page = |page, compact_vector: CompactVector| {
        let mut delta = delta(page, written(ANN, 1), &[], 5, None);
        if let Message::Delta { delta, .. } = &mut delta {
            delta.vector = compact_vector;
        }
        delta
    };
    let lie = CompactVector::naming(&hashed(&and(&theirs, &[(BOB, 9)])), [ANN]);
    // The page is requested again, in full, and only once.
    let again = bench.receive(ANN, page(0, lie.clone()));
    assert!(
        matches!(
            again[..],
            [EngineCommand::Send(
                ANN,
                Message::Pull(DeltaRequest {
                    id: PageId { page: 1, .. },
                    hints: EncodingHints { whole: true, .. },
                    ..
                })
            )]
        ),
        "{again:?}"
    );
    let mut other = holding(&past());
    other.receive(ANN, summaries(&theirs));
    other.receive(ANN, page(0, lie.clone()));
    assert!(disconnected(&other.receive(ANN, page(1, lie))));
    let truth = CompactVector::against(&hashed(&theirs), &hashed(&past()));
    let claim = Claim::Absorb {
        vector: vector(&theirs),
        frontier: Frontier::default(),
    };
    assert_eq!(
        bench.receive(ANN, page(1, truth)),
        [apply(0, written(ANN, 1), claim)]
    );
}

#[test]
fn an_empty_node_is_not_sent_a_vector_in_full() {
    let mut bench = holding(&past());
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert_eq!(bench.receive(ANN, unknown(0, &[])), []);
    // An empty node that gets a request wants everything.
    let mut bench = holding(&[]);
    let reported = CompactVector::naming(&hashed(&past()), []);
    let response = bench.receive(ANN, pull_request(reported, &past()));
    assert!(
        matches!(
            response[..],
            [
                EngineCommand::Send(ANN, Message::Unknown { .. }),
                EngineCommand::Send(ANN, Message::Pull { .. })
            ]
        ),
        "{response:?}"
    );
}

#[test]
fn a_frontier_that_cannot_be_decoded_is_requested_in_full() {
    let mut bench = holding(&past());
    bench.collect(&past()[..60]);
    bench.receive(ANN, summaries(&and(&past(), &[(ANN, 1)])));
    let theirs = HashedVector::new(vector(&past()[..61]));
    let page = |page, frontier: CompactVector| {
        let mut delta = delta(page, Vec::new(), &past(), 5, None);
        if let Message::Delta { delta, .. } = &mut delta {
            delta.frontier = Some(CompactFrontier {
                vector: frontier,
                rank: Rank::at(clock()),
            });
        }
        delta
    };
    let again = bench.receive(ANN, page(0, CompactVector::naming(&theirs, [])));
    assert!(
        matches!(
            again[..],
            [EngineCommand::Send(
                ANN,
                Message::Pull(DeltaRequest {
                    id: PageId { page: 1, .. },
                    ..
                })
            )]
        ),
        "{again:?}"
    );
    // In full, it can be decoded. Nothing is missing, so the pull is complete.
    bench.now_ms += RECHECK_PERIOD_MS;
    let done = bench.receive(ANN, page(1, CompactVector::whole(theirs.vector())));
    assert_eq!((done, bench.statuses()[0].pending), (vec![], 0));
}
