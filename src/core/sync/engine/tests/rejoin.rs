//! Rejoining a partition.

use grapevine_model::{CellName, EntityState, LeafScope, Rejoin, RejoinKind};

use super::*;

fn behind(theirs: &[(ReplicaId, u64)], collected: &[(ReplicaId, u64)]) -> Message {
    Message::Behind {
        id: PageId::new(0, 0, partition()),
        vector: CompactVector::whole(&vector(theirs)),
        frontier: compact_frontier(collected),
    }
}

fn rejoin_pull(page: u32, ours: &[(ReplicaId, u64)], cursor: Option<EntityId>) -> Message {
    Message::RejoinPull {
        id: PageId::new(1, page, partition()),
        vector: CompactVector::whole(&vector(ours)),
        cursor,
        hints: EncodingHints {
            has_earlier_vector: page > 0,
            ..EncodingHints::default()
        },
    }
}

/// Returns the name of the only cell of a write.
fn name(replica: ReplicaId, seq: u64) -> CellName {
    let FieldCell { field, mut cell } = written(ANN, 1).remove(0).cells.remove(0);
    cell.dot = Dot::new(replica, Seq::new(seq));
    CellName::new(&field, &cell)
}

fn entity_state(id: &EntityId, replica: ReplicaId, seq: u64) -> EntityState {
    let cells = written(replica, seq).remove(0).cells;
    EntityState {
        id: id.clone(),
        fence: None,
        names: vec![name(replica, seq)],
        cells,
    }
}

fn state(
    page: u32,
    entities: Vec<EntityState>,
    theirs: &[(ReplicaId, u64)],
    collected: &[(ReplicaId, u64)],
    next: Option<EntityId>,
) -> Message {
    Message::State {
        id: PageId::new(1, page, partition()),
        clock: clock(),
        state: CompactState {
            entities,
            vector: CompactVector::whole(&vector(theirs)),
            frontier: compact_frontier(collected),
            next,
        },
    }
}

/// Returns two entities of the partition, in order.
fn two() -> [EntityId; 2] {
    let mut ids = (0..)
        .map(|number| EntityId::new(Collection::Kv, format!("k{number:05}")).expect("short"))
        .filter(|id| id.partition() == partition());
    [ids.next().expect("many"), ids.next().expect("many")]
}

/// Returns a node that was away and is behind the GC frontier of a peer.
fn returned() -> Bench {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 1)]);
    bench.receive(ANN, summaries(&[(ANN, 5)]));
    assert_eq!(
        bench.receive(ANN, behind(&[(ANN, 5)], &[(ANN, 4)])),
        [EngineCommand::Send(ANN, rejoin_pull(0, &[(US, 1)], None))]
    );
    bench
}

#[test]
fn a_rejoin_claims_the_vector_of_its_first_page_and_the_cells_of_all_pages() {
    let mut bench = returned();
    let [one, two] = two();
    let first = state(
        0,
        vec![entity_state(&one, ANN, 2)],
        &[(ANN, 5)],
        &[(ANN, 4)],
        Some(one.clone()),
    );
    let cells = |id: &EntityId, seq| {
        vec![EntityCells {
            id: id.clone(),
            fence: None,
            cells: written(ANN, seq).remove(0).cells,
        }]
    };
    assert_eq!(
        bench.receive(ANN, first),
        [
            apply(0, cells(&one, 2), Claim::Nothing),
            EngineCommand::Send(ANN, rejoin_pull(1, &[(US, 1)], Some(one.clone()))),
        ]
    );
    let last = state(
        1,
        vec![entity_state(&two, ANN, 7)],
        &[(ANN, 9)],
        &[(ANN, 8)],
        None,
    );
    assert_eq!(
        bench.receive(ANN, last),
        [apply(1, cells(&two, 7), Claim::Nothing)]
    );
    assert_eq!(bench.step(Event::Applied(Ticket(0), Outcome::Applied)), []);
    let rejoin = Rejoin {
        vector: vector(&[(ANN, 5)]),
        frontier: frontier(&[(ANN, 5)]),
        stored: vec![(one, vec![name(ANN, 2)]), (two, vec![name(ANN, 7)])],
        rewrites_others: false,
        returning: false,
        kind: RejoinKind::Merge,
        rewrite: None,
    };
    assert_eq!(
        bench.step(Event::Applied(Ticket(1), Outcome::Applied)),
        [apply(2, Vec::new(), Claim::Rejoin(Box::new(rejoin)))]
    );
    bench.now_ms += RECHECK_PERIOD_MS;
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::Applied(Ticket(2), Outcome::Applied)),
        [EngineCommand::Send(ANN, Message::Probe { root })]
    );
}

