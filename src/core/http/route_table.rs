//! Finds the handler of a request by its path and its method.
//!
//! The path is matched once, for both the handler and the metrics. The `Router` of axum would match
//! it again.

use std::{borrow::Cow, collections::BTreeMap, future::ready};

use axum::{
    body::{Body, HttpBody as _},
    http::{Method, header},
    response::{IntoResponse as _, Response},
};
use futures_util::FutureExt as _;
use percent_encoding::percent_decode_str;

use crate::{
    handler::HandlerCall,
    problem::{Problem, ProblemKind},
    request::{RoutedRequest, api_request::PathParameters},
    routes::Route,
};

/// All routes, by their path patterns.
pub(crate) struct RouteTable(matchit::Router<PathRoutes>);

/// The routes of one path pattern.
#[derive(Default)]
pub(crate) struct PathRoutes {
    routes: Vec<Route>,
    /// The index of the pattern, if it labels metrics.
    pub(crate) label: Option<usize>,
}

static UNKNOWN_PATH: PathRoutes = PathRoutes {
    routes: Vec::new(),
    label: None,
};

impl RouteTable {
    /// `labels` are the patterns by which metrics count requests.
    pub(crate) fn new(routes: Vec<Route>, labels: &[String]) -> Self {
        let mut by_pattern = BTreeMap::<String, PathRoutes>::new();
        for route in routes {
            let path = by_pattern.entry(route.path.clone()).or_default();
            let is_new = path.routes.iter().all(|it| it.method != route.method);
            assert!(is_new, "{} has two handlers for one method", route.path);
            path.label = labels.iter().position(|label| *label == route.path);
            path.routes.push(route);
        }
        let mut table = matchit::Router::new();
        for (pattern, path) in by_pattern {
            table.insert(pattern, path).expect("the patterns are valid");
        }
        Self(table)
    }

    /// Returns the routes of `path`, of which there may be none, and its parameters.
    pub(crate) fn find(&self, path: &str) -> (&PathRoutes, PathParameters) {
        let Ok(found) = self.0.at(path) else {
            return (&UNKNOWN_PATH, PathParameters::default());
        };
        let parameters = found.params.iter().map(|(name, value)| {
            if !value.contains('%') {
                return Ok(value.to_owned());
            }
            let decoded = percent_decode_str(value).decode_utf8();
            decoded.map(Cow::into_owned).map_err(|_| name.to_owned())
        });
        (found.value, parameters.collect::<Vec<_>>().into_iter())
    }
}

impl PathRoutes {
    /// Answers a request. `HEAD` gets the response of `GET` without its body.
    pub(crate) fn call(
        &self,
        request: RoutedRequest,
    ) -> impl Future<Output = Response> + Unpin + use<> {
        let is_head = request.parts.method == Method::HEAD;
        let call = self.call_handler(request, is_head);
        let call = call.unwrap_or_else(|problem| Box::pin(ready(Err(problem))));
        call.map(move |result| {
            let mut response = result.unwrap_or_else(Problem::into_response);
            if is_head {
                if let Some(size) = response.body().size_hint().exact() {
                    let length = response.headers_mut().entry(header::CONTENT_LENGTH);
                    length.or_insert(size.into());
                }
                *response.body_mut() = Body::empty();
            }
            response
        })
    }

    fn call_handler(&self, request: RoutedRequest, is_head: bool) -> HandlerCall {
        let method = &request.parts.method;
        let route_method = if is_head { &Method::GET } else { method };
        let find = |method| self.routes.iter().find(|it| it.method.as_ref() == method);
        if let Some(route) = find(Some(route_method)).or_else(|| find(None)) {
            return (route.handler)(request);
        }
        let path = request.parts.uri.path();
        if self.routes.is_empty() {
            return Err(request.state.unknown_path(path));
        }
        let allowed = self.routes.iter().filter_map(|route| route.method.as_ref());
        let allowed = allowed.map(Method::as_str).collect::<Vec<_>>().join(",");
        let allowed = allowed.replace("GET", "GET,HEAD").parse();
        let detail =
            format!("{path} does not support {method}; the header `Allow` lists its methods");
        Err(Problem::new(ProblemKind::MethodNotAllowed, detail)
            .with_header(header::ALLOW, allowed.expect("methods are ASCII")))
    }
}
