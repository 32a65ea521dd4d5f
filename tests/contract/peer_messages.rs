//! The bytes of each message between peers. After a release, a change needs a new protocol version.
//! `GRAPEVINE_BLESS=1 cargo test --test contract peer_messages` records them.

use std::{env, fmt::Write as _, fs};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Fence, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::{
    Collection, CommitRecord, CompactVector, Cursor, EntityCells, EntityId, EntityState, LayoutId,
    ListingPage, PartitionSet, PartitionSummary, Root, Table,
};
use grapevine_sync::{
    CompactDelta, CompactFrontier, CompactState, DeltaRequest, EncodingHints, EndpointId, Message,
    PROTOCOL_VERSION, PageId, PeerInfo, Report, ScopeDigest, ShardStatus,
};
use grapevine_util::codec;
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

/// Makes a value whose fields are private.
fn from_fields<T: DeserializeOwned>(fields: &impl Serialize) -> T {
    let bytes = codec::encode(fields).expect("the fields are small");
    codec::decode(&bytes).expect("the type has these fields")
}

/// Returns one message of each kind. Neighbouring fields differ, so a new order changes the bytes.
#[expect(clippy::too_many_lines, reason = "a value for each message")]
fn messages() -> Vec<Message> {
    let replica = ReplicaId::from_bytes([0xA1; 16]);
    let store = Uuid::from_u128(0xB2);
    let dot = Dot::new(replica, Seq::new(3));
    let clock = Timestamp::from_u64(4);
    let id = EntityId::new(Collection::Kv, "k").expect("the key is valid");
    let pull = 5;
    let page = 6;
    let partition = id.partition();
    let root = Root(7);
    let whole: VersionVector = [(replica, dot.seq)].into_iter().collect();
    let vector = CompactVector::whole(&whole);
    let frontier = CompactFrontier {
        vector: CompactVector::default(),
        rank: Rank::new(8),
    };
    let hints = EncodingHints {
        frontier: 9,
        has_earlier_vector: true,
        whole: false,
    };
    let summary = PartitionSummary {
        vector_hash: 10,
        digest: 11,
        open: true,
    };
    let layout = LayoutId { time: clock, dot };
    let fence = Some(Fence {
        epoch: 0,
        token: 12,
        lease: "l".to_owned(),
    });
    let cells = vec![FieldCell {
        field: FieldKey::Register("v".into()),
        cell: Cell {
            rank: Rank::new(13),
            dot,
            seen: CausalContext::default(),
            value: Value::Bytes(vec![0xEE]),
        },
    }];
    let entities = vec![EntityCells {
        id: id.clone(),
        fence: fence.clone(),
        cells: cells.clone(),
    }];
    let info = PeerInfo {
        cluster: "c".to_owned(),
        name: "n".to_owned(),
        replica,
        store,
        http: "h".to_owned(),
        peer: "p".to_owned(),
        is_leaf: true,
        is_time_source: false,
        ephemeral: false,
        unix_ms: 14,
        clock,
    };
    let delta = CompactDelta {
        entities: entities.clone(),
        vector: vector.clone(),
        change_count: 15,
        next: Some(Cursor::Records(Some(dot))),
        frontier: Some(frontier.clone()),
    };
    let names = vec![from_fields(&(dot, 16_u64))];
    let state = CompactState {
        entities: vec![EntityState {
            id: id.clone(),
            names,
            fence,
            cells,
        }],
        vector: vector.clone(),
        frontier: frontier.clone(),
        next: Some(id.clone()),
    };
    let listing = ListingPage {
        entries: vec![(id.clone(), 17)],
        next: None,
    };
    let records = vec![CommitRecord {
        partition,
        replica,
        after: Seq::new(2),
        upto: dot.seq,
        needs: CausalContext::default(),
        entities: entities.clone(),
    }];
    let status = ShardStatus {
        layout,
        present: PartitionSet::from(partition),
        bootstrapping: PartitionSet::default(),
        releasing: PartitionSet::SYSTEM,
    };
    let writers = vec![(replica, vec![(partition, dot.seq)])];
    let report = Report {
        origin: replica,
        store,
        serial: 18,
        root,
        cut: from_fields(&(writers, vec![partition], 19_u64, 20_u128)),
        unclaimed: vec![(partition, 25)],
        settled: true,
        kind: grapevine_sync::ReportKind::Full,
        catching_up: true,
        lacks_copy: true,
        links: vec![replica],
        poll: Some(21),
        polls_seen: vec![(replica, 22)],
        shards: Some(from_fields(&(status, vec![(23_u128, 24_u64, true)]))),
    };
    vec![
        Message::Hello(info.clone(), vec!["p/".to_owned()]),
        Message::Probe { root },
        Message::InSync { root },
        Message::Summaries {
            root,
            partitions: vec![summary],
        },
        Message::Pull(DeltaRequest {
            id: PageId::new(pull, page, partition),
            vector: vector.clone(),
            open: true,
            fresh: false,
            base: CompactVector::default(),
            cursor: Some(Cursor::Data(dot)),
            hints,
        }),
        Message::Delta {
            id: PageId::new(pull, page, partition),
            delta,
            clock,
        },
        Message::Behind {
            id: PageId::new(pull, page, partition),
            vector: vector.clone(),
            frontier,
        },
        Message::RejoinPull {
            id: PageId::new(pull, page, partition),
            vector,
            cursor: Some(id.clone()),
            hints,
        },
        Message::Unknown {
            id: PageId::new(pull, page, partition),
            unclaimed: true,
            table: Table::new(&whole, [replica]),
        },
        Message::State {
            id: PageId::new(pull, page, partition),
            state,
            clock,
        },
        Message::List {
            id: PageId::new(pull, page, partition),
            cursor: Some(id.clone()),
        },
        Message::Listing {
            id: PageId::new(pull, page, partition),
            listing,
        },
        Message::Fetch {
            id: PageId::new(pull, page, partition),
            ids: vec![id],
        },
        Message::Cells {
            id: PageId::new(pull, page, partition),
            entities,
            clock,
            handled: 1,
        },
        Message::Push { clock, records },
        Message::Gossip {
            message: "g".into(),
        },
        Message::CallHello(info, EndpointId::Replicas),
        Message::Call {
            message: "c".into(),
        },
        Message::Reports(vec![report.clone()]),
        Message::Confirm {
            release: 25,
            layout,
            partition,
            summary,
        },
        Message::Confirmed {
            release: 25,
            layout,
            partition,
            is_confirmed: true,
        },
        Message::Condition(grapevine_model::Condition::DiskFull),
        Message::HubReport {
            stable: Some(grapevine_sync::StableCut {
                cut: report.cut.clone(),
                member_list: 40,
                blockers: vec![(replica, grapevine_sync::engine::BlockCause::Ahead)],
            }),
            report: Box::new(Report {
                kind: grapevine_sync::ReportKind::ForLeaf,
                ..report
            }),
        },
        Message::StableUnknown,
        Message::Refused("no".to_owned()),
        Message::Fitness(grapevine_sync::HubFitness::UNMET),
        Message::Notice(partition),
        Message::Reset(partition),
        Message::DigestRequest(partition),
        Message::Digest(ScopeDigest {
            partition,
            vector_hash: 1,
            digest: 2,
            unclaimed_hash: Some(3),
        }),
        Message::Revoked("no".to_owned()),
    ]
}

#[test]
fn the_bytes_of_each_message_stay_the_same() {
    let mut lines = String::new();
    for message in messages() {
        let bytes = codec::encode(&message).expect("the message is small");
        assert_eq!(codec::decode(&bytes).ok(), Some(message));
        for byte in bytes {
            write!(lines, "{byte:02x}").expect("writing to a string never fails");
        }
        lines.push('\n');
    }
    let root = env!("CARGO_MANIFEST_DIR");
    let path = format!("{root}/tests/data/protocol/{PROTOCOL_VERSION}.txt");
    if env::var_os("GRAPEVINE_BLESS").is_some() {
        fs::write(&path, &lines).expect("the file can be written");
    }
    let golden = fs::read_to_string(&path).expect("this version is recorded");
    assert!(lines == golden, "the messages are now:\n{lines}");
}