#[test]
fn of_two_nodes_behind_each_other_the_one_with_the_smaller_id_rejoins_first() {
    // Our id is smaller, so this node goes first. It also writes again what only the peer has,
    // because the peer is about to drop it.
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 3)]);
    bench.collect(&[(US, 2)]);
    bench.receive(ANN, summaries(&[(ANN, 5)]));
    let began = bench.receive(ANN, behind(&[(ANN, 5)], &[(ANN, 4)]));
    let mut request = rejoin_pull(0, &[(US, 3)], None);
    if let Message::RejoinPull { hints, .. } = &mut request {
        hints.frontier = hashed(&[(US, 2)]).hash();
    }
    assert_eq!(began, [EngineCommand::Send(ANN, request)]);
    let [one, _] = two();
    let page = state(
        0,
        vec![entity_state(&one, ANN, 5)],
        &[(ANN, 5)],
        &[(ANN, 4)],
        None,
    );
    bench.receive(ANN, page);
    let claim = bench.step(Event::Applied(Ticket(0), Outcome::Applied));
    let [EngineCommand::Apply { op, .. }] = claim.as_slice() else {
        panic!("{claim:?}");
    };
    assert!(
        matches!(&op.claim, Claim::Rejoin(rejoin) if rejoin.rewrites_others),
        "{op:?}"
    );
    // A peer with a smaller id goes first.
    let small = ReplicaId::from_bytes([0; 16]);
    let mut bench = Bench::with_peers(&[small]);
    bench.hold(&[(US, 3)]);
    bench.collect(&[(US, 2)]);
    bench.receive(small, summaries(&[(ANN, 5)]));
    assert_eq!(bench.receive(small, behind(&[(ANN, 5)], &[(ANN, 4)])), []);
}

#[test]
fn an_interrupted_rejoin_claims_nothing() {
    let mut bench = returned();
    let [one, _] = two();
    let next = Some(one.clone());
    bench.receive(
        ANN,
        state(0, vec![entity_state(&one, ANN, 2)], &[(ANN, 5)], &[], next),
    );
    bench.step(Event::PeerDown(ANN));
    assert_eq!(bench.step(Event::Applied(Ticket(0), Outcome::Applied)), []);
    bench.step(Event::PeerUp(info(ANN)));
    assert_eq!(
        bench.receive(ANN, state(1, Vec::new(), &[(ANN, 5)], &[], None)),
        []
    );
}

#[test]
fn a_behind_message_that_answers_no_pull_is_ignored() {
    let mut bench = Bench::with_peers(&[ANN]);
    assert_eq!(bench.receive(ANN, behind(&[(ANN, 5)], &[(ANN, 4)])), []);
}

#[test]
fn one_partition_is_rejoined_at_a_time_and_a_stalled_rejoin_is_abandoned() {
    let mut bench = returned();
    bench.receive(ANN, summaries(&[(ANN, 5)]));
    bench.now_ms = EngineConfig::default().stalled_after_ms;
    bench.step(Event::Tick);
    let [one, _] = two();
    let late = state(
        0,
        vec![entity_state(&one, ANN, 2)],
        &[(ANN, 5)],
        &[(ANN, 4)],
        None,
    );
    assert_eq!(bench.receive(ANN, late), []);
}

