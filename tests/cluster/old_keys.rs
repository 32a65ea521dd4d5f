//! A counter that forgets the idempotency keys of old requests, on every node alike.

use std::time::{Duration, SystemTime};

use grapevine_client::{Client, ClientError, ClientOptions, ProblemKind};
use grapevine_crdt::MAX_REQUESTS;
use uuid::{NoContext, Timestamp, Uuid};

use crate::support::{
    nodes::{Site, all_equal, close, url},
    wait::eventually,
};

/// The number of requests with which a counter begins to forget.
const MANY: usize = MAX_REQUESTS / 4;
const COUNTER: &str = "sold";

/// Returns a new key that seems to be as old as this.
fn key(age: Duration) -> String {
    let created_at = SystemTime::now() - age;
    let created_at = created_at.duration_since(SystemTime::UNIX_EPOCH);
    let created_at = created_at.expect("the clock is right");
    let created_at =
        Timestamp::from_unix(NoContext, created_at.as_secs(), created_at.subsec_nanos());
    Uuid::new_v7(created_at).to_string()
}

async fn count(client: &Client, key: &str) -> Result<i128, ClientError> {
    let counted = client.counters().increment_once(COUNTER, 1, key).await;
    counted.map(|counter| counter.value)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_key_is_forgotten_on_every_node_and_never_counts_again() {
    let site = Site::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    let clients = [&ann, &bob].map(|node| {
        let options = ClientOptions::default().node(&url(node));
        let options = options.expect("the address is valid");
        options.connect().expect("the client has a node")
    });
    let hour = Duration::from_secs(60 * 60);
    let old: Vec<String> = (0..MANY).map(|_| key(hour)).collect();
    for key in &old {
        let counted = count(&clients[0], key).await;
        counted.expect("a counter with few keys takes old ones");
    }
    let all = i128::try_from(MANY + 1).expect("few");
    let fresh = key(Duration::ZERO);
    let counted = count(&clients[0], &fresh).await;
    assert_eq!(counted.expect("the key is new"), all);
    for client in &clients {
        eventually("the old keys are forgotten", async || {
            match count(client, &old[0]).await {
                Ok(value) => assert!(value <= all, "counted again: {value}"),
                Err(error) if error.is(ProblemKind::Conflict) => return Some(()),
                Err(error) => panic!("{error}"),
            }
            None
        })
        .await;
        let counted = count(client, &fresh).await;
        assert_eq!(counted.expect("this key is known"), all);
    }
    all_equal(&[&ann, &bob]).await;
    close(vec![ann, bob]).await;
}
