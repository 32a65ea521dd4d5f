//! Counts requests and measures their duration, by route, method and status class.
//!
//! Invariant: the number of series is bounded. Labels are path patterns, known
//! methods and status classes; one value stands for everything else.

use std::{sync::OnceLock, time::Instant};

use axum::http::{Method, StatusCode};
use grapevine_telemetry::metrics::{Exposition, Labels};
use prometheus_client::metrics::{
    counter::Counter,
    family::Family,
    gauge::Gauge,
    histogram::{Histogram, exponential_buckets},
};

/// The route label of requests whose path is not part of this API.
const NO_ROUTE: &str = "none";
const METHODS: [&str; 11] = [
    "GET",
    "HEAD",
    "POST",
    "PUT",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "PROPFIND",
    "PROPPATCH",
    "REPORT",
    "other",
];
/// Indexed by the first digit of the status, less one.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// 14 buckets from 0.1 ms to 15 s, each 2.5 times the one before.
fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.5, 14))
}

/// The metrics of one method on one route. They are looked up in the families only once.
#[derive(Debug)]
struct RouteMetrics {
    classes: [Counter; CLASSES.len()],
    seconds: Histogram,
}

/// The request metrics of a server.
#[derive(Debug)]
pub(crate) struct HttpMetrics {
    pub(crate) patterns: Vec<String>,
    /// By route, then by method. The last entry is for [`NO_ROUTE`].
    slots: Vec<[OnceLock<RouteMetrics>; METHODS.len()]>,
    requests: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram>,
    under_way: Gauge,
    connections: Gauge,
    accepted: Counter,
}

impl HttpMetrics {
    /// Counts requests by these distinct path patterns.
    pub(crate) fn new(patterns: Vec<String>) -> Self {
        Self {
            slots: std::iter::repeat_with(Default::default)
                .take(patterns.len() + 1)
                .collect(),
            patterns,
            requests: Family::default(),
            seconds: Family::new_with_constructor(latency_histogram as fn() -> Histogram),
            under_way: Gauge::default(),
            connections: Gauge::default(),
            accepted: Counter::default(),
        }
    }

    /// Starts to time a request. `pattern` is the path of its route.
    pub(crate) fn begin(&self, method: &Method, pattern: &str) -> RequestTimer<'_> {
        self.under_way.inc();
        let route = self.patterns.iter().position(|known| known == pattern);
        RequestTimer {
            meter: self,
            route: route.unwrap_or(self.patterns.len()),
            method: method_index(method),
            began: Instant::now(),
        }
    }

    /// Counts an accepted connection. It counts as open until the returned value is dropped.
    pub(crate) fn connected(&self) -> ConnectionGuard {
        self.accepted.inc();
        self.connections.inc();
        ConnectionGuard(self.connections.clone())
    }

    /// Writes the metrics to `out`.
    pub(crate) fn measure(&self, out: &mut Exposition) {
        out.metric(
            "grapevine_http_requests",
            "Answered requests, by path pattern, method and status class",
            self.requests.clone(),
        );
        out.metric(
            "grapevine_http_request_duration_seconds",
            "Time from the request's headers to the response's headers; a streamed body takes longer",
            self.seconds.clone(),
        );
        out.metric(
            "grapevine_http_requests_under_way",
            "Requests in progress",
            self.under_way.clone(),
        );
        out.metric(
            "grapevine_http_connections",
            "Open connections",
            self.connections.clone(),
        );
        out.metric(
            "grapevine_http_connections_accepted",
            "Accepted connections since the start",
            self.accepted.clone(),
        );
    }

    fn pattern(&self, route: usize) -> &str {
        self.patterns.get(route).map_or(NO_ROUTE, String::as_str)
    }

    fn slot(&self, route: usize, method: usize) -> &RouteMetrics {
        self.slots[route][method].get_or_init(|| {
            let labels = |status: Option<&str>| {
                let mut labels = vec![
                    ("method", METHODS[method].to_owned()),
                    ("route", self.pattern(route).to_owned()),
                ];
                labels.extend(status.map(|status| ("status", status.to_owned())));
                labels
            };
            let class = |class| self.requests.get_or_create_owned(&labels(Some(class)));
            RouteMetrics {
                classes: CLASSES.map(class),
                seconds: self.seconds.get_or_create_owned(&labels(None)),
            }
        })
    }
}

fn method_index(method: &Method) -> usize {
    let named = METHODS.iter().position(|name| *name == method.as_str());
    named.unwrap_or(METHODS.len() - 1)
}

/// A request in progress. If it is dropped before [`Self::end`], the client has disconnected and
/// the request is not counted.
pub(crate) struct RequestTimer<'a> {
    meter: &'a HttpMetrics,
    route: usize,
    method: usize,
    began: Instant,
}

impl RequestTimer<'_> {
    /// The method, or `other`.
    pub(crate) fn method(&self) -> &'static str {
        METHODS[self.method]
    }

    /// The path pattern.
    pub(crate) fn route(&self) -> &str {
        self.meter.pattern(self.route)
    }

    /// Counts the request with the status of its response.
    pub(crate) fn end(self, status: StatusCode) {
        let slot = self.meter.slot(self.route, self.method);
        let class = usize::from(status.as_u16() / 100).saturating_sub(1);
        slot.classes[class.min(CLASSES.len() - 1)].inc();
        slot.seconds.observe(self.began.elapsed().as_secs_f64());
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        self.meter.under_way.dec();
    }
}

/// An open connection.
pub(crate) struct ConnectionGuard(Gauge);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_for_unknown_paths_and_methods_create_no_new_series() {
        let meter = HttpMetrics::new(vec!["/v1/kv/{*key}".into(), "/ping".into()]);
        for number in 0..1_000 {
            let method =
                Method::from_bytes(format!("M{number}").as_bytes()).expect("a valid method name");
            let timing = meter.begin(&method, &format!("/{number}"));
            timing.end(StatusCode::NOT_FOUND);
            let timing = meter.begin(&Method::GET, "/v1/kv/{*key}");
            timing.end(StatusCode::OK);
        }
        drop(meter.begin(&Method::GET, "/ping"));
        let mut out = Exposition::default();
        meter.measure(&mut out);
        let text = out.text().expect("the metrics can be encoded");
        assert!(text.lines().count() < 60, "{text}");
        let get = r#"{method="GET",route="/v1/kv/{*key}",status="2xx"} 1000"#;
        assert!(text.contains(get), "{text}");
        let other = r#"{method="other",route="none",status="4xx"} 1000"#;
        assert!(text.contains(other), "{text}");
        assert!(text.contains("under_way 0"), "{text}");
    }
}
