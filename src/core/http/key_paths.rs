//! Lets a key in a path have plain slashes, as in `/v1/maps/tasks/oil/conflicts`.
//!
//! A parameter of axum matches one segment, and a wildcard allows nothing after it. So the slashes
//! of the key are escaped for the router. If the end of a path fits a route, it is not part of
//! the key.

use std::cmp::Reverse;

use axum::{extract::Request, http::Uri};

/// The beginnings of the routes whose first parameter may have slashes.
const COLLECTIONS: [&str; 4] = ["/v1/counters/", "/v1/maps/", "/v1/schemas/", "/v1/sets/"];

/// Returns true if a client may have meant the end of `route` as a part of its key.
pub(crate) fn has_suffix_after_key(route: &str) -> bool {
    let mut rests = COLLECTIONS
        .iter()
        .filter_map(|collection| route.strip_prefix(collection));
    rests.any(|rest| rest.contains('/'))
}

/// The routes with such a parameter, the longest first.
pub(crate) struct KeyPaths(Vec<KeyRoute>);

struct KeyRoute {
    collection: &'static str,
    /// The segments after the key, such as `conflicts`, `{conflict}` and `choose`.
    suffix: Vec<String>,
}

impl KeyPaths {
    pub(crate) fn new(patterns: &[String]) -> Self {
        let mut routes = Vec::new();
        for collection in COLLECTIONS {
            for rest in patterns
                .iter()
                .filter_map(|pattern| pattern.strip_prefix(collection))
            {
                let suffix = rest.split('/').skip(1).map(str::to_owned).collect();
                routes.push(KeyRoute { collection, suffix });
            }
        }
        routes.sort_by_key(|route| Reverse(route.suffix.len()));
        Self(routes)
    }

    /// Returns the request with `%2F` for each slash in its key, if it has a key.
    pub(crate) fn escape_key(&self, mut request: Request) -> Request {
        if let Some(uri) = self
            .0
            .iter()
            .find_map(|route| route.escape_key(request.uri()))
        {
            *request.uri_mut() = uri;
        }
        request
    }
}

impl KeyRoute {
    fn escape_key(&self, uri: &Uri) -> Option<Uri> {
        let mut key = uri.path().strip_prefix(self.collection)?;
        for pattern in self.suffix.iter().rev() {
            let (rest, segment) = key.rsplit_once('/')?;
            if segment != pattern && !pattern.starts_with('{') {
                return None;
            }
            key = rest;
        }
        let after_key = &uri.path_and_query()?.as_str()[self.collection.len() + key.len()..];
        let escaped = [self.collection, &key.replace('/', "%2F"), after_key].concat();
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(escaped.parse().ok()?);
        Uri::from_parts(parts).ok()
    }
}
