//! Calls other nodes about leases.

use std::time::Duration;

use grapevine_cluster::{
    calls::{CallClient, Callee, Channel},
    driver::Driver,
};
use grapevine_util::codec;
use uuid::Uuid;

use super::{
    group::Voter,
    messages::{Call, Response},
};

/// The other node did not answer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CallError(String);

impl CallError {
    pub(super) fn unexpected() -> Self {
        Self("the node gave an answer that does not fit the question".to_owned())
    }

    fn new(error: impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }
}

/// Calls other nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Peers(CallClient);

impl Peers {
    pub(super) fn new(driver: Driver) -> Self {
        Self(CallClient::new(driver, Channel::Leases))
    }

    pub(super) fn is_metered(&self) -> bool {
        self.0.is_metered()
    }

    /// Asks `node`, and waits for the response at most for `timeout`.
    pub(super) async fn call(
        &self,
        node: &Voter,
        call: Call,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let request = codec::encode(&call).map_err(CallError::new)?;
        let response = self.0.call(callee(node), request.into(), timeout).await;
        match codec::decode(&response.map_err(CallError::new)?).map_err(CallError::new)? {
            Response::Failed(reason) => Err(CallError(reason)),
            response => Ok(response),
        }
    }

    /// Returns true if a connection to the node with this store is open.
    pub(super) fn is_open(&self, store: Uuid) -> bool {
        self.0.is_open(store)
    }

    /// Begins to connect to `node`, or keeps the connection open, so that later calls are quick.
    pub(super) fn connect(&self, node: &Voter) {
        self.0.connect(callee(node));
    }

    /// Closes the connections that nobody uses.
    pub(super) fn close_idle(&self) {
        self.0.close_idle();
    }
}

fn callee(node: &Voter) -> Callee<'_> {
    Callee {
        name: &node.name,
        store: node.store,
        peer: &node.peer,
    }
}

/// The timeout for a simple query to another node, including the time to connect.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
