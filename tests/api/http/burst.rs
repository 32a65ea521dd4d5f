//! More writes than the disk takes: the queue is bounded, and every acknowledged write is durable.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use grapevine_contacts::STORE_HOOKS;
use grapevine_model::{Collection, EntityId};
use grapevine_store::{Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;
use tokio::task::JoinSet;

use crate::support::{
    nodes::TestNode,
    responses::{NO_CONTENT, expect_problem, send},
    wait::{DEADLINE, POLL_INTERVAL},
};

const WRITERS: usize = 2_000;
const QUEUE: usize = 256;
/// Blocks the thread that writes to the disk until the returned sender is dropped.
async fn stall(store: &Store) -> mpsc::Sender<()> {
    let (release, stored) = mpsc::channel::<()>();
    let (entered, has_entered) = tokio::sync::oneshot::channel();
    let id = EntityId::new(Collection::Kv, "stall").expect("a valid key");
    let store = store.clone();
    tokio::spawn(async move {
        let write = store.write(WriteMode::Queued, id, move |_| {
            let _waits = entered.send(());
            let _released = stored.recv();
            Ok::<_, Infallible>((Vec::new(), ()))
        });
        write.await.expect("the blocked edit writes nothing");
    });
    has_entered.await.expect("the writer thread takes the edit");
    release
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_burst_on_a_slow_disk_is_refused_in_time_and_loses_no_acknowledged_write() {
    let server = TestNode::start_api()
        .store(|options| {
            options.queue_length = QUEUE;
            options.queue_wait_ms = 200;
        })
        .limits(|limits| limits.request_timeout = Duration::from_secs(120))
        .await;
    let release = stall(server.store()).await;
    let refused = Arc::new(AtomicUsize::new(0));
    let mut writers = JoinSet::new();
    for number in 0..WRITERS {
        let key = format!("burst-{number}");
        let request = server.request("PUT", &format!("/v1/kv/{key}"));
        let refused = refused.clone();
        writers.spawn(async move {
            let response = send(request.body(vec![7; 1_024])).await;
            if response.status() == NO_CONTENT {
                return Some(key);
            }
            let retry_after = response.headers().get("retry-after").cloned();
            assert!(retry_after.is_some(), "the refusal has a Retry-After");
            let problem = expect_problem(response, 503, None).await;
            assert_eq!(problem["type"], "urn:problem-type:grapevine:overloaded");
            refused.fetch_add(1, Ordering::Relaxed);
            None
        });
    }
    // A request that finds the queue full is refused while the disk is still blocked.
    let waited = tokio::time::timeout(DEADLINE, async {
        while refused.load(Ordering::Relaxed) < WRITERS - QUEUE {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    waited.await.expect("the writes are refused in time");
    // Reads still work.
    assert_eq!(server.get("/v1/kv/burst-0").await.status(), 404);
    drop(release);
    let acknowledged: Vec<String> = writers.join_all().await.into_iter().flatten().collect();
    assert_eq!(acknowledged.len(), QUEUE);
    let options = StoreOptions::new(&server.data, STORE_HOOKS);
    server.store().close().await;
    let again = Store::open(options, Arc::new(SystemClock)).expect("the store was closed");
    for key in acknowledged {
        let id = EntityId::new(Collection::Kv, key).expect("a valid key");
        let stored = again.snapshot().entity(&id).expect("the store can be read");
        assert!(stored.is_some(), "{id} was acknowledged");
    }
    again.close().await;
}
