//! Invariant 44: a thief has all files of a leaf with a scope.

use grapevine_crdt::raw::{
    Acceptance, Dot, FieldCell, Rank, ReplicaId, Seq, Timestamp, Value, VersionVector,
};
use grapevine_model::{
    Collection, CompactVector, EntityCells, EntityId, IdempotencyRecord, LeafId, PartitionId,
};
use grapevine_sync::{CompactDelta, CompactFrontier, DeltaRequest, EncodingHints, Message, PageId};
use grapevine_util::codec;
use serde_json::json;
use uuid::Uuid;

use super::{
    Office, SHOP_TOKEN, latin1, read_all,
    thief::{CLAIM, LEASE, SyncLink, Thief, entity_id, push, value_cell},
};
use crate::support::{
    nodes::{TestNode, get},
    responses::send,
};

/// The keys that share this tag share a partition, so each page could have both.
const PRICE: &str = "catalog/{tag}price";
const SALARY: &str = "salaries/{tag}ann";
const BONUS: &str = "salaries/{tag}bonus";
const SECRET: &str = "nine-thousand";
const OWN: &str = "markers/{tag}own";

fn kv(key: &str) -> EntityId {
    entity_id(Collection::Kv, key)
}

fn partition() -> PartitionId {
    kv(PRICE).partition()
}

fn vector(hub: &TestNode) -> VersionVector {
    hub.store()
        .snapshot()
        .state()
        .partition(partition())
        .vector
        .clone()
}

fn stored(hub: &TestNode, id: &EntityId) -> Vec<FieldCell> {
    let entity = hub.store().snapshot().entity(id).expect("the store reads");
    EntityCells::delta(
        id.clone(),
        &entity.unwrap_or_default(),
        &VersionVector::default(),
    )
    .cells
}

/// Sends each kind of request for `target`, and returns the bytes of all responses.
async fn read_everything(thief: &Thief<'_>, target: &EntityId) -> String {
    let id = PageId::new(7, 0, target.partition());
    let nothing = || CompactVector::whole(&VersionVector::default());
    let hints = EncodingHints::default();
    let pull = |open| {
        Message::Pull(DeltaRequest {
            id,
            vector: nothing(),
            base: nothing(),
            open,
            fresh: true,
            cursor: None,
            hints,
        })
    };
    let requests = [
        pull(false),
        pull(true),
        Message::RejoinPull {
            id,
            vector: nothing(),
            cursor: None,
            hints,
        },
        Message::Fetch {
            id,
            ids: vec![target.clone()],
        },
    ];
    let mut received = String::new();
    for request in requests {
        let mut link = thief.connect().await;
        // A hub ignores this request of a scoped leaf, so the next one shows when it has read it.
        link.send(&Message::List { id, cursor: None });
        link.send(&request);
        received += &receive_until(&mut link, |message| {
            matches!(
                message,
                Message::Delta { .. }
                    | Message::Behind { .. }
                    | Message::State { .. }
                    | Message::Cells { .. }
            )
        })
        .await;
    }
    received
}

async fn receive_until(link: &mut SyncLink, is_last: impl Fn(&Message) -> bool) -> String {
    let mut received = String::new();
    loop {
        let message = link.receive().await.expect("the link is open");
        received += &latin1(&codec::encode(&message).expect("it was decoded"));
        if is_last(&message) {
            return received;
        }
    }
}

async fn check_reads(office: &Office, thief: &Thief<'_>) {
    let control = Thief::with_secret(&office.hub);
    let secrets = [
        (kv(SALARY), SECRET),
        (office.bearer("payroll.token").id().entity_id(), "payroll"),
    ];
    for (target, secret) in &secrets {
        assert!(
            !read_everything(thief, target).await.contains(secret),
            "{secret}"
        );
        assert!(
            read_everything(&control, target).await.contains(secret),
            "{secret}"
        );
    }
    assert!(read_everything(thief, &kv(PRICE)).await.contains(PRICE));

    let mut link = thief.connect().await;
    receive_until(&mut link, |message| {
        matches!(message, Message::HubReport { .. })
    })
    .await;
    office.succeed(&format!(
        "grapevine kv put {SALARY} 9001; grapevine kv put {PRICE} 4"
    ));
    let has_price = |message: &Message| {
        latin1(&codec::encode(message).expect("it was decoded")).contains(PRICE)
    };
    assert!(
        !receive_until(&mut link, has_price)
            .await
            .contains("salaries/")
    );
}

