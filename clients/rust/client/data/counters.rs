//! Counters, and external counts (in the API: tallies).

use grapevine_api::{AddBody, Ttl};
use serde_json::json;

use crate::{
    client::Client,
    connection::call::{Call, Condition, Tagged, escaped, retry_key},
    error::Result,
    list::List,
};

pub use grapevine_api::{Counter, Tally};

/// The operations on counters.
#[derive(Clone, Copy, Debug)]
pub struct Counters<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on counters.
    #[must_use]
    pub fn counters(&self) -> Counters<'_> {
        Counters(self)
    }
}

impl Counters<'_> {
    /// Returns a counter. The value of a new counter is 0.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, name: &str) -> Result<Tagged<Counter>> {
        self.0.send(Call::get(path(name, ""))).await?.tagged()
    }

    /// Increments a counter by `by`. The request has an idempotency key, so it counts once even if
    /// the client repeats it on another node.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the counter would overflow.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn increment(&self, name: &str, by: u64) -> Result<Counter> {
        self.count(name, by.into(), &retry_key()).await
    }

    /// Decrements a counter by `by`, at most 2^63: see [`Self::increment`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the counter would overflow.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn decrement(&self, name: &str, by: u64) -> Result<Counter> {
        self.count(name, -i128::from(by), &retry_key()).await
    }

    /// Like [`Self::increment`], with a `key` of your own, such as the number of an order. Nodes
    /// remember it for 30 days by default.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the key was used for another request.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn increment_once(&self, name: &str, by: u64, key: &str) -> Result<Counter> {
        self.count(name, by.into(), key).await
    }

    /// Decrements a counter by `by`, exactly once for each `key`. See [`Self::increment_once`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the key was used for another request.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn decrement_once(&self, name: &str, by: u64, key: &str) -> Result<Counter> {
        self.count(name, -i128::from(by), key).await
    }

    /// Lets a counter expire after `ttl`, or never.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn expire(&self, name: &str, ttl: Ttl) -> Result<Counter> {
        let call = Call::expire(path(name, ""), ttl);
        self.0.send(call).await?.json()
    }

    /// Resets a counter to 0. Counts that the node that answers has not received yet are kept.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn reset(&self, name: &str, condition: &Condition) -> Result<Counter> {
        let call = Call::post(path(name, "/reset")).with_condition(condition)?;
        self.0.send(call).await?.json()
    }

    /// Resets a counter, and hides it until the next count. A missing counter is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, name: &str) -> Result<()> {
        // A retry through another node could delete newer counts.
        let call = Call::delete(path(name, "")).unrepeatable();
        self.0.send(call).await.map(drop)
    }

    /// Makes all nodes forget a counter with its external counts, also the counts that are still on
    /// their way. It needs the role `admin`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn purge(&self, name: &str) -> Result<()> {
        let call = Call::post(path(name, "/purge"));
        self.0.send(call).await.map(drop)
    }

    /// Lists the counters whose names start with `prefix`, sorted by name.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<Counter> {
        let call = Call::get("/v1/counters").parameter("prefix", prefix);
        List::new(self.0, call)
    }

    /// Reports that the total count of `writer` is `value`. A count never decreases, so it is safe
    /// to report it again.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the counter would overflow.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn tally(&self, name: &str, writer: &str, value: u64) -> Result<Tally> {
        let path = path(name, &format!("/tallies/{}", escaped(writer)));
        let call = Call::put(path).json(&json!({ "value": value }))?;
        self.0.send(call).await?.json()
    }

    /// Lists the external counts of a counter, sorted by writer.
    #[must_use]
    pub fn tallies(&self, name: &str) -> List<Tally> {
        List::new(self.0, Call::get(path(name, "/tallies")))
    }

    async fn count(&self, name: &str, by: i128, key: &str) -> Result<Counter> {
        let call = Call::post(path(name, "/increment")).json(&AddBody { by })?;
        let call = self.0.apply_lifetime(call, None);
        self.0.send(call.with_idempotency_key(key)?).await?.json()
    }
}

fn path(name: &str, rest: &str) -> String {
    format!("/v1/counters/{}{rest}", escaped(name))
}