#[test]
fn invalid_states_are_refused() {
    let [one, two] = two();
    let elsewhere = (0..1_000)
        .map(|number| EntityId::new(Collection::Kv, format!("e{number}")).expect("short"))
        .find(|id| id.partition() != partition())
        .expect("many");
    let entity = |dots: &[(ReplicaId, u64)]| EntityState {
        id: one.clone(),
        fence: None,
        names: dots
            .iter()
            .map(|(replica, seq)| name(*replica, *seq))
            .collect(),
        cells: Vec::new(),
    };
    let good = || entity_state(&one, ANN, 2);
    let with_cells = |state: EntityState| EntityState {
        cells: written(ANN, 2).remove(0).cells,
        ..state
    };
    let reported = [(ANN, 5)];
    let wrong = [
        state(
            0,
            vec![entity_state(&two, ANN, 1), good()],
            &reported,
            &[],
            None,
        ),
        state(0, vec![good(), good()], &reported, &[], None),
        state(
            0,
            vec![entity_state(&elsewhere, ANN, 1)],
            &reported,
            &[],
            None,
        ),
        state(0, vec![entity(&[])], &reported, &[], None),
        state(0, vec![entity(&[(ANN, 0)])], &reported, &[], None),
        state(0, vec![entity(&[(ANN, 2), (ANN, 1)])], &reported, &[], None),
        state(0, vec![entity(&[(ANN, 2), (ANN, 2)])], &reported, &[], None),
        state(0, vec![entity(&[(US, 9)])], &reported, &[], None),
        state(
            0,
            vec![with_cells(entity(&[(ANN, 3)]))],
            &reported,
            &[],
            None,
        ),
        state(0, vec![good()], &[(US, 9)], &[], None),
        state(0, vec![good()], &reported, &[(ANN, 6)], None),
        state(0, vec![good()], &reported, &[], Some(two.clone())),
        state(0, Vec::new(), &reported, &[], Some(one.clone())),
    ];
    for message in wrong {
        let mut bench = returned();
        let commands = bench.receive(ANN, message.clone());
        assert!(disconnected(&commands), "{message:?}: {commands:?}");
    }
    let mut bench = returned();
    let next = Some(one.clone());
    bench.receive(ANN, state(0, vec![good()], &reported, &[], next));
    let back = bench.receive(
        ANN,
        state(1, vec![entity_state(&two, ANN, 3)], &[(ANN, 4)], &[], None),
    );
    assert!(disconnected(&back), "its vector lacks earlier writes");
    let mut bench = returned();
    bench.receive(ANN, summaries(&[(ANN, 5)]));
    let above = Message::Behind {
        id: PageId::new(1, 0, partition()),
        vector: CompactVector::whole(&vector(&[(ANN, 5)])),
        frontier: compact_frontier(&[(ANN, 6)]),
    };
    assert_eq!(bench.receive(ANN, above), [], "it answers no pull");
}

#[test]
fn a_request_for_the_whole_state_is_served() {
    let mut bench = Bench::with_peers(&[ANN]);
    let [one, _] = two();
    let commands = bench.receive(ANN, rejoin_pull(0, &[(ANN, 1)], Some(one.clone())));
    let request = StateRequest {
        filter: None,
        id: PageId::new(1, 0, partition()),
        cursor: Some(one),
        vector_encoding: vector_encoding(&[(ANN, 1)]),
    };
    assert_eq!(
        commands,
        [EngineCommand::Serve(ANN, Request::State(request))]
    );
}

#[test]
fn a_rejoin_ends_without_a_claim_if_the_scope_changes_between_its_pages() {
    let mut bench = returned();
    let [one, _] = two();
    let entities = vec![entity_state(&one, ANN, 2)];
    let old_scope = [(ANN, 5), (BOB, 1), (LeafScope::MARK, 1)];
    bench.receive(ANN, state(0, entities, &old_scope, &[(ANN, 4)], Some(one)));
    bench.step(Event::Applied(Ticket(0), Outcome::Applied));
    // The new scope hides a writer.
    let new_scope = [(ANN, 5), (LeafScope::MARK, 2)];
    let commands = bench.receive(ANN, state(1, Vec::new(), &new_scope, &[(ANN, 4)], None));
    assert_eq!(commands, []);
    // The next rejoin reads the first page again.
    bench.receive(ANN, summaries(&new_scope));
    let mut behind = behind(&new_scope, &[(ANN, 4)]);
    if let Message::Behind { id, .. } = &mut behind {
        id.pull = 2;
    }
    assert!(matches!(
        &bench.receive(ANN, behind)[..],
        [EngineCommand::Send(
            _,
            Message::RejoinPull { cursor: None, .. }
        )]
    ));
}
