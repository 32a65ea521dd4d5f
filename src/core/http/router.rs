//! The routes of the core, joined with those of the features.
//!
//! The `#[utoipa::path]` of a handler gives its method, its path and their description. This file
//! gives its role and its limits.

use std::sync::Arc;

use axum::{
    Extension, Router,
    handler::Handler as _,
    http::{Method, Uri},
    middleware::from_fn_with_state,
    routing::get,
};
use tower::ServiceExt as _;
use utoipa_axum::routes;

use crate::{
    admin::{
        bundle::{self, MAX_IMPORT_TIME},
        metadata, recovery, schemas, secret, tokens, unbind, users,
    },
    cluster::{
        health, hints, invitations, layout, log_level,
        members::{self, MAX_CONVERGENCE_WAIT, MAX_LEAVE_WAIT},
        metrics,
    },
    data::{
        batch, conflicts,
        counters::{self, MAX_COUNTER_WAIT},
        files::{self, MAX_VERIFY_TIME},
        kv, maps, offline, sets, tallies, topic_settings, topics,
    },
    key_paths::KeyPaths,
    live::{changes, watch},
    middleware::{RouteGuard, enforce_policy, observe, write_headers::WriteHeaders},
    openapi::docs,
    policy::{Credentials, Policy},
    problem::{Problem, ProblemKind},
    routes::{FeatureRoutes, Routes},
    server::meter::HttpMetrics,
    state::HttpState,
    suggestions::likely_route,
};

/// Returns the state, which now knows the features, and the router with all routes and layers.
pub(crate) fn assemble(
    mut state: HttpState,
    features: Vec<FeatureRoutes>,
) -> (Arc<HttpState>, Router) {
    let mut router = Router::new();
    let mut patterns = Vec::new();
    for routes in [collection_routes(), transfer_routes(), system_routes()]
        .into_iter()
        .chain(features)
    {
        router = router.merge(routes.router);
        patterns.extend(routes.patterns);
        state.descriptions.push(routes.description);
        state.write_hooks.extend(routes.write_hooks);
    }
    let key_paths = Arc::new(KeyPaths::new(&patterns));
    state.meter = HttpMetrics::new(patterns);
    let state = Arc::new(state);
    let guard = RouteGuard {
        policy: Policy::READ,
        headers: WriteHeaders::Any,
    };
    let guard = from_fn_with_state(Arc::new(guard), enforce_policy);
    let router = router
        .fallback(unknown_path.layer(guard.clone()))
        .method_not_allowed_fallback(unknown_method.layer(guard))
        .layer(from_fn_with_state(Arc::clone(&state), observe));
    // Otherwise axum would build the layers of a handler again for each request.
    let router: Router = router.with_state(());
    // A path that matches no route gets a second attempt, because its key may have slashes.
    let second_attempt = router
        .clone()
        .map_request(move |request| key_paths.escape_key(request));
    (state, router.fallback_service(second_attempt))
}

fn collection_routes() -> Routes {
    let long_deletion = Policy::WRITE.with_extra_time(MAX_IMPORT_TIME);
    let wait_for_counter = Policy::READ.with_extra_time(MAX_COUNTER_WAIT);
    Routes::default()
        .route(Policy::READ, routes!(kv::get))
        .route(Policy::WRITE, routes!(kv::put))
        .route(Policy::WRITE, routes!(kv::patch))
        .route(Policy::WRITE, routes!(kv::increment))
        .route(Policy::WRITE, routes!(kv::delete))
        .route(Policy::READ, routes!(kv::list))
        .route(Policy::READ, routes!(maps::list))
        .route(Policy::READ, routes!(maps::get))
        .route(Policy::WRITE, routes!(maps::put))
        .route(Policy::WRITE, routes!(maps::patch))
        .route(Policy::WRITE, routes!(maps::delete))
        .route(Policy::READ, routes!(conflicts::list_all))
        .route(Policy::READ, routes!(conflicts::count))
        .route(Policy::READ, routes!(conflicts::list))
        .route(Policy::WRITE, routes!(conflicts::choose))
        .route(Policy::WRITE, routes!(conflicts::dismiss))
        .route(Policy::READ, routes!(sets::list))
        .route(Policy::READ, routes!(sets::get))
        .route(long_deletion, routes!(sets::delete))
        .route(Policy::READ, routes!(sets::members))
        .route(Policy::READ, routes!(sets::member))
        .route(Policy::WRITE, routes!(sets::put))
        .route(Policy::WRITE, routes!(sets::patch))
        .route(Policy::READ, routes!(counters::list))
        .route(wait_for_counter, routes!(counters::get))
        .route(Policy::WRITE, routes!(counters::delete))
        .route(Policy::ADD, routes!(counters::increment))
        .route(Policy::WRITE, routes!(counters::patch))
        .route(Policy::WRITE, routes!(counters::reset))
        .route(Policy::ADMIN, routes!(counters::purge))
        .route(Policy::READ, routes!(tallies::list))
        .route(Policy::READ, routes!(tallies::get))
        .route(Policy::WRITE, routes!(tallies::put))
        .route(Policy::READ, routes!(topics::list))
        .route(Policy::ADD, routes!(topics::post))
        .route(Policy::READ, routes!(topics::get))
        .route(Policy::WRITE, routes!(topics::delete))
        .route(Policy::READ, routes!(topic_settings::list))
        .route(Policy::READ, routes!(topic_settings::get))
        .route(Policy::WRITE, routes!(topic_settings::put))
        .route(Policy::WRITE, routes!(topic_settings::patch))
        .route(long_deletion, routes!(topic_settings::delete))
}

