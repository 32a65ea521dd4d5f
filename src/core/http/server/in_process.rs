//! The API for the program that embeds the node.

use axum::{
    BoxError, Extension, Router,
    body::{Bytes, HttpBody},
    http::Request,
    response::Response,
};
use tower::ServiceExt as _;

use crate::{middleware::Admission, router::assemble, routes::FeatureRoutes, state::HttpState};

/// The whole API, without a listener.
pub struct InProcessApi {
    router: Router,
}

impl InProcessApi {
    /// Joins the routes of the core with those of `features`.
    #[must_use]
    pub fn new(state: HttpState, features: Vec<FeatureRoutes>) -> Self {
        let (_, router) = assemble(state, features);
        Self { router }
    }

    /// Responds to a request of the program itself. It has all rights, because it owns the files.
    pub async fn respond(
        &self,
        mut request: Request<impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static>,
    ) -> Response {
        request.extensions_mut().insert(Admission::Owner);
        let Ok(response) = self.router.clone().oneshot(request).await;
        response
    }

    /// Returns the routes for another server. Their requests need access tokens.
    pub fn router(&self) -> Router {
        self.router.clone()
    }

    /// Like [`Self::router`], but requests need no access token while the cluster has none.
    pub fn open_router(&self) -> Router {
        self.router()
            .layer(Extension(Admission::OpenUntilFirstToken))
    }
}
