//! Refuses a write with a header that would change its meaning, and that its operation does not
//! obey. A client that sends such a header relies on it.
//!
//! The description of an operation lists the headers that it obeys. So a new operation refuses all
//! of them until it declares them.

use std::sync::OnceLock;

use axum::http::{HeaderName, Method, header, request::Parts};
use grapevine_api::WriteConcern;
use utoipa::openapi::{RefOr, path::Operation};

use crate::problem::Problem;

const SESSION_TOKEN: &str = "Grapevine-Token";

/// The headers that one operation obeys.
pub(crate) struct WriteHeaders {
    /// `None` for an operation of another protocol.
    description: Option<fn() -> Operation>,
    /// See [`DescriptionOptions::has_write_concern`](crate::openapi::DescriptionOptions).
    pub(crate) has_write_concern: bool,
    /// The names of the parameters in the description. Few operations ever need them.
    parameters: OnceLock<Vec<String>>,
}

impl WriteHeaders {
    pub(crate) const fn new(description: Option<fn() -> Operation>) -> Self {
        Self {
            description,
            has_write_concern: true,
            parameters: OnceLock::new(),
        }
    }

    /// Refuses a write with a header that would be ignored.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), Problem> {
        if !matches!(
            request.method.as_str(),
            "POST" | "PUT" | "PATCH" | "DELETE" | "PROPPATCH"
        ) {
            return Ok(());
        }
        for name in request.headers.keys().filter(|name| changes_write(name)) {
            if !self.obeys(name, request) {
                return Err(refusal(name));
            }
            if !is_tag_condition(name) && request.headers.get_all(name).iter().count() > 1 {
                return Err(Problem::malformed(
                    &title_case(name),
                    "the header is given twice",
                ));
            }
        }
        Ok(())
    }

    fn obeys(&self, name: &HeaderName, request: &Parts) -> bool {
        // An operation without a session reads no data that a session could have written.
        if name == SESSION_TOKEN || name == header::CONTENT_TYPE {
            return true;
        }
        // RFC 9110, section 13.1.4: `If-Match` takes its place.
        if name == header::IF_UNMODIFIED_SINCE {
            return request.headers.contains_key(header::IF_MATCH);
        }
        let Some(description) = self.description else {
            let has_tag = matches!(request.method, Method::PUT | Method::DELETE);
            return name == WriteConcern::HEADER || (has_tag && is_tag_condition(name));
        };
        let parameters = self.parameters.get_or_init(|| {
            let parameters = description().parameters.into_iter().flatten();
            parameters
                .filter_map(|parameter| match parameter {
                    RefOr::T(parameter) => Some(parameter.name),
                    RefOr::Ref(_) => None,
                })
                .collect()
        });
        if name == WriteConcern::HEADER {
            return self.has_write_concern && parameters.iter().any(|name| name == SESSION_TOKEN);
        }
        parameters
            .iter()
            .any(|parameter| name == parameter.as_str())
    }
}

fn changes_write(name: &HeaderName) -> bool {
    is_tag_condition(name)
        || name.as_str().starts_with("grapevine-")
        || matches!(
            name.as_str(),
            "idempotency-key" | "if" | "if-unmodified-since" | "content-range" | "content-type"
        )
}

fn is_tag_condition(name: &HeaderName) -> bool {
    name == header::IF_MATCH || name == header::IF_NONE_MATCH
}

fn refusal(name: &HeaderName) -> Problem {
    let advice = match name.as_str() {
        "idempotency-key" => {
            "keys are for counts of counters, messages, new contacts and leases; guard other \
             writes with `If-Match`"
        }
        "grapevine-lease" | "grapevine-fencing-token" => "a lease protects key-values and maps",
        "grapevine-expires" => "the parameter `ttl` sets a lifetime",
        _ => "send the request without it",
    };
    let name = title_case(name);
    let detail = format!("this operation does not support `{name}`, and wrote nothing: {advice}");
    Problem::invalid(&name, detail)
}

/// Returns the usual spelling of a name, such as `If-Match`.
fn title_case(name: &HeaderName) -> String {
    let words = name.as_str().split_inclusive('-');
    words
        .map(|word| word[..1].to_ascii_uppercase() + &word[1..])
        .collect()
}
