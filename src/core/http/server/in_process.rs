//! Serves the API to the program that embeds the node, without a connection.

use std::sync::Arc;

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
    http::{Request, Response},
    response::IntoResponse as _,
};
use grapevine_model::Role;

use super::write_concern;
use crate::{
    path_rules::PathRules, problem::Problem, request::RoutedRequest, route_table::RouteTable,
    router::assemble, routes::FeatureRoutes, state::HttpState,
};

/// The whole API, with all rights: the program owns the files anyway.
pub struct InProcessApi {
    state: Arc<HttpState>,
    routes: RouteTable,
}

impl InProcessApi {
    /// Joins the routes of the core with those of `features`.
    #[must_use]
    pub fn new(state: HttpState, features: Vec<FeatureRoutes>) -> Self {
        let (state, routes) = assemble(state, features);
        Self { state, routes }
    }

    /// Returns the response to one request.
    pub async fn respond(
        &self,
        request: Request<impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static>,
    ) -> Response<Body> {
        self.route(request.map(Body::new)).await.into_response()
    }

    async fn route(&self, request: Request<Body>) -> Result<Response<Body>, Problem> {
        let state = &self.state;
        let rules = PathRules::find(&state.path_rules, request.method(), request.uri().path());
        if let Some(feature) = rules.owner_feature {
            state.require_on_owners(feature)?;
        }
        let tracker = state.write_tracker(write_concern::read(request.headers())?);
        let caller = state
            .admit_owner()
            .with_tracker(tracker.filter(|_| rules.role != Role::Read));
        let (parts, body) = request.into_parts();
        let (routes, parameters) = self.routes.find(parts.uri.path());
        let response = routes.call(RoutedRequest {
            state: Arc::clone(state),
            parts: Box::new(parts),
            caller: Some(caller.clone()),
            parameters,
            body,
        });
        Ok(write_concern::confirmed(state, &caller, response.await).await)
    }
}
