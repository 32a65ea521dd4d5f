//! Suggestions for a wrong request: a valid body, the right method, or the likely path.
//!
//! They all come from the routes and their description, so a new route needs no code here.

use axum::{http::StatusCode, response::Response};

use crate::{
    key_paths::has_suffix_after_key, openapi::usages, problem::WrongRequest, state::HttpState,
};

/// Two path segments with a lower Jaro-Winkler similarity are different words.
const MIN_SIMILARITY: f64 = 0.8;
/// A parameter fits any segment, but less well than a word with a typing error.
const PARAMETER_SIMILARITY: f64 = 0.85;
/// The cost of each segment that only one of two paths has.
const LENGTH_PENALTY: f64 = 0.01;

/// Adds an example to the problem of a wrong body, and the alternatives to that of a wrong method.
pub(crate) fn add_usage(state: &HttpState, method: &str, route: &str, response: &mut Response) {
    let problem = response.extensions_mut().remove();
    let Some(WrongRequest(mut problem)) = problem.filter(|_| method != "HEAD") else {
        return;
    };
    let route = route.replace('*', "");
    let usages = state.usages.get_or_init(|| usages(&state.descriptions));
    let has_method = response.status() != StatusCode::METHOD_NOT_ALLOWED;
    if has_method
        && let Some(usage) = usages
            .iter()
            .find(|usage| usage.route == route && usage.method == method)
    {
        let Some(example) = &usage.example else {
            return;
        };
        problem["example"] = example.clone();
    } else {
        let is_child = |path: &str| {
            path.rsplit_once('/')
                .is_some_and(|(parent, _)| parent == route)
        };
        let alternatives: Vec<_> = usages
            .iter()
            .filter(|usage| {
                usage.path == route || (usage.method == method && is_child(&usage.path))
            })
            .map(|usage| format!("{} {} ({})", usage.method, usage.path, usage.summary))
            .collect();
        if alternatives.is_empty() {
            return;
        }
        let mut alternatives = alternatives.join(", or ");
        if has_suffix_after_key(&route) {
            alternatives += ". In a key that ends like this route, write each slash as %2F";
        }
        problem["detail"] = format!("{route} does not support {method}; use {alternatives}").into();
    }
    *response.body_mut() = problem.to_string().into();
}

/// Returns the route that is most like `path`, if one begins with a similar word.
pub(crate) fn likely_route(routes: &[String], path: &str) -> Option<String> {
    let given = segments(path);
    let scored = routes.iter().filter_map(|route| {
        let known = segments(route);
        let mut scores = known.iter().zip(&given).map(|(known, given)| {
            let similarity = if known.starts_with('{') {
                PARAMETER_SIMILARITY
            } else {
                strsim::jaro_winkler(known, given)
            };
            similarity - MIN_SIMILARITY
        });
        let score = scores.next().filter(|first| *first > 0.0)? + scores.sum::<f64>();
        let unmatched = u8::try_from(known.len().abs_diff(given.len())).ok()?;
        Some((score - LENGTH_PENALTY * f64::from(unmatched), route))
    });
    let (_, route) = scored.max_by(|one, other| one.0.total_cmp(&other.0))?;
    Some(route.replace('*', ""))
}

/// Splits a path, without the prefixes that people forget or guess.
fn segments(path: &str) -> Vec<&str> {
    let is_prefix = |segment: &&str| ["", "api", "v1", "v2"].contains(segment);
    path.split_terminator('/').skip_while(is_prefix).collect()
}
