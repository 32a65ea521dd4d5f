//! Checks that every node shows the acknowledged writes.

use std::time::{Duration, Instant};

use grapevine_client::{Client, ClientError};
use serde::Serialize;
use tokio::task::JoinSet;

use super::{
    kind::Kind,
    ledger::{ExpectedCount, ExpectedMessages, ExpectedValue, Ledger, Target},
    load::Names,
};
use crate::terminal::progress;

/// Maximum number of errors that the report names.
const MAX_EXAMPLES: usize = 10;
/// The longest wait for convergence in one request.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The result of the check.
#[derive(Debug, Default, Serialize)]
pub(super) struct Verdict {
    /// How long the nodes took to converge, or `None` if they did not.
    pub(super) agreed_after_s: Option<f64>,
    /// The number of checked values, on all nodes together.
    pub(super) verified: u64,
    pub(super) wrong: u64,
    /// The first errors.
    pub(super) examples: Vec<String>,
}

/// One value to check.
enum Check {
    Counter(u32, ExpectedCount),
    Value(Target, ExpectedValue),
    Topic(u32, ExpectedMessages),
}

/// Waits at most `settle` until the nodes converge, and then checks all values on each node.
pub(super) async fn run(
    nodes: &[Client],
    names: Names,
    ledger: &Ledger,
    at_once: u32,
    settle: Duration,
) -> anyhow::Result<Verdict> {
    let mut verdict = Verdict {
        agreed_after_s: agreed(nodes, settle).await?,
        ..Verdict::default()
    };
    let total = (ledger.counters.len() + ledger.values.len() + ledger.posted.len()) * nodes.len();
    let bar = progress::items("verifying", total as u64);
    let mut checks: JoinSet<Result<Option<String>, ClientError>> = JoinSet::new();
    for node in nodes {
        let counters = ledger.counters.iter();
        let counters = counters.map(|(counter, counted)| Check::Counter(*counter, *counted));
        let values = ledger.values.iter();
        let values = values.map(|(target, expected)| Check::Value(*target, expected.clone()));
        let topics = ledger.posted.iter();
        let topics = topics.map(|(connection, posted)| Check::Topic(*connection, posted.clone()));
        for check in counters.chain(values).chain(topics) {
            if checks.len() >= at_once as usize
                && let Some(found) = checks.join_next().await
            {
                verdict.take(found??);
                bar.inc(1);
            }
            checks.spawn(check.run(node.clone(), names));
        }
    }
    while let Some(found) = checks.join_next().await {
        verdict.take(found??);
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(verdict)
}

impl Verdict {
    fn take(&mut self, wrong: Option<String>) {
        self.verified += 1;
        if let Some(wrong) = wrong {
            self.wrong += 1;
            if self.examples.len() < MAX_EXAMPLES {
                self.examples.push(wrong);
            }
        }
    }
}

async fn agreed(nodes: &[Client], settle: Duration) -> Result<Option<f64>, ClientError> {
    let begun = Instant::now();
    for node in nodes {
        loop {
            let left = settle.saturating_sub(begun.elapsed());
            let wait = left.min(MAX_WAIT);
            if node.cluster().live_converged(wait).await?.converged {
                break;
            }
            if begun.elapsed() >= settle {
                return Ok(None);
            }
        }
    }
    Ok(Some(begun.elapsed().as_secs_f64()))
}

impl Check {
    /// Reads the value from a node. Returns an error text if the value is wrong.
    async fn run(self, node: Client, names: Names) -> Result<Option<String>, ClientError> {
        let address = node.nodes().map(ToString::to_string).collect::<String>();
        match self {
            Self::Counter(number, counted) => {
                let name = names.counter(number);
                let value = node.counters().get(&name).await?.value.value;
                let ExpectedCount {
                    acknowledged,
                    unknown,
                } = counted;
                Ok((!counted.allows(value)).then(|| {
                    format!(
                        "{address}: {name} is {value}; {acknowledged} increments were acknowledged and {unknown} got no answer"
                    )
                }))
            }
            Self::Topic(connection, posted) => {
                let topic = names.topic(connection);
                let mut messages = node.topics().messages(&topic, None);
                let mut numbers = Vec::new();
                while let Some(message) = messages.next().await? {
                    numbers.push(message.body.parse().unwrap_or(u64::MAX));
                }
                let wrong = posted.wrong(&numbers);
                Ok(wrong.map(|wrong| format!("{address}: {topic} {wrong}")))
            }
            Self::Value(target, expected) => {
                let name = names.value(&target);
                let value = read(&node, target.kind, &name).await?;
                Ok((!expected.allows(value)).then(|| {
                    let describe = |value: Option<u64>| {
                        value.map_or_else(|| "nothing".to_owned(), |value| value.to_string())
                    };
                    format!(
                        "{address}: {name} holds {}; the last acknowledged value is {}",
                        describe(value),
                        describe(expected.acknowledged)
                    )
                }))
            }
        }
    }
}

/// Reads the number that a key or contact holds.
async fn read(node: &Client, kind: Kind, name: &str) -> Result<Option<u64>, ClientError> {
    if kind == Kind::Contacts {
        return match node.contacts().get(name).await {
            Ok(contact) => Ok(contact.value.title.and_then(|title| title.parse().ok())),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        };
    }
    let value = node.kv().get(name).await?;
    Ok(value.and_then(|value| {
        let text = String::from_utf8_lossy(&value.value.bytes);
        text.split(':').next()?.parse().ok()
    }))
}
