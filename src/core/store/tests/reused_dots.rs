//! A store notices that a peer has other writes under its replica id.

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, FieldCell, FieldKey, Rank, Seq, Timestamp, Value,
};
use grapevine_model::{Claim, EntityCells, Op};
use tempfile::tempdir;

use super::fixture::{TestResult, kv, open, options, put};
use crate::{Outcome, Store, StoreError};

/// Gives the store the second write of `key` that its process made before a rollback, and then
/// shows it the vector of a peer that has this write.
async fn receive_second_write(store: &Store, first: Dot, key: &str) -> Result<(), StoreError> {
    let (replica, upto) = (first.replica, Seq::new(2));
    let partition = kv(key).partition();
    let cell = FieldCell {
        field: FieldKey::Register("value".into()),
        cell: Cell {
            rank: Rank::new(u64::MAX),
            dot: Dot::new(replica, upto),
            seen: CausalContext::default(),
            value: Value::Bytes(vec![0]),
        },
    };
    let op = Op {
        partition,
        entities: vec![EntityCells {
            id: kv(key),
            fence: None,
            cells: vec![cell],
        }],
        claim: Claim::Advance {
            replica,
            after: first.seq,
            upto,
            needs: CausalContext::default(),
        },
    };
    let outcome = store.enqueue(op, Timestamp::MAX).await?.await;
    assert!(matches!(outcome, Ok(Ok(Outcome::Applied))), "{outcome:?}");
    check_own_vector(store, key)
}

/// Checks a peer that has the same vector as the store, in the partition of `key`.
fn check_own_vector(store: &Store, key: &str) -> Result<(), StoreError> {
    let snapshot = store.snapshot();
    let partition = kv(key).partition();
    let theirs = &snapshot.state().partition(partition).vector;
    store.reused_dots().check_peer(&snapshot, partition, theirs)
}

#[tokio::test]
async fn only_a_write_that_this_process_made_and_never_sent_is_reported() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    assert_ne!(kv("before").partition(), kv("after").partition());
    put(&store, "before", b"sent").await?;
    let first = Dot::new(store.replica().ok_or("it has written")?, Seq::new(1));
    put(&store, "after", b"not sent").await?;

    receive_second_write(&store, first, "before").await?;
    assert_eq!(store.reused_dots().entities(), [].into());

    check_own_vector(&store, "after")?;
    assert_eq!(store.reused_dots().entities(), [kv("after")].into());
    Ok(())
}