/// Returns a copy of the record of a keyed count, by which a node would subtract that count.
fn forged_record(hub: &TestNode, dot: Dot, time: Timestamp) -> EntityCells {
    let page = hub.store().snapshot().delta(
        partition(),
        &VersionVector::default(),
        None,
        grapevine_store::DeltaBudget {
            entities: 100,
            bytes: 100_000,
        },
    );
    let mut records = page.expect("the store reads").entities.into_iter();
    let mut entity = records
        .find(|entity| entity.id.collection() == Collection::IdempotencyKeys)
        .expect("the count has a record");
    let bytes = entity.cells[0].cell.bytes().expect("it is a register");
    let mut record = IdempotencyRecord::decode(bytes).expect("it is a record");
    let count = record.count.as_mut().expect("it is of a count");
    // The earliest count stays, and all others are subtracted.
    count.acceptance = Acceptance {
        time: Timestamp::ZERO,
        dot,
        ..count.acceptance
    };
    entity.cells = vec![record.put(dot, time)];
    entity
}

/// Returns the writes that a hub must not take, each as a write of a new incarnation.
fn forgeries(thief: &Thief<'_>, time: Timestamp) -> Vec<EntityCells> {
    let first = |replica| Dot::new(replica, Seq::new(1));
    let write = |key, value, replica| EntityCells {
        id: kv(key),
        fence: None,
        cells: vec![value_cell(value, first(replica), time)],
    };
    let text = || Value::Bytes(b"forged".to_vec());
    vec![
        write(PRICE, Value::Tombstone, thief.new_replica()),
        write(SALARY, text(), thief.new_replica()),
        write(OWN, text(), Thief::with_secret(thief.hub).new_replica()),
        forged_record(thief.hub, first(thief.new_replica()), time),
    ]
}

async fn check_writes(thief: &Thief<'_>) {
    let hub = thief.hub;
    let victim = Thief::with_secret(hub).new_replica();
    let mut link = thief.connect().await;
    let clock = link.time_after(1);
    let contents = || {
        forgeries(thief, clock)
            .iter()
            .map(|forged| stored(hub, &forged.id))
            .collect::<Vec<_>>()
    };
    let before = (contents(), vector(hub).get(victim));
    for forged in forgeries(thief, clock) {
        thief
            .deliver(&link, &push(forged.id, forged.cells, clock))
            .await;
    }

    // The same in a page, which claims the writes of another node, and then their collection.
    for claims_collection in [false, true] {
        link.send(&Message::Notice(partition()));
        let id = loop {
            match link.receive().await.expect("the link is open") {
                Message::Pull(request) if request.id.partition == partition() => break request.id,
                _ => {}
            }
        };
        let mut entities = forgeries(thief, clock);
        // Without this foreign write, the partition is clean, so the hub claims the page.
        entities.retain(|forged| claims_collection || forged.id != kv(OWN));
        let mut claimed = vector(hub);
        claimed.extend(
            entities
                .iter()
                .map(|forged| (forged.cells[0].cell.dot.replica, Seq::new(1))),
        );
        claimed.advance(victim, Seq::new(1_000));
        let frontier = if claims_collection {
            claimed.clone()
        } else {
            VersionVector::default()
        };
        let delta = CompactDelta {
            entities,
            vector: CompactVector::whole(&claimed),
            change_count: 0,
            next: None,
            frontier: Some(CompactFrontier {
                vector: CompactVector::whole(&frontier),
                rank: Rank::at(clock),
            }),
        };
        thief
            .deliver(&link, &Message::Delta { delta, id, clock })
            .await;
    }
    assert_eq!((contents(), vector(hub).get(victim)), before);
    assert!(
        hub.store()
            .snapshot()
            .state()
            .partition(partition())
            .frontier
            .is_empty()
    );
}

