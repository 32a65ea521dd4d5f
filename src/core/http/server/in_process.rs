//! The API for the program that embeds the node.

use std::net::SocketAddr;

use axum::{
    BoxError, Extension, Router,
    body::{Body, Bytes, HttpBody},
    extract::ConnectInfo,
    http::{Request, header::HOST, uri::Authority},
    middleware::{Next, from_fn},
    response::Response,
};
use tower::ServiceExt as _;

use super::{
    PLAIN_PATHS,
    cors::{is_local, without_port},
    use_https,
};
use crate::{
    middleware::Admission, request::encrypted::Encrypted, router::assemble, routes::FeatureRoutes,
    state::HttpState,
};

/// The whole API, without a listener.
pub struct InProcessApi {
    router: Router,
    allows_plaintext: bool,
}

impl InProcessApi {
    /// Joins the routes of the core with those of `features`.
    #[must_use]
    pub fn new(state: HttpState, features: Vec<FeatureRoutes>) -> Self {
        let allows_plaintext = state.allows_plaintext;
        let (_, router) = assemble(state, features);
        Self {
            router,
            allows_plaintext,
        }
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

    /// Returns the routes for another server. Their requests need access tokens, and those from
    /// other machines also [`Encrypted`].
    pub fn router(&self) -> Router {
        let router = self.router.clone();
        if self.allows_plaintext {
            router
        } else {
            router.layer(from_fn(require_tls))
        }
    }

    /// Like [`Self::router`], but requests need no access token while the cluster has none.
    pub fn open_router(&self) -> Router {
        self.router()
            .layer(Extension(Admission::OpenUntilFirstToken))
    }
}

async fn require_tls(request: Request<Body>, next: Next) -> Response {
    if request.extensions().get() == Some(&Encrypted)
        || is_from_this_machine(&request)
        || PLAIN_PATHS.contains(&request.uri().path())
    {
        return next.run(request).await;
    }
    use_https(
        "let the program that mounts the API add the extension `grapevine::Encrypted` if its \
         server has TLS, or else call `allow_plaintext`",
    )
}

/// Without the address of the client, this trusts the host that it names. A client that lies
/// exposes only its own token.
fn is_from_this_machine(request: &Request<Body>) -> bool {
    if let Some(ConnectInfo::<SocketAddr>(peer)) = request.extensions().get() {
        return peer.ip().to_canonical().is_loopback();
    }
    let header = || request.headers().get(HOST)?.to_str().ok();
    let host = request.uri().authority().map(Authority::as_str);
    host.or_else(header).map(without_port).is_none_or(is_local)
}
