//! Typed calls from a coordinator to a replica.
//!
//! A request is one byte for its kind, and then CBOR. bincode cannot decode the JSON values and
//! optional fields of commands. Requests and responses carry the hybrid logical clock.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use grapevine_cluster::calls::{CallError, MAX_CLOCK_AHEAD_MS};
use grapevine_crdt::Timestamp;
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::{Service, ServiceError};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The first byte of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    Write = 1,
    Rows = 2,
    Changes = 3,
    Vectors = 4,
    Confirm = 5,
    CountKeys = 6,
    Messages = 9,
    Capacity = 20,
    Subscribers = 21,
}

/// A request that a replica runs for a coordinator.
pub(crate) trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    const KIND: CallKind;
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Runs on the replica. Returns [`ServiceError::NotReplica`] if it lacks a partition.
    fn run(
        self,
        service: &Service,
    ) -> impl Future<Output = Result<Self::Response, ServiceError>> + Send;
}

/// The reason why a call gave no response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum CallFailure {
    /// The node did not run the request. Another replica may get it.
    #[error("{0}")]
    NotRun(String),
    /// The node may have run the request. A write must not go to another replica.
    #[error("{0}")]
    NoResponse(String),
    /// The node ran the request and returned this error.
    #[error("{0}")]
    Failed(ServiceError),
}

impl From<CallFailure> for ServiceError {
    fn from(failure: CallFailure) -> Self {
        match failure {
            CallFailure::NotRun(detail) => Self::NoReplica(detail),
            CallFailure::NoResponse(detail) => Self::Timeout(detail),
            CallFailure::Failed(error) => error,
        }
    }
}

impl From<ServiceError> for CallFailure {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::NotReplica(detail) => Self::NotRun(detail),
            error => Self::Failed(error),
        }
    }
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
        let mut request = vec![C::KIND as u8];
        encode(&(self.store.clock(), call), &mut request)?;
        let response = if store == self.store.identity().store_id {
            Box::pin(self.respond::<C>(&request[1..])).await
        } else {
            let response = self.router.send(store, request.into(), within).await;
            response.map_err(|(name, error)| match error {
                CallError::NotRun(why) => CallFailure::NotRun(format!("{name}: {why}")),
                CallError::NoResponse(why) => CallFailure::NoResponse(format!("{name}: {why}")),
            })?
        };
        let decoded = decode(&response).map_err(|error| CallFailure::NoResponse(error.to_string()));
        let (time, response): (_, Result<_, ServiceError>) = decoded?;
        // The call has run, so its result counts also if the clock of the replica is wrong.
        let _too_far_ahead = self.observe_time(time);
        Ok(response?)
    }

    /// Returns the time after which a coordinator gives up a read or a write.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.token_wait + CALL_TIMEOUT
    }

    /// Decodes and runs a request, and returns the encoded response.
    pub(super) async fn respond<C: Call>(&self, request: &[u8]) -> Bytes {
        let response = async {
            let (time, call): (_, C) = decode(request)?;
            self.observe_time(time)?;
            call.run(self).await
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

pub(crate) fn encode<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> Result<(), ServiceError> {
    ciborium::into_writer(value, bytes).map_err(ServiceError::internal)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ServiceError> {
    // Some types borrow their bytes from this buffer, so it must have room for the longest.
    let mut buffer = vec![0; bytes.len()];
    ciborium::de::from_reader_with_buffer(bytes, &mut buffer).map_err(ServiceError::internal)
}
