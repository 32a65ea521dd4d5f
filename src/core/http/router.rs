//! The routes of the core, joined with those of the features. There is no middleware, because each
//! layer would cost every request an allocation.
//!
//! A handler's `#[utoipa::path]` gives the method, the path and their description; this file only
//! lists the handlers.

use std::sync::Arc;

use axum::http::Method;
use grapevine_model::Role;

use crate::{
    batch,
    bundle::{self, MAX_IMPORT_TIME},
    cluster::{
        health, hints, layout, log_level,
        members::{self, MAX_CONVERGENCE_WAIT, MAX_LEAVE_WAIT},
        metrics,
    },
    counters::{self, MAX_COUNTER_WAIT},
    docs, kv,
    live::{changes, watch},
    maps, metadata, offline,
    openapi::DescriptionOptions,
    operation::Operation,
    operations,
    path_rules::PathRules,
    problem::Problem,
    recovery,
    route_table::RouteTable,
    routes::FeatureRoutes,
    server::meter::HttpMetrics,
    sets,
    state::HttpState,
    suggestions::likely_route,
    tallies, tokens, topic_settings, topics, unbind,
};

/// Returns the state, which now knows the features, and all routes.
pub(crate) fn assemble(
    mut state: HttpState,
    features: Vec<FeatureRoutes>,
) -> (Arc<HttpState>, RouteTable) {
    let files = Operation::undescribed(Some(Method::GET), docs::FILES, docs::get_file);
    let files = FeatureRoutes::undescribed(Arc::new(()), vec![files], &[]);
    let (mut routes, mut patterns) = (Vec::new(), Vec::new());
    for feature in [core_routes(), files].into_iter().chain(features) {
        routes.extend(feature.routes);
        patterns.extend(feature.patterns);
        state.descriptions.extend(feature.description);
        state.path_rules.extend(feature.path_rules);
        state.write_hooks.extend(feature.write_hooks);
    }
    let table = RouteTable::new(routes, &patterns);
    state.meter = HttpMetrics::new(patterns);
    (Arc::new(state), table)
}

fn core_routes() -> FeatureRoutes {
    let operations = operations![
        kv::{get, put, add, delete, list},
        maps::{list, get, put, patch, delete, conflicts},
        maps::{get_field, put_field, put_fields, delete_field, add},
        sets::{list, get, delete, members, member, add, remove},
        counters::{list, get, delete, increment, decrement, expire, reset, purge},
        tallies::{list, get, put},
        topics::{list, post, get, delete},
        topic_settings::{list, get, put},
        watch::{stream, watch},
        changes::{get},
        batch::{post},
        offline::{post},
        bundle::{get, post, post_export, token, backup},
        recovery::{post},
        metadata::{list, post},
        unbind::{post},
        members::{get, forget, convergence, leave},
        layout::{get, locate, rebalance},
        hints::{list, delete},
        tokens::{list, create, create_first, revoke_all, confirm},
        tokens::{get_own, create_ticket, get, revoke},
        log_level::{get, put},
        metrics::{get},
        health::{ping, live, ready},
        docs::{get_description, get},
    ];
    FeatureRoutes::described(Arc::new(()), operations, DescriptionOptions::default())
        .with_path_rules(path_rules)
}

fn path_rules(method: &Method, path: &str) -> Option<PathRules> {
    let mut rules = PathRules::new(method);
    match path {
        "/openapi.json" | "/docs" | "/ping" | "/healthz" | "/readyz" => rules.is_open = true,
        // These change no data, but use POST: one has an input that is too long for a URL, and the
        // response of the other must not be cached.
        "/v1/bundle/export" | "/v1/tickets" => rules.role = Role::Read,
        "/v1/bundle" | "/v1/recover" => {
            rules.extra_time = MAX_IMPORT_TIME;
            rules.is_spooled = true;
        }
        "/v1/unbind" => rules.extra_time = MAX_IMPORT_TIME,
        "/v1/cluster/convergence" => rules.extra_time = MAX_CONVERGENCE_WAIT,
        "/v1/cluster/leave" => rules.extra_time = MAX_LEAVE_WAIT,
        _ if path.starts_with("/v1/counters/") && method == Method::GET => {
            rules.extra_time = MAX_COUNTER_WAIT;
        }
        _ if path.starts_with(docs::FOLDER) => rules.is_open = true,
        _ => return None,
    }
    Some(rules)
}

impl HttpState {
    /// Returns the problem of a path that has no route.
    pub fn unknown_path(&self, path: &str) -> Problem {
        let mut missing = self.missing_features.iter();
        if let Some(feature) = missing.find(|feature| feature.has_path(path)) {
            return feature.refusal().into();
        }
        let advice = match likely_route(&self.meter.patterns, path) {
            Some(route) => format!("try {route}, or see /docs"),
            None => "see /docs".to_owned(),
        };
        Problem::not_found(format!("{path} is not a path of this API; {advice}"))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_route_is_registered_with_its_description() {
        let source = include_str!("router.rs");
        let source = source.split("#[cfg(test)]").next().unwrap_or_default();
        // Only the files of Swagger UI are not a part of this API.
        let undescribed = source.matches("Operation::undescribed(").count();
        assert_eq!(undescribed, 1, "use operations!");
    }
}
