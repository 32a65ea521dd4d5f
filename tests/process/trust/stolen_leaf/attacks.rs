//! The attacks of a thief on the peer protocol.

use std::ops::ControlFlow;

use grapevine_cluster::transport::{Connection, Role, admit};
use grapevine_crdt::raw::{Dot, FieldKey, ReplicaId, Seq, Timestamp, Value};
use grapevine_model::{Bearer, Collection, EntityId, Grant, GrantDraft, LeafId, register_cell};
use grapevine_store::Listing;
use grapevine_sync::{HubFitness, Message, PROTOCOL_VERSION, PeerInfo, Report, ReportKind};
use uuid::Uuid;

use super::thief::{
    CAPACITY, CLAIM, DEPOSIT, Fields, LEASE, ROTATION, Thief, entity_id, push, value_cell,
};
use crate::support::{
    nodes::{TestNode, cluster_of},
    responses::send,
};

/// A new value for one register of the system's data.
pub(super) type Forgery = (EntityId, FieldKey, Value);

/// Returns writes that make `tokens` admin tokens, and that delete each token, schema, quota,
/// block, key and invitation, and the entry of `member`.
pub(super) fn forgeries(hub: &TestNode, tokens: &[Bearer], member: ReplicaId) -> Vec<Forgery> {
    let mut forgeries = Vec::new();
    for bearer in tokens {
        let grant = Grant::new(bearer, GrantDraft::admin(""), 0).expect("the draft is valid");
        let put = grant.put(Dot::new(member, Seq::new(1)), Timestamp::ZERO);
        forgeries.push((bearer.id().entity_id(), put.field, put.cell.value));
    }
    let member = member.to_string();
    for (collection, prefix) in [(Collection::Members, &*member), (Collection::Tokens, "~")] {
        let listing = Listing::new(collection, prefix, None);
        let listed = hub.store().snapshot().list(&listing, &mut |id, entity| {
            let (field, _) = entity.cells().next().expect("an entity has cells");
            forgeries.push((id.clone(), field.clone(), Value::Tombstone));
            ControlFlow::Continue(())
        });
        listed.expect("the store reads");
    }
    for prefix in [
        &*member,
        "~schema/",
        "~quota/",
        "~block/",
        "~key/",
        "~invitation/",
    ] {
        assert!(
            forgeries
                .iter()
                .any(|(id, ..)| id.key().starts_with(prefix)),
            "{prefix}"
        );
    }
    forgeries
}

/// Pushes each forgery as a write of the thief, and as a write of a lost hub.
pub(super) async fn check_forgeries(thief: &Thief<'_>, forgeries: &[Forgery], succeeds: bool) {
    for (id, field, value) in forgeries {
        let link = thief.connect().await;
        let read = || {
            thief
                .hub
                .store()
                .snapshot()
                .entity(id)
                .expect("the store reads")
        };
        let before = read();
        let time = link.time_after(1);
        for writer in [
            link.hello.replica,
            ReplicaId::from_bytes(Uuid::now_v7().into_bytes()),
        ] {
            let dot = Dot::new(writer, Seq::new(1));
            let cell = register_cell(field.clone(), value.clone(), dot, time);
            thief
                .deliver(&link, &push(id.clone(), vec![cell], time))
                .await;
            let snapshot = thief.hub.store().snapshot();
            let vector = &snapshot.state().partition(id.partition()).vector;
            assert_eq!(vector.covers(dot), succeeds, "{id}");
        }
        assert!(succeeds || read() == before, "{id}");
    }
}

/// The thief introduces itself as a hub, or with the name or an id of another node.
pub(super) async fn check_hellos(thief: &Thief<'_>, victim: ReplicaId) {
    let changes: [&dyn Fn(&mut PeerInfo); 6] = [
        &|hello| hello.is_leaf = false,
        &|hello| "away".clone_into(&mut hello.name),
        &|hello| hello.replica = victim,
        &|hello| hello.replica = ReplicaId::from_bytes(Uuid::now_v7().into_bytes()),
        &|hello| hello.store = LeafId::new("away").mint(Uuid::now_v7(), false),
        &|hello| hello.store = thief.hub.store().identity().store_id,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        assert!(thief.connect_as(change).await.is_none(), "change {index}");
    }
}

/// The thief sends messages of hubs, a clock that only a hub may have, and a report of `victim`.
pub(super) async fn check_messages(thief: &Thief<'_>, victim: ReplicaId) {
    let mut link = thief.connect().await;
    let report = loop {
        if let Message::HubReport { report, .. } = link.receive().await.expect("the link is open") {
            break Report {
                serial: u64::MAX,
                ..*report
            };
        }
    };
    let of_victim = Report {
        origin: victim,
        kind: ReportKind::FromLeaf,
        lacks_copy: true,
        ..report.clone()
    };
    // With these serials, all later reports would look old, and no `cluster wait` would end.
    for report in [report, of_victim] {
        thief.deliver(&link, &Message::Reports(vec![report])).await;
    }
    for message in [
        Message::Gossip {
            message: Vec::new().into(),
        },
        Message::Fitness(HubFitness::Fit),
        Message::Push {
            clock: link.time_after(9 * 60),
            records: Vec::new(),
        },
    ] {
        let link = thief.connect().await;
        link.send(&message);
        link.wait_until_closed().await;
    }
}

