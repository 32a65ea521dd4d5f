//! Serves the API to the program that embeds the node, without a connection.

use std::sync::Arc;

use axum::{
    Router,
    body::{Body, Bytes, HttpBody},
    http::{Request, Response},
    response::IntoResponse as _,
};
use grapevine_model::Role;
use tower::Service as _;

use super::write_concern;
use crate::{
    path_rules::PathRules, problem::Problem, router::assemble, routes::FeatureRoutes,
    state::HttpState,
};

/// The whole API, with all rights: the program owns the files anyway.
pub struct InProcessApi {
    state: Arc<HttpState>,
    router: Router,
}

impl InProcessApi {
    /// Joins the routes of the core with those of `features`.
    #[must_use]
    pub fn new(state: HttpState, features: Vec<FeatureRoutes>) -> Self {
        let (state, router) = assemble(state, features);
        Self { state, router }
    }

    /// Returns the response to one request.
    pub async fn respond(
        &self,
        request: Request<impl HttpBody<Data = Bytes, Error = std::io::Error> + Send + 'static>,
    ) -> Response<Body> {
        self.route(request.map(Body::new)).await.into_response()
    }

    async fn route(&self, mut request: Request<Body>) -> Result<Response<Body>, Problem> {
        let state = &self.state;
        let rules = PathRules::find(&state.path_rules, request.method(), request.uri().path());
        if let Some(feature) = rules.owner_feature {
            state.require_on_owners(feature)?;
        }
        let tracker = state.write_tracker(write_concern::read(request.headers())?);
        let caller = state
            .admit_owner()
            .with_tracker(tracker.filter(|_| rules.role != Role::Read));
        request.extensions_mut().insert(caller.clone());
        let Ok(response) = self.router.clone().call(request).await;
        Ok(write_concern::confirmed(state, &caller, response).await)
    }
}
