//! A connection that writes until the command tells it to stop.

use std::time::Duration;

use grapevine_client::{Client, ClientError, Condition, ContactBody};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    kind::Kind,
    ledger::{Ledger, Target},
};

/// The number of counters that the increments are spread over.
const COUNTERS: u32 = 16;
/// The number of keys or contacts that each connection writes, again and again.
const SLOTS: u32 = 100;
/// The pause after an error, so that an unavailable or overloaded node does not get requests in a
/// tight loop.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The names that one run uses for its data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Names {
    pub(super) run: uuid::fmt::Simple,
}

impl Names {
    pub(super) fn counter(&self, counter: u32) -> String {
        format!("stress/{}/{counter}", self.run)
    }

    pub(super) fn value(&self, target: &Target) -> String {
        let connection = target.connection;
        let slot = target.slot;
        match target.kind {
            Kind::Counter | Kind::Kv => format!("stress/{}/{connection}/{slot}", self.run),
            Kind::Contacts | Kind::Topic => format!("stress-{}-{connection}-{slot}", self.run),
        }
    }

    /// The topic of one connection. No other connection posts to it.
    pub(super) fn topic(&self, connection: u32) -> String {
        format!("stress-{}-{connection}", self.run)
    }
}

/// One connection that writes.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) number: u32,
    pub(super) node: Client,
    pub(super) names: Names,
    pub(super) mix: Vec<Kind>,
    pub(super) size: usize,
}

impl Connection {
    /// Sends one write after another, and returns the results.
    pub(super) async fn run(self, ended: watch::Receiver<bool>) -> Ledger {
        let mut ledger = Ledger::default();
        let mut number = 0_u64;
        while !*ended.borrow() {
            let sequence = u32::try_from(number % u64::from(u32::MAX))
                .expect("the remainder is less than u32::MAX");
            let kind = self.mix[sequence as usize % self.mix.len()];
            let slot = (sequence
                / u32::try_from(self.mix.len()).expect("there are only a few kinds"))
                % SLOTS;
            let target = Target {
                kind,
                connection: self.number,
                slot,
            };
            let started = Instant::now();
            let result = match kind {
                Kind::Counter => {
                    let counter = (self.number.wrapping_add(sequence)) % COUNTERS;
                    let name = self.names.counter(counter);
                    let result = self.node.counters().increment(&name, 1).await.map(drop);
                    ledger.counted(counter, &result);
                    result
                }
                Kind::Topic => {
                    let result = self.post(number).await;
                    ledger.posted(self.number, number, &result);
                    result
                }
                Kind::Kv | Kind::Contacts => {
                    let result = self.put(target, number).await;
                    ledger.put(target, number, &result);
                    result
                }
            };
            ledger.record_result(&result, started.elapsed());
            if result.is_err() {
                sleep(ERROR_PAUSE).await;
            }
            number += 1;
        }
        ledger
    }

    async fn post(&self, number: u64) -> Result<(), ClientError> {
        let topic = self.names.topic(self.number);
        let topics = self.node.topics();
        let text = number.to_string();
        topics.post(&topic, "stress", &text).await.map(drop)
    }

    async fn put(&self, target: Target, number: u64) -> Result<(), ClientError> {
        let name = self.names.value(&target);
        if target.kind == Kind::Contacts {
            let contact = ContactBody {
                name: Some(format!("Stress {}", target.connection)),
                title: Some(number.to_string()),
                ..ContactBody::default()
            };
            let put = self.node.contacts();
            return put.put(&name, &contact, &Condition::None).await.map(drop);
        }
        let mut value = format!("{number}:");
        let fill = self.size.saturating_sub(value.len());
        value.extend(std::iter::repeat_n('.', fill));
        let put = self.node.kv().put(&name, "text/plain", value).await;
        put.map(drop)
    }
}
