//! An endpoint passes each call to its handler.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use grapevine_util::{codec, future::BoxFuture};

use super::{Call, Handler, link::EncodedResult};

/// Decodes a request, runs its handler, and encodes the result.
type Route = Box<dyn Fn(Bytes) -> BoxFuture<'static, EncodedResult> + Send + Sync>;

/// The calls that a node serves for one subject, each with its handler.
#[derive(Default)]
pub struct Endpoint {
    routes: BTreeMap<&'static str, Route>,
}

impl Endpoint {
    /// Lets `handler` run the calls of the type `C`. Panics if their name has a handler already.
    pub fn register<C: Call>(&mut self, handler: Arc<impl Handler<C>>) {
        let route: Route = Box::new(move |request| {
            let handler = Arc::clone(&handler);
            Box::pin(async move {
                let call = codec::decode(&request).map_err(|error| error.to_string())?;
                let result = handler.handle(call).await;
                // The caller cannot decode an empty result, and reports that the call may have run.
                Ok(codec::encode(&result).unwrap_or_default().into())
            })
        });
        let earlier = self.routes.insert(C::NAME, route);
        assert!(earlier.is_none(), "two calls have the name {}", C::NAME);
    }

    pub(super) async fn run(&self, name: &str, request: Bytes) -> EncodedResult {
        let route = self.routes.get(name).ok_or("it does not know this call")?;
        route(request).await
    }
}
