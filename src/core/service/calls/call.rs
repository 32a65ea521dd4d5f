//! Typed calls from a coordinator to a replica.
//!
//! A request is one byte for its kind, and then CBOR. Requests and responses carry the hybrid
//! logical clock.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use grapevine_cluster::calls::{CallError, MAX_CLOCK_AHEAD_MS};
use grapevine_crdt::Timestamp;
use grapevine_model::PartitionSet;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;
use uuid::Uuid;

use super::CallFailure;
use crate::{Service, ServiceError, cbor::encode, sharding::Attempts};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The first byte of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallKind(pub u8);

/// The calls of the core. Features use the numbers 6 and 21.
impl CallKind {
    pub(crate) const WRITE: Self = Self(1);
    pub(crate) const ROWS: Self = Self(2);
    pub(crate) const CHANGES: Self = Self(3);
    pub(crate) const VECTORS: Self = Self(4);
    pub(crate) const CONFIRM: Self = Self(5);
    pub(crate) const MESSAGES: Self = Self(9);
    pub(crate) const SESSION: Self = Self(10);
    pub(crate) const CAPACITY: Self = Self(20);
}

/// A request that a replica runs for a coordinator.
pub trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The number that names the request between nodes.
    const KIND: CallKind;
    /// The result.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Runs on the replica. Returns [`ServiceError::NotReplica`] if it lacks a partition.
    fn run(
        self,
        service: &Service,
    ) -> impl Future<Output = Result<Self::Response, ServiceError>> + Send;
}

impl Service {
    /// Runs `call` on the member with this store, which may be this node. Waits at most `within`.
    /// Works without a layout too.
    pub(crate) async fn call<C: Call>(
        &self,
        store: Uuid,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallFailure> {
        if store != self.store.identity().store_id {
            return self.call_member(store, C::KIND, call, within).await;
        }
        let mut request = Vec::new();
        encode(&(self.store.clock(), call), &mut request)?;
        self.read_response(&Box::pin(self.respond::<C>(&request)).await)
    }

    /// Sends a request of this kind to another member. Waits at most `within`.
    pub async fn call_member<T: DeserializeOwned>(
        &self,
        store: Uuid,
        CallKind(kind): CallKind,
        call: &(dyn erased_serde::Serialize + Sync),
        within: Duration,
    ) -> Result<T, CallFailure> {
        let mut request = vec![kind];
        encode(&(self.store.clock(), call), &mut request)?;
        let response = self.router.send(store, request.into(), within).await;
        self.read_response(&response.map_err(|(name, error)| match error {
            CallError::NotRun(why) => CallFailure::NotRun(format!("{name}: {why}")),
            CallError::NoResponse(why) => CallFailure::NoResponse(format!("{name}: {why}")),
        })?)
    }

    /// Runs the call that `for_partitions` returns once for each partition of users: here, or with
    /// a layout on some replicas. Returns all responses.
    pub async fn call_for_all_partitions<C: Call>(
        &self,
        for_partitions: fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError> {
        if !self.is_sharded() {
            return Ok(vec![for_partitions(PartitionSet::USER).run(self).await?]);
        }
        self.call_replicas(PartitionSet::USER, for_partitions).await
    }

    /// Like [`Self::call_for_all_partitions`], for the partitions `left` of a cluster with a
    /// layout.
    pub(crate) async fn call_replicas<C: Call>(
        &self,
        mut left: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError> {
        let (mut attempts, mut responses) = (Attempts::new(&self.router), Vec::new());
        while !left.is_empty() {
            let (routes, unreachable) = attempts.plan(left).await;
            if let Some(partition) = unreachable.iter().next() {
                return Err(attempts.no_replica(partition));
            }
            for (store, partitions) in routes {
                let (began, call) = (Instant::now(), for_partitions(partitions));
                match self.call(store, &call, self.call_timeout()).await {
                    Ok(response) => {
                        responses.push(response);
                        left = left.difference(partitions);
                    }
                    Err(CallFailure::Failed(error)) => return Err(error),
                    Err(CallFailure::NotRun(_) | CallFailure::NoResponse(_)) => {
                        attempts.failed(store, partitions, began.elapsed());
                    }
                }
            }
        }
        Ok(responses)
    }

    fn read_response<T: DeserializeOwned>(&self, response: &[u8]) -> Result<T, CallFailure> {
        let decoded = self.features.decode(response);
        let (time, response): (_, Result<_, ServiceError>) =
            decoded.map_err(|error| CallFailure::NoResponse(error.to_string()))?;
        // The call has run, so its result counts also if the clock of the replica is wrong.
        let _too_far_ahead = self.observe_time(time);
        Ok(response?)
    }

    /// Returns the time after which a coordinator gives up a read or a write.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.settings.token_wait + CALL_TIMEOUT
    }

    /// Decodes and runs a request, and returns the encoded response.
    pub async fn respond<C: Call>(&self, request: &[u8]) -> Bytes {
        self.respond_with(request, |call: C| call.run(self)).await
    }

    /// Like [`Self::respond`], for a request that `run` serves.
    pub async fn respond_with<C: DeserializeOwned, T: Serialize, F>(
        &self,
        request: &[u8],
        run: impl FnOnce(C) -> F,
    ) -> Bytes
    where
        F: Future<Output = Result<T, ServiceError>>,
    {
        let response = async {
            let (time, call) = self.features.decode(request)?;
            self.observe_time(time)?;
            run(call).await
        };
        let response = response.await;
        let mut bytes = Vec::new();
        // The caller cannot decode an incomplete response, and reports that.
        let _incomplete = encode(&(self.store.clock(), response), &mut bytes);
        bytes.into()
    }

    /// Returns the service for work that outlives a request; `None` unless the node serves calls.
    pub(crate) fn shared(&self) -> Option<Arc<Self>> {
        self.this.get()?.upgrade()
    }

    /// Moves the clock of this node forward to that of another node, so that later writes here get
    /// later times.
    fn observe_time(&self, time: Timestamp) -> Result<(), ServiceError> {
        if time.unix_ms().saturating_sub(self.now_ms()) > MAX_CLOCK_AHEAD_MS {
            let detail = "the clocks of two nodes differ too much; set them right";
            return Err(ServiceError::ClockOff(detail.to_owned()));
        }
        self.store.observe(time);
        Ok(())
    }
}
