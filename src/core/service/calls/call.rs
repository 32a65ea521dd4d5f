//! Typed calls from a coordinator to a replica.
//!
//! A request is one byte for its kind, and then CBOR. Requests and responses carry the hybrid
//! logical clock.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use grapevine_cluster::calls::MAX_CLOCK_AHEAD_MS;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::PartitionSet;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::CallFailure;
use crate::{RequiredWrites, Service, ServiceError, cbor::encode, sharding::Attempts};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The refusal of a call whose vectors leave out entries that the replica has differently.
const UNKNOWN_VECTOR: &str = "this node needs the whole version vectors";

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
    pub(crate) const CONFIRM_ON_HUBS: Self = Self(30);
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
    pub async fn call<C: Call>(
        &self,
        store: Uuid,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallFailure> {
        self.encode_and_send(C::KIND, call, |request| async move {
            if store == self.store.identity().store_id {
                return Ok(Box::pin(self.respond::<C>(&request[1..])).await);
            }
            self.router.send(store, request, within).await
        })
        .await
    }

    /// Sends a request of this kind to another member. Waits at most `within`.
    pub async fn call_member<T: DeserializeOwned>(
        &self,
        store: Uuid,
        kind: CallKind,
        call: &(dyn erased_serde::Serialize + Sync),
        within: Duration,
    ) -> Result<T, CallFailure> {
        let send = |request| self.router.send(store, request, within);
        self.encode_and_send(kind, call, send).await
    }

    /// Sends a call with compact vectors, and if the replica cannot resolve them, with whole ones.
    async fn encode_and_send<
        T: DeserializeOwned,
        F: Future<Output = Result<Bytes, CallFailure>>,
    >(
        &self,
        CallKind(kind): CallKind,
        call: &(dyn erased_serde::Serialize + Sync),
        send: impl Fn(Bytes) -> F,
    ) -> Result<T, CallFailure> {
        let request = || {
            let mut request = vec![kind];
            encode(&(self.store.clock(), call), &mut request).map(|()| request.into())
        };
        let known = if self.is_sharded() {
            self.router.known.state().0
        } else {
            self.store.snapshot().state().clone()
        };
        let (compact, _) = RequiredWrites::with_reference(known, request);
        match self.read_response(&send(compact?).await?) {
            Err(CallFailure::NotRun(detail)) if detail == UNKNOWN_VECTOR => {}
            result => return result,
        }
        self.read_response(&send(request()?).await?)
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
        let mut attempts = Attempts::new(&self.router);
        let mut responses = Vec::new();
        while !left.is_empty() {
            let (routes, unreachable) = attempts.plan(left).await;
            if let Some(partition) = unreachable.iter().next() {
                return Err(attempts.into_error(partition));
            }
            for (store, partitions) in routes {
                let began = Instant::now();
                let call = for_partitions(partitions);
                match self.call(store, &call, self.call_timeout()).await {
                    Ok(response) => {
                        responses.push(response);
                        left = left.difference(partitions);
                    }
                    Err(CallFailure::Failed(error @ ServiceError::Damaged(_))) => {
                        attempts.damaged(store, partitions, error);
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
        let result: Result<T, IgnoredAny> = self.decode_response(response)?;
        result.or_else(|_| Err(self.read_error(response)?.into()))
    }

    /// Decodes a response that is an error. Not generic, so the large decoder is compiled once.
    fn read_error(&self, response: &[u8]) -> Result<ServiceError, CallFailure> {
        let result: Result<(), ServiceError> = self.decode_response(response)?;
        Ok(result.expect_err("the response is an error"))
    }

    fn decode_response<T: DeserializeOwned>(&self, response: &[u8]) -> Result<T, CallFailure> {
        let decoded = self.features.decode(response);
        let (time, result) = decoded.map_err(|error| CallFailure::NoResponse(error.to_string()))?;
        // The call has run, so its result counts also if the clock of the replica is wrong.
        let _too_far_ahead = self.observe_time(time);
        Ok(result)
    }

    /// Returns the time after which a coordinator gives up a read or a write.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.settings.token_wait + CALL_TIMEOUT
    }

    /// Decodes and runs a request, and returns the encoded response.
    pub async fn respond<C: Call>(&self, request: &[u8]) -> Bytes {
        let run = |call: C| async {
            match call.run(self).await {
                // The stop has ended a wait before the call could write. Another replica can run it.
                Err(ServiceError::Unavailable(detail)) if self.closing.is_cancelled() => {
                    Err(ServiceError::NotReplica(detail))
                }
                result => result,
            }
        };
        self.respond_with(request, run).await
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
            let ours = self.store.snapshot().state().clone();
            let (time, call) = match RequiredWrites::with_reference(ours, || {
                self.features.decode(request)
            }) {
                (Err(_), true) => return Err(ServiceError::NotReplica(UNKNOWN_VECTOR.to_owned())),
                (decoded, _) => decoded?,
            };
            self.observe_time(time)?;
            run(call).await
        };
        let response = response.await;
        self.encode_response(response.as_ref().map(|value| value as _))
    }

    fn encode_response(
        &self,
        response: Result<&dyn erased_serde::Serialize, &ServiceError>,
    ) -> Bytes {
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