async fn check_ids_and_calls(thief: &Thief<'_>) {
    let unscoped = LeafId::new("shop7").mint(Uuid::now_v7(), false);
    let replica = ReplicaId::from_bytes(unscoped.into_bytes());
    assert!(
        thief
            .connect_as(|hello| hello.replica = replica)
            .await
            .is_none()
    );
    assert!(
        thief
            .connect_as(|hello| (hello.replica, hello.store) = (replica, unscoped))
            .await
            .is_none()
    );
    let request = ("job".to_owned(), "eve".to_owned(), 3_000_u64, 0_u128, 0_u64);
    let acquire = (6_u8, Vec::<u8>::new(), (0_u8, request, 0_u64), true);
    assert!(!thief.may_call::<LEASE>(acquire).await);
    assert!(thief.may_call::<CLAIM>((thief.new_replica(), 0_u128)).await);
}

async fn check_http(office: &Office) {
    let token = office.bearer(SHOP_TOKEN).to_text();
    let status = async |method, path: &str, body| {
        let request = office.hub.request(method, path).bearer_auth(&token);
        let request = if method == "GET" {
            request
        } else {
            request.json(&body)
        };
        let response = send(request).await;
        let status = response.status();
        let text = response.text().await.expect("the body arrives");
        assert!(
            !text.contains("salaries/") && !text.contains(SECRET),
            "{path}: {text}"
        );
        status
    };
    for path in ["/v1/kv", "/v1/changes", &format!("/v1/kv/{PRICE}")] {
        assert_eq!(status("GET", path, json!(null)).await, 200, "{path}");
    }
    for (method, path, body) in [
        ("GET", &*format!("/v1/kv/{SALARY}"), json!(null)),
        ("PUT", &format!("/v1/kv/{PRICE}"), json!(1)),
        ("GET", "/v1/contacts", json!(null)),
        ("GET", "/v1/tokens", json!(null)),
        ("GET", "/v1/bundle/token", json!(null)),
        ("POST", "/v1/bundle/export", json!({})),
        (
            "POST",
            "/v1/leases/job/acquire",
            json!({"holder": "eve", "ttl": 9}),
        ),
        ("PUT", "/v1/cluster/scopes/shop7", json!({"read": ["sal"]})),
    ] {
        assert_eq!(status(method, path, body).await, 403, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_thief_reads_and_changes_nothing_outside_the_scope() {
    let office = Office::start().await;
    let hub = &office.hub;
    office.succeed(&format!(
        "grapevine kv put {PRICE} 3
         grapevine kv put {SALARY} {SECRET}
         grapevine counter incr {BONUS} 5
         grapevine token new --name payroll --read salaries/ --out payroll.token"
    ));
    let shop = office.join("shop7", "--read catalog/ --write markers/");
    office.succeed("grapevine cluster wait --members 2");
    let shop = shop.terminate();
    let files = read_all(&shop.data);
    assert!(files.contains(PRICE) && !files.contains("salaries/"));

    let thief = Thief::with_files(hub, &shop.data);
    check_reads(&office, &thief).await;
    check_writes(&thief).await;
    check_ids_and_calls(&thief).await;
    check_http(&office).await;
    assert_eq!(
        office.succeed(&format!("grapevine counter get {BONUS}")),
        "5"
    );
    assert_eq!(get(hub.store(), OWN), None);

    // The positive control: from a hub, the same record takes the count back.
    let control = Thief::with_secret(hub);
    let link = control.connect().await;
    let time = link.time_after(1);
    let record = forged_record(hub, Dot::new(control.new_replica(), Seq::new(1)), time);
    control
        .deliver(&link, &push(record.id, record.cells, time))
        .await;
    let is_undone =
        async || (office.succeed(&format!("grapevine counter get {BONUS}")) == "0").then_some(());
    crate::support::wait::eventually("the correction", is_undone).await;
}
