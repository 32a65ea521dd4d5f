//! The handle of a node: the client of the HTTP API, with a transport that stays in the process. So
//! each operation is written once.

use std::{io, sync::Arc};

use grapevine_client::Client;
use grapevine_http::{FeatureRoutes, HttpLimits, HttpState, InProcessApi};
use http_body_util::BodyExt as _;
use tokio::runtime::Handle;

use super::{NodeCore, features};

impl NodeCore {
    /// Returns a client with all rights, which works until the node stops. Call it on the runtime
    /// of the node.
    #[must_use]
    pub fn handle(&self) -> Client {
        let api = Arc::downgrade(self.api());
        let closing = self.service.local.closing.clone();
        Client::in_process(
            Handle::current(),
            Arc::new(move |request| {
                let api = api.upgrade().filter(|_| !closing.is_cancelled())?;
                Some(Box::pin(async move {
                    let response = api.respond(request).await;
                    response.map(|body| body.map_err(io::Error::other).boxed_unsync())
                }))
            }),
        )
    }

    /// Returns the API for the program that embeds the node.
    #[must_use]
    pub fn api(&self) -> &Arc<InProcessApi> {
        self.api.get_or_init(|| {
            let (state, routes) = self.http_parts();
            Arc::new(InProcessApi::new(state, routes))
        })
    }

    /// Returns the state and the routes of the API.
    pub(super) fn http_parts(&self) -> (HttpState, Vec<FeatureRoutes>) {
        let config = &self.node.config;
        let mut state = HttpState::new(Arc::clone(&self.service), HttpLimits::from(config));
        state.missing_features = features::missing_features(config.features);
        state.allows_plaintext = config.allows_plaintext();
        state.spool.clone_from(&config.data);
        (state, self.features.routes(config, &self.service))
    }
}