/// The thief makes calls that only a hub may make. Numbers of the type `u8` select variants.
pub(super) async fn check_calls(thief: &Thief<'_>, victim: ReplicaId) {
    async fn check<const INDEX: usize>(thief: &Thief<'_>, what: &str, fields: impl Fields) {
        assert!(!thief.may_call::<INDEX>(fields.clone()).await, "{what}");
        let control = Thief::with_secret(thief.hub);
        assert!(control.may_call::<INDEX>(fields).await, "{what}");
    }
    let empty = Vec::<u8>::new;
    let acquire = |ttl_ms: u64| {
        let request = ("job".to_owned(), "eve".to_owned(), ttl_ms, 0_u128, 0_u64);
        (6_u8, empty(), (0_u8, request, 0_u64), true)
    };
    assert!(thief.may_call::<LEASE>(acquire(3_000)).await);
    check::<LEASE>(thief, "an endless lease", acquire(u64::MAX)).await;
    check::<LEASE>(thief, "a new ensemble", (2_u8, empty())).await;
    check::<LEASE>(
        thief,
        "other voters",
        (6_u8, empty(), (6_u8, empty(), 0_u64), true),
    )
    .await;
    check::<CAPACITY>(thief, "a call between replicas", (Timestamp::ZERO, empty())).await;
    check::<ROTATION>(
        thief,
        "a change of the secret",
        (Timestamp::ZERO, empty(), 0_u8),
    )
    .await;
    let own = thief.new_replica();
    assert!(thief.may_call::<CLAIM>((own, 0_u128)).await);
    check::<CLAIM>(thief, "the id of another leaf", (victim, 0_u128)).await;
    let other = Thief::with_secret(thief.hub).new_replica();
    check::<DEPOSIT>(
        thief,
        "an invented permit",
        (Some(own), vec![(other, 0_u128)]),
    )
    .await;
}

/// Returns true if `victim` takes the thief for a hub.
pub(super) async fn can_pose_as_hub(thief: &Thief<'_>, victim: &Thief<'_>) -> bool {
    let cluster = cluster_of(thief.hub);
    let run = |stream, role, keyring| {
        let (reading, writing) = tokio::io::split(stream);
        let connection = Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote: String::new(),
        };
        admit(connection, role, keyring, &cluster, PROTOCOL_VERSION)
    };
    let (client, server) = tokio::io::duplex(1_024);
    let (dialled, _) = tokio::join!(
        run(client, Role::Dialled { attempt: 0 }, &victim.keyring),
        run(server, Role::Accepted, &thief.keyring)
    );
    dialled.is_ok()
}

/// Returns true if the hub opens a stream for a ticket that the thief has signed for `token_id`.
pub(super) async fn can_sign_ticket(thief: &Thief<'_>, token_id: &str) -> bool {
    let claim = format!(
        "{token_id}.{:x}",
        thief.hub.service().local.now_ms() + 60_000
    );
    let keys = thief.keyring.keys();
    let keys = keys[0].as_ref().expect("the thief has keys");
    let signature = blake3::keyed_hash(keys.tickets.bytes(), claim.as_bytes());
    let path = format!("/v1/watch?ticket=gvk1.{claim}.{signature}");
    send(thief.hub.request("GET", &path)).await.status() == 200
}

/// Deletes the key-value `prices/tea` at a future time, as write number 1,000,000 of `victim`.
/// Deletes the map `prices/list`, with the claim to have seen as many writes of the hub.
pub(super) async fn forge_user_data(thief: &Thief<'_>, victim: ReplicaId) {
    let link = thief.connect().await;
    let time = link.time_after(3 * 60);
    let seq = Seq::new(1_000_000);
    let cell = value_cell(Value::Tombstone, Dot::new(victim, seq), time);
    let id = entity_id(Collection::Kv, "prices/tea");
    thief.deliver(&link, &push(id, vec![cell], time)).await;

    let id = entity_id(Collection::Maps, "prices/list");
    let map = thief.hub.store().snapshot().entity(&id);
    let map = map.expect("the store reads").expect("the map exists");
    let dot = Dot::new(link.hello.replica, Seq::new(1));
    let cells = map.cells().map(|(field, cell)| {
        let mut forged = register_cell(field.clone(), Value::Tombstone, dot, time);
        forged.cell.seen = [Dot::new(cell.dot.replica, seq)].into_iter().collect();
        forged
    });
    thief.deliver(&link, &push(id, cells.collect(), time)).await;
}
