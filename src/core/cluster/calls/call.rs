//! A call, its handler, and the ways in which it can fail.

use grapevine_sync::PeerInfo;
use serde::{Serialize, de::DeserializeOwned};

/// A request to another node. It is encoded with [`grapevine_util::codec`], like its result.
pub trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Selects the handler. It is sent with each request, and must be unique on its endpoint.
    const NAME: &'static str;
    /// The result if the handler succeeds.
    type Response: Serialize + DeserializeOwned + Send + 'static;
    /// The result if the handler fails.
    type Error: Serialize + DeserializeOwned + Send + 'static;
}

/// Runs the calls of the type `C`.
pub trait Handler<C: Call>: Send + Sync + 'static {
    /// Runs one call. The future is dropped if the caller stops waiting.
    fn handle(&self, call: C) -> impl Future<Output = Result<C::Response, C::Error>> + Send;

    /// Decides about a call from a leaf with a key, which may be stolen (invariant 42). Returns the
    /// call to run, without the parts that the leaf may not choose. The default refuses it.
    fn admit_leaf(&self, _leaf: &PeerInfo, _call: C) -> impl Future<Output = Option<C>> + Send {
        async { None }
    }
}

/// The reason why a call has no response. `E` is its [`Call::Error`].
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The other node did not run the call. It is safe to send it again, to any node.
    #[error("{0}")]
    NotRun(String),
    /// The other node may have run the call. A write must not be sent again.
    #[error("{0}")]
    NoResponse(String),
    /// The handler returned this error.
    #[error("{0}")]
    Failed(E),
}
