//! [`FeatureRoutes`]: the hook by which a feature adds its paths to the server.

use std::sync::Arc;

use axum::http::Method;

use crate::{
    handler::HandlerCall,
    openapi::{Description, DescriptionOptions},
    operation::Operation,
    path_rules::FindPathRules,
    request::RoutedRequest,
    state::WriteHooks,
};

/// An operation that is bound to the struct of its feature.
pub(crate) struct Route {
    pub(crate) path: String,
    pub(crate) method: Option<Method>,
    pub(crate) handler: Box<dyn Fn(RoutedRequest) -> HandlerCall + Send + Sync>,
}

/// The routes of one feature, and what the server must know about them. Pass them to
/// [`serve`](crate::serve).
#[derive(Default)]
#[must_use]
pub struct FeatureRoutes {
    pub(crate) routes: Vec<Route>,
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
        mut operations: Vec<Operation<F>>,
        options: DescriptionOptions,
    ) -> Self {
        let mut patterns = Vec::new();
        for operation in &mut operations {
            operation.headers.has_write_concern = options.has_write_concern;
            if !patterns.contains(&operation.path) {
                patterns.push(operation.path.clone());
            }
        }
        let describers = operations.iter().filter_map(|it| it.describe).collect();
        Self {
            patterns,
            description: Some(Description {
                describers,
                options,
            }),
            ..Self::undescribed(feature, operations, &[])
        }
    }

    /// Routes of another protocol, or of files. Metrics count requests by `patterns`, and all
    /// others together.
    pub fn undescribed<F: Send + Sync + 'static>(
        feature: Arc<F>,
        operations: Vec<Operation<F>>,
        patterns: &[&str],
    ) -> Self {
        let routes = operations.into_iter().map(move |operation| {
            let feature = Arc::clone(&feature);
            Route {
                path: operation.path,
                method: operation.method,
                handler: Box::new(move |request| {
                    operation.headers.check(&request.parts)?;
                    (operation.handler)(&feature, request)
                }),
            }
        });
        Self {
            routes: routes.collect(),
            patterns: patterns.iter().map(ToString::to_string).collect(),
            ..Self::default()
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
