//! An endpoint passes each call to its handler.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use grapevine_sync::PeerInfo;
use grapevine_util::{codec, future::BoxFuture};

use super::{Call, Handler, link::EncodedResult};

/// Decodes a request, runs its handler, and encodes the result.
type Route =
    Box<dyn Fn(Option<Arc<PeerInfo>>, Bytes) -> BoxFuture<'static, EncodedResult> + Send + Sync>;

/// The calls that a node serves for one subject, each with its handler.
#[derive(Default)]
pub struct Endpoint {
    routes: BTreeMap<&'static str, Route>,
}

impl Endpoint {
    /// Lets `handler` run the calls of the type `C`. Panics if their name has a handler already.
    pub fn register<C: Call>(&mut self, handler: Arc<impl Handler<C>>) {
        let route: Route = Box::new(move |leaf, request| {
            let handler = Arc::clone(&handler);
            Box::pin(async move {
                let mut call: C = codec::decode(&request).map_err(|error| error.to_string())?;
                if let Some(leaf) = leaf {
                    let admitted = Box::pin(handler.admit_leaf(&leaf, call)).await;
                    call = admitted.ok_or_else(|| {
                        tracing::debug!(leaf = leaf.name, call = C::NAME, "refused a call");
                        "a leaf may not make this call".to_owned()
                    })?;
                }
                let result = handler.handle(call).await;
                // The caller cannot decode an empty result, and reports that the call may have run.
                Ok(codec::encode(&result).unwrap_or_default().into())
            })
        });
        let earlier = self.routes.insert(C::NAME, route);
        assert!(earlier.is_none(), "two calls have the name {}", C::NAME);
    }

    pub(super) async fn run(
        &self,
        leaf: Option<Arc<PeerInfo>>,
        name: &str,
        request: Bytes,
    ) -> EncodedResult {
        let route = self.routes.get(name).ok_or("it does not know this call")?;
        route(leaf, request).await
    }
}
