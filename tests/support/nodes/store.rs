//! Reads, writes and synchronizes stores directly, without a service.

use std::convert::Infallible;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, FieldCell, FieldKey, Rank, Seq, Timestamp, Value,
};
use grapevine_model::{Claim, Collection, EntityId, Op, PartitionId, SessionToken};
use grapevine_store::{DeltaBudget, Store, WriteMode};
use grapevine_util::codec;
use tokio::task::JoinSet;

const FIELD: &str = "value";

pub async fn put(store: &Store, key: &str, value: &[u8]) {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let value = value.to_vec();
    store
        .write(WriteMode::Queued, id, move |edit| {
            let cell = Cell {
                rank: Rank::at(edit.time),
                dot: edit.dot,
                seen: CausalContext::default(),
                value: Value::Bytes(value),
            };
            let field = FieldKey::Register(FIELD.into());
            Ok::<_, Infallible>((vec![FieldCell { field, cell }], ()))
        })
        .await
        .expect("the write is durable");
}

/// Makes many writes that share commits.
pub async fn put_many(store: &Store, keys: impl Iterator<Item = String>, value: &[u8]) {
    const WRITERS: usize = 256;
    let mut writers = JoinSet::new();
    for key in keys {
        if writers.len() >= WRITERS {
            writers
                .join_next()
                .await
                .expect("there are some")
                .expect("the node has written");
        }
        let store = store.clone();
        let value = value.to_vec();
        writers.spawn(async move { put(&store, &key, &value).await });
    }
    writers.join_all().await;
}

pub fn get(store: &Store, key: &str) -> Option<Vec<u8>> {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let entity = store.snapshot().entity(&id).expect("it can be read")?;
    let field = entity.field(&FieldKey::Register(FIELD.into()))?;
    field.winner().bytes().map(<[u8]>::to_vec)
}

/// Returns a session token with a write to `key` that the node of `store` will never make.
pub fn invented_session(store: &Store, key: &str) -> String {
    let id = EntityId::new(Collection::Kv, key).expect("the key is valid");
    let dot = Dot::new(
        store.replica().expect("it has written"),
        Seq::new((1 << 31) - 1),
    );
    let mut token = SessionToken::default();
    token.insert(id.partition(), dot);
    token.to_text()
}

/// Copies what `store` lacks of some partitions. Returns the size of the deltas in bytes.
pub async fn pull(store: &Store, peer: &Store, includes: impl Fn(PartitionId) -> bool) -> usize {
    let mut bytes = Vec::new();
    let ours = store.snapshot();
    let theirs = peer.snapshot();
    let budget = DeltaBudget {
        entities: usize::MAX,
        bytes: usize::MAX,
    };
    for (partition, state) in ours.state().partitions().filter(|(id, _)| includes(*id)) {
        if state
            .vector
            .includes(&theirs.state().partition(partition).vector)
        {
            continue;
        }
        let page = theirs.delta(partition, &state.vector, None, budget);
        let page = page.expect("the store reads");
        let claim = Claim::Absorb {
            vector: page.vector,
            frontier: page.frontier.unwrap_or_default(),
        };
        let op = Op {
            partition,
            entities: page.entities,
            claim,
        };
        codec::encode_into(&op, &mut bytes).expect("the delta fits");
        apply(store, op, theirs.state().clock()).await;
    }
    bytes.len()
}

pub(super) async fn apply(store: &Store, op: Op, announced: Timestamp) {
    let queued = store.enqueue(op, announced).await;
    let outcome = queued.expect("the store is open").await;
    outcome
        .expect("the writer runs")
        .expect("the operation is valid");
}
