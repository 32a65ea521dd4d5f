//! The route of each path. There is no middleware, because each layer would cost every request an
//! allocation.
//!
//! A handler's `#[utoipa::path]` gives the method, the path and their description; this file only
//! lists the handlers. Handlers of one path go into one `routes!`.

use std::sync::{Arc, LazyLock};

use axum::{
    Router,
    http::{Method, Uri},
};
use utoipa::OpenApi as _;
use utoipa_axum::{router::OpenApiRouter, routes};

use super::{
    HttpState, batch, bundle,
    cluster::{health, hints, layout, log_level, members, metrics},
    contacts::{
        card_data, conflicts, contact, duplicates, export, history, import, list, merge, photo,
        summary, trash,
    },
    counters, dav, kv, leases,
    live::{changes, watch},
    maps, offline,
    openapi::{self, docs},
    page,
    problem::{Problem, ProblemKind},
    recovery, sets, tallies, tokens, topic_settings, topics,
};

/// The whole API, without authorization: [`serve`](super::serve) adds that.
pub fn router(state: HttpState) -> Router {
    let (router, _description) = routes().split_for_parts();
    router
        .merge(page::routes())
        .merge(dav::routes())
        .fallback(unknown)
        .method_not_allowed_fallback(not_allowed)
        .with_state(Arc::new(state))
}

/// The patterns of all paths.
pub(super) fn patterns() -> &'static [String] {
    static PATTERNS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let routes = routes().into_openapi();
        let described = routes.paths.paths.into_keys();
        described.chain(dav::PATTERNS.map(str::to_owned)).collect()
    });
    &PATTERNS
}

/// All routes, with their descriptions.
pub(super) fn routes() -> OpenApiRouter<Arc<HttpState>> {
    maps_and_sets(OpenApiRouter::with_openapi(openapi::Description::openapi()))
        .routes(routes!(kv::get, kv::put, kv::add, kv::delete))
        .routes(routes!(kv::list))
        .routes(routes!(list::list, contact::create))
        .routes(routes!(import::import))
        .routes(routes!(export::get))
        .routes(routes!(duplicates::list))
        .routes(routes!(summary::get))
        .routes(routes!(
            contact::get,
            contact::put,
            contact::patch,
            contact::delete
        ))
        .routes(routes!(photo::get, photo::put, photo::delete))
        .routes(routes!(card_data::get, card_data::put))
        .routes(routes!(history::history))
        .routes(routes!(history::undo))
        .routes(routes!(history::restore))
        .routes(routes!(trash::list))
        .routes(routes!(trash::restore))
        .routes(routes!(conflicts::list_all))
        .routes(routes!(merge::post, merge::delete))
        .routes(routes!(merge::preview))
        .routes(routes!(conflicts::list))
        .routes(routes!(conflicts::choose))
        .routes(routes!(conflicts::dismiss))
        .routes(routes!(counters::list))
        .routes(routes!(counters::get, counters::delete))
        .routes(routes!(counters::increment))
        .routes(routes!(counters::decrement))
        .routes(routes!(counters::reset))
        .routes(routes!(bundle::get, bundle::post))
        .routes(routes!(bundle::post_export))
        .routes(routes!(bundle::token))
        .routes(routes!(bundle::backup))
        .routes(routes!(recovery::post))
        .routes(routes!(log_level::get, log_level::put))
        .routes(routes!(metrics::get))
        .routes(routes!(tallies::list))
        .routes(routes!(tallies::get, tallies::put))
        .routes(routes!(topic_settings::list))
        .routes(routes!(topic_settings::get, topic_settings::put))
        .routes(routes!(topics::list, topics::post))
        .routes(routes!(topics::get, topics::delete))
        .routes(routes!(watch::stream))
        .routes(routes!(watch::watch))
        .routes(routes!(batch::post))
        .routes(routes!(changes::get))
        .routes(routes!(offline::post))
        .routes(routes!(members::get))
        .routes(routes!(members::forget))
        .routes(routes!(members::convergence))
        .routes(routes!(members::leave))
        .routes(routes!(layout::get))
        .routes(routes!(layout::rebalance))
        .routes(routes!(hints::list))
        .routes(routes!(hints::delete))
        .routes(routes!(leases::voters, leases::set_voters))
        .routes(routes!(leases::list))
        .routes(routes!(leases::get))
        .routes(routes!(leases::acquire))
        .routes(routes!(leases::renew))
        .routes(routes!(leases::release))
        .routes(routes!(leases::stream))
        .routes(routes!(tokens::list, tokens::create))
        .routes(routes!(tokens::create_first))
        .routes(routes!(tokens::revoke_all))
        .routes(routes!(tokens::confirm))
        .routes(routes!(tokens::get_own))
        .routes(routes!(tokens::create_ticket))
        .routes(routes!(tokens::get, tokens::revoke))
        .routes(routes!(health::ping))
        .routes(routes!(health::live))
        .routes(routes!(health::ready))
        .routes(routes!(openapi::get))
        .routes(routes!(docs::get))
}

fn maps_and_sets(router: OpenApiRouter<Arc<HttpState>>) -> OpenApiRouter<Arc<HttpState>> {
    router
        .routes(routes!(maps::list))
        .routes(routes!(maps::get, maps::put, maps::patch, maps::delete))
        .routes(routes!(maps::conflicts))
        .routes(routes!(
            maps::get_field,
            maps::put_field,
            maps::delete_field
        ))
        .routes(routes!(maps::add))
        .routes(routes!(sets::list))
        .routes(routes!(sets::get, sets::delete))
        .routes(routes!(sets::members))
        .routes(routes!(sets::member))
        .routes(routes!(sets::add))
        .routes(routes!(sets::remove))
}

#[allow(clippy::unused_async, reason = "handlers are async")]
async fn unknown(uri: Uri) -> Problem {
    Problem::not_found(format!(
        "{} is not a path of this API; see /docs",
        uri.path()
    ))
}

#[allow(clippy::unused_async, reason = "handlers are async")]
async fn not_allowed(method: Method, uri: Uri) -> Problem {
    let detail = format!(
        "{} does not support {method}; the header `Allow` lists its methods",
        uri.path()
    );
    Problem::new(ProblemKind::MethodNotAllowed, detail)
}
