//! How long idempotency keys last, and which ones make room at a limit.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use reqwest::RequestBuilder;
use serde_json::json;

use super::Site;
use crate::support::{
    nodes::ShiftedClock,
    responses::{expect, send},
};

const HOUR: Duration = Duration::from_secs(3_600);

/// With this name, 1 MiB has room for the keys of 746 counts.
fn counter() -> String {
    format!("ann/{}", "x".repeat(1_000))
}

/// Adds 1 so many times with `batch`. Returns by how much the counter has grown.
async fn count(site: &Site, batch: RequestBuilder, key: &str, times: usize) -> i64 {
    let value = async || {
        let path = format!("/v1/counters/{}", counter().replace('/', "%2F"));
        let body = expect(send(site.request("GET", &path)).await, 200).await;
        body["value"].as_i64().expect("a number")
    };
    let before = value().await;
    let write = json!({"collection": "counters", "op": "increment", "key": counter()});
    let batch = batch.header("idempotency-key", key);
    expect(
        send(batch.json(&json!({"writes": vec![write; times]}))).await,
        200,
    )
    .await;
    value().await - before
}

async fn forget_keys(site: &Site) {
    let service = site.node.service();
    let now_ms = service.local.now_ms();
    let round = service
        .idempotency
        .round(site.node.store(), BTreeMap::new(), now_ms);
    round.await.expect("the store is open");
}

#[tokio::test]
async fn the_key_of_a_program_lasts_30_days_and_that_of_a_retry_an_hour() {
    let clock = Arc::new(ShiftedClock::default());
    let site = Site::with_clock(clock.clone()).await;
    for (hours, expected) in [
        (0, [1, 1]),
        (0, [0, 0]),
        (2, [0, 1]),
        (717, [0, 1]),
        (2, [1, 1]),
    ] {
        clock.advance(HOUR * hours);
        let mut counted = Vec::new();
        for key in ["order-17", "retry-17"] {
            counted.push(count(&site, site.request("POST", "/v1/batch"), key, 1).await);
        }
        assert_eq!(counted, expected, "after {hours} more hours");
    }
    site.close().await;
}

#[tokio::test]
async fn a_full_pool_forgets_its_oldest_keys_although_newer_ones_expire_sooner() {
    let clock = Arc::new(ShiftedClock::default());
    let site = Site::with_clock(clock.clone()).await;
    let count = async |key| count(&site, site.as_admin("POST", "/v1/batch"), key, 300).await;
    assert_eq!(count("old").await, 300);
    clock.advance(2 * HOUR);
    assert_eq!([count("retry-1").await, count("new").await], [300; 2]);
    forget_keys(&site).await;
    assert_eq!([count("retry-1").await, count("new").await], [0; 2]);
    assert!((150..200).contains(&count("old").await));
    site.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_full_allowance_forgets_old_keys_and_refuses_nobody_for_them() {
    let clock = Arc::new(ShiftedClock::default());
    let site = Site::with_clock(clock.clone()).await;
    let count = async || count(&site, site.request("POST", "/v1/batch"), "old", 500).await;
    let count_offline = async || {
        let edit = |_| site.edit("counters", "increment", &counter());
        let edits: Vec<_> = (0..100).map(edit).collect();
        site.merge(&edits).await.remove(99)
    };
    assert_eq!(count().await, 500);
    for _ in 0..9 {
        assert_eq!(count_offline().await, "applied");
    }
    assert_eq!(count_offline().await, "over_quota");
    forget_keys(&site).await;
    assert_eq!(count().await, 0, "a key is safe in its first hour");

    clock.advance(2 * HOUR);
    assert_eq!(count_offline().await, "applied");
    forget_keys(&site).await;
    assert!(count().await > 0, "the oldest keys have made room");
    site.close().await;
}
