//! Clients of one node that never repeat a request, and record each failure.

use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::{Duration, Instant},
};

use reqwest::{Client, RequestBuilder, Response};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::support::{
    client::{NodeClient, http_client},
    process::NodeProcess,
    redis::RedisClient,
    wait::eventually,
};

/// The time between the beginnings of two rounds.
const PERIOD: Duration = Duration::from_millis(50);
static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

/// The requests for one new key: a count with a majority, a read in its session, and Redis
/// commands.
#[derive(Clone, Debug)]
pub(super) struct Round {
    key: String,
    began: Instant,
    result: Result<(), String>,
}

/// Begins rounds at a fixed rate, also while earlier ones hang.
pub(super) struct Load {
    rounds: watch::Receiver<Vec<Round>>,
    is_stopping: watch::Sender<bool>,
}

impl Load {
    pub(super) fn start(node: &NodeProcess) -> Self {
        Self::with_max_rounds(node, usize::MAX)
    }

    /// Runs at most `max_rounds` at once, because a busy machine cannot serve the fixed rate.
    pub(super) fn with_max_rounds(node: &NodeProcess, max_rounds: usize) -> Self {
        let (sender, rounds) = watch::channel(Vec::new());
        let (is_stopping, stop) = watch::channel(false);
        let url = node.url();
        let redis = node.redis.expect("it serves Redis");
        let http = http_client();
        tokio::spawn(async move {
            let mut running = JoinSet::new();
            while !*stop.borrow() {
                let url = url.clone();
                let http = http.clone();
                let sender = sender.clone();
                running.spawn(async move {
                    let key = format!("load{}", NEXT_KEY.fetch_add(1, SeqCst));
                    let began = Instant::now();
                    let result = round(&http, &url, RedisClient::connect(redis).await, &key).await;
                    sender.send_modify(|rounds| rounds.push(Round { key, began, result }));
                });
                sleep(PERIOD).await;
                if running.len() >= max_rounds
                    && let Some(result) = running.join_next().await
                {
                    result.expect("the round does not panic");
                }
            }
            running.join_all().await;
        });
        Self {
            rounds,
            is_stopping,
        }
    }

    /// Waits until `count` rounds have ended that began after `since`.
    pub(super) async fn until_rounds(&self, count: usize, since: Instant) {
        let ended = || {
            self.rounds
                .borrow()
                .iter()
                .filter(|round| round.began >= since)
                .count()
        };
        eventually("further rounds", async || (ended() >= count).then_some(())).await;
    }

    /// Checks that no round has failed that began after `since`. Returns all rounds.
    pub(super) async fn finish(mut self, since: Instant) -> Vec<Round> {
        self.is_stopping.send_replace(true);
        while self.rounds.changed().await.is_ok() {}
        let rounds = self.rounds.borrow().clone();
        let failed: Vec<_> = rounds
            .iter()
            .filter(|round| round.result.is_err())
            .collect();
        println!("{} rounds, {} failed", rounds.len(), failed.len());
        let late: Vec<_> = failed.iter().filter(|round| round.began >= since).collect();
        assert!(late.is_empty(), "after {since:?}: {late:#?}");
        rounds
    }
}

async fn round(http: &Client, url: &str, mut redis: RedisClient, key: &str) -> Result<(), String> {
    let counter = format!("{url}/v1/counters/{key}");
    let count = http.post(format!("{counter}/increment"));
    let response = send(count.header("grapevine-write-concern", "majority")).await?;
    let session = &response.headers()["grapevine-token"];
    send(http.get(counter).header("grapevine-token", session)).await?;
    for command in ["INCR", "GET"] {
        let reply = redis.request(&format!("{command} redis-{key}")).await;
        if reply.starts_with('-') {
            return Err(reply);
        }
    }
    Ok(())
}

async fn send(request: RequestBuilder) -> Result<Response, String> {
    let response = request.send().await.map_err(|error| error.to_string())?;
    if response.status().is_success() {
        return Ok(response);
    }
    Err(response.text().await.unwrap_or_default())
}

/// Checks that each acknowledged count is there, and that none was made twice.
pub(super) async fn assert_counted_once(node: &NodeClient, rounds: &[Round]) {
    let counters = node
        .whole_list("/v1/counters?limit=1000")
        .await
        .expect("a list");
    assert!(
        counters.iter().all(|counter| counter["value"] == 1),
        "{counters:?}"
    );
    for round in rounds.iter().filter(|round| round.result.is_ok()) {
        assert!(
            counters.iter().any(|counter| counter["key"] == round.key),
            "{round:?} is lost"
        );
    }
}
