//! [`FeatureRoutes`]: the hook by which a feature adds its paths to the server.

use std::{borrow::Borrow, sync::Arc};

use axum::{Router, extract::FromRef};

use crate::{
    openapi::{Description, DescriptionOptions},
    operation::Operation,
    path_rules::FindPathRules,
    state::{HttpState, WriteHooks},
};

/// The state of the handlers of a feature whose struct is `F`. Such a handler can take
/// `State<Arc<F>>` beside its `ApiRequest`.
pub struct FeatureState<F> {
    /// The state of the server.
    pub http: Arc<HttpState>,
    feature: Arc<F>,
}

impl<F> Clone for FeatureState<F> {
    fn clone(&self) -> Self {
        Self {
            http: Arc::clone(&self.http),
            feature: Arc::clone(&self.feature),
        }
    }
}

impl<F> Borrow<Arc<HttpState>> for FeatureState<F> {
    fn borrow(&self) -> &Arc<HttpState> {
        &self.http
    }
}

impl<F> FromRef<FeatureState<F>> for Arc<F> {
    fn from_ref(state: &FeatureState<F>) -> Self {
        Self::clone(&state.feature)
    }
}

/// The routes of one feature, and what the server must know about them. Pass them to
/// [`serve`](crate::serve).
#[must_use]
pub struct FeatureRoutes {
    /// Gives the handlers their state.
    pub(crate) router: Box<dyn FnOnce(Arc<HttpState>) -> Router + Send>,
    /// The path patterns, which label metrics and traces.
    pub(crate) patterns: Vec<String>,
    pub(crate) description: Option<Description>,
    pub(crate) path_rules: Option<FindPathRules>,
    pub(crate) write_hooks: Option<WriteHooks>,
}

impl FeatureRoutes {
    /// Routes that are a part of the API and of its description.
    pub fn described<F: Send + Sync + 'static>(
        feature: Arc<F>,
        operations: Vec<Operation<FeatureState<F>>>,
        options: DescriptionOptions,
    ) -> Self {
        Self::from_operations(operations, options, |http| FeatureState { http, feature })
    }

    /// Routes of another protocol, or of files. Metrics count requests by `patterns`, and all
    /// others together.
    pub fn undescribed<F: Send + Sync + 'static>(
        feature: Arc<F>,
        router: Router<FeatureState<F>>,
        patterns: &[&str],
    ) -> Self {
        Self {
            router: Box::new(|http| router.with_state(FeatureState { http, feature })),
            patterns: patterns.iter().map(ToString::to_string).collect(),
            description: None,
            path_rules: None,
            write_hooks: None,
        }
    }

    /// Like [`Self::described`], for any state.
    pub(crate) fn from_operations<S: Clone + Send + Sync + 'static>(
        operations: Vec<Operation<S>>,
        options: DescriptionOptions,
        state: impl FnOnce(Arc<HttpState>) -> S + Send + 'static,
    ) -> Self {
        let (mut router, mut patterns, mut describers) = (Router::new(), Vec::new(), Vec::new());
        for operation in operations {
            router = router.route(&operation.path, operation.handler);
            if !patterns.contains(&operation.path) {
                patterns.push(operation.path);
            }
            describers.push(operation.describe);
        }
        Self {
            router: Box::new(|http| router.with_state(state(http))),
            patterns,
            description: Some(Description {
                describers,
                options,
            }),
            path_rules: None,
            write_hooks: None,
        }
    }

    /// Sets the rules of the paths that are not ordinary. `find` runs for every request of the
    /// server, so it should only compare the path.
    pub fn with_path_rules(mut self, find: FindPathRules) -> Self {
        self.path_rules = Some(find);
        self
    }

    /// Lets the server parse and answer the writes of the feature.
    pub fn with_write_hooks(mut self, hooks: WriteHooks) -> Self {
        self.write_hooks = Some(hooks);
        self
    }
}