/// The routes that read or write many entities at once.
fn transfer_routes() -> Routes {
    let stream = Policy {
        credentials: Credentials::BearerOrTicket,
        ..Policy::READ
    };
    // On a hub, the service requires an admin.
    let bundle_import = Policy::WRITE.with_extra_time(MAX_IMPORT_TIME).spooled();
    let long_job = Policy::ADMIN.with_extra_time(MAX_IMPORT_TIME);
    Routes::default()
        .route(stream, routes!(watch::stream))
        .route(stream, routes!(watch::watch))
        .route(Policy::READ, routes!(changes::get))
        .route(Policy::ADD, routes!(batch::post))
        .route(Policy::WRITE, routes!(offline::post))
        .route(bundle_import, routes!(bundle::post))
        .route(Policy::READ, routes!(bundle::export))
        .route(Policy::READ, routes!(bundle::token))
        .route(Policy::ADMIN, routes!(bundle::backup))
        .route(Policy::ADMIN, routes!(bundle::backup_status))
        .route(Policy::ADMIN, routes!(bundle::confirm_backup))
        .route(long_job.spooled(), routes!(recovery::post))
        .route(Policy::READ, routes!(metadata::list))
        .route(Policy::ADMIN, routes!(metadata::post))
        .route(
            Policy::READ.with_extra_time(MAX_VERIFY_TIME),
            routes!(files::get),
        )
        .route(long_job, routes!(files::prune))
        .route(long_job, routes!(unbind::post))
        .route(long_job, routes!(users::purge))
        .route(long_job, routes!(users::get))
}

/// The routes for operators.
fn system_routes() -> Routes {
    let convergence = Policy::READ.with_extra_time(MAX_CONVERGENCE_WAIT);
    let read_by_post = Policy {
        has_write_concern: false,
        ..Policy::READ
    };
    let leave = Policy::ADMIN.with_extra_time(MAX_LEAVE_WAIT);
    Routes::default()
        .route(Policy::READ, routes!(members::get))
        .route(leave, routes!(members::forget))
        .route(Policy::ADMIN, routes!(invitations::create))
        .route(Policy::ADMIN, routes!(invitations::list))
        .route(Policy::ADMIN, routes!(invitations::revoke))
        .route(Policy::ADMIN, routes!(invitations::set_scope))
        .route(Policy::ADMIN, routes!(invitations::add_write_prefixes))
        .route(convergence, routes!(members::convergence))
        .route(leave, routes!(members::leave))
        .route(Policy::READ, routes!(members::replica))
        .route(Policy::READ, routes!(layout::get))
        .route(Policy::READ, routes!(layout::locate))
        .route(Policy::ADMIN, routes!(layout::rebalance))
        .route(Policy::ADMIN, routes!(hints::list))
        .route(Policy::ADMIN, routes!(hints::delete))
        .route(Policy::ADMIN, routes!(tokens::list))
        .route(Policy::ADMIN, routes!(tokens::create))
        .route(Policy::ADMIN, routes!(tokens::create_first))
        .route(Policy::ADMIN, routes!(tokens::revoke_all))
        .route(Policy::ADMIN, routes!(tokens::confirm))
        .route(Policy::READ, routes!(tokens::get_own))
        .route(Policy::READ, routes!(tokens::create_ticket))
        .route(Policy::ADMIN, routes!(tokens::get))
        .route(Policy::ADMIN, routes!(tokens::revoke))
        .route(Policy::READ, routes!(schemas::list))
        .route(Policy::READ, routes!(schemas::get))
        .route(Policy::ADMIN, routes!(schemas::put))
        .route(Policy::ADMIN, routes!(schemas::delete))
        .route(read_by_post, routes!(schemas::check))
        .route(Policy::ADMIN, routes!(users::block))
        .route(Policy::ADMIN, routes!(users::quota))
        .route(Policy::ADMIN, routes!(secret::rotate))
        .route(Policy::ADMIN, routes!(log_level::get))
        .route(Policy::ADMIN, routes!(log_level::put))
        .route(Policy::METRICS, routes!(metrics::get))
        .route(Policy::OPEN, routes!(health::ping))
        .route(Policy::OPEN, routes!(health::live))
        .route(Policy::OPEN, routes!(health::ready))
        .route(Policy::OPEN, routes!(docs::get_description))
        .route(Policy::OPEN, routes!(docs::get))
        .undescribed(Policy::OPEN, "/docs/{name}", get(docs::get_file))
        .undescribed(Policy::OPEN, "/docs/manual/{*path}", get(docs::get_manual))
}

async fn unknown_path(Extension(state): Extension<Arc<HttpState>>, uri: Uri) -> Problem {
    state.unknown_path(uri.path())
}

async fn unknown_method(method: Method, uri: Uri) -> Problem {
    if kv::is_plain_key_path(&uri) {
        return kv::wrong_method();
    }
    let path = uri.path();
    let detail = format!("{path} does not support {method}; the header `Allow` lists its methods");
    Problem::new(ProblemKind::MethodNotAllowed, detail)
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
