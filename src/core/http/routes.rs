//! [`Routes`]: an [`axum::Router`] that takes no route without a [`Policy`].

use std::sync::Arc;

use axum::{Router, middleware::from_fn_with_state, routing::MethodRouter};
use utoipa_axum::router::UtoipaMethodRouter;

use crate::{
    middleware::{RouteGuard, enforce_policy, write_headers::WriteHeaders},
    openapi::{Description, DescriptionOptions},
    policy::Policy,
    state::WriteHooks,
};

/// The routes of the core or of one feature, with their description. Their handlers can extract
/// `State<S>`.
#[must_use]
pub struct Routes<S = ()> {
    pub(crate) router: Router<S>,
    /// The path patterns, which label metrics and traces.
    pub(crate) patterns: Vec<String>,
    pub(crate) description: Description,
    pub(crate) write_hooks: Option<WriteHooks>,
}

/// Routes that have their state. Pass them to [`serve`](crate::serve).
pub type FeatureRoutes = Routes<()>;

impl<S: Clone + Send + Sync + 'static> Default for Routes<S> {
    fn default() -> Self {
        Self {
            router: Router::new(),
            patterns: Vec::new(),
            description: Description::default(),
            write_hooks: None,
        }
    }
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Adds an operation of the API, as in `.route(Policy::READ, routes!(kv::get))`. The
    /// `#[utoipa::path]` of the handler gives its method and its path.
    ///
    /// # Panics
    ///
    /// If `routes!` names several handlers, or if the path has a handler for that method.
    pub fn route(
        mut self,
        policy: Policy,
        (schemas, paths, handler): UtoipaMethodRouter<S>,
    ) -> Self {
        let operation = self.description.add(policy, paths, schemas);
        let headers = WriteHeaders::described(&operation.description, policy);
        let path = operation.route().to_owned();
        self.with_labels(&[&path])
            .add(&path, RouteGuard { policy, headers }, handler)
    }

    /// Adds a route of another protocol, or a file. The API description does not have it.
    pub fn undescribed(self, policy: Policy, path: &str, handler: MethodRouter<S>) -> Self {
        let headers = WriteHeaders::OtherProtocol;
        self.add(path, RouteGuard { policy, headers }, handler)
    }

    fn add(mut self, path: &str, guard: RouteGuard, handler: MethodRouter<S>) -> Self {
        let layer = from_fn_with_state(Arc::new(guard), enforce_policy);
        self.router = self.router.route(path, handler.layer(layer));
        self
    }

    /// Lets metrics count the requests of each of these paths. Otherwise undescribed routes are
    /// counted together.
    pub fn with_labels(mut self, paths: &[&str]) -> Self {
        for path in paths {
            if !self.patterns.iter().any(|pattern| pattern == path) {
                self.patterns.push((*path).to_owned());
            }
        }
        self
    }

    /// Completes the description of the operations.
    pub const fn with_description(mut self, options: DescriptionOptions) -> Self {
        self.description.options = options;
        self
    }

    /// Lets the server parse the writes of the feature, and render their replies.
    pub const fn with_write_hooks(mut self, hooks: WriteHooks) -> Self {
        self.write_hooks = Some(hooks);
        self
    }

    /// Provides the state of the handlers.
    pub fn with_state(self, state: S) -> FeatureRoutes {
        Routes {
            router: self.router.with_state(state),
            patterns: self.patterns,
            description: self.description,
            write_hooks: self.write_hooks,
        }
    }
}
