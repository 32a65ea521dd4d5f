//! Refuses a write with a header that would change its meaning, and that its operation does not
//! obey. A client that sends such a header relies on it.
//!
//! The description of an operation lists the headers that it obeys. So a new operation refuses all
//! of them until it declares them.

use axum::http::{HeaderName, Method, header, request::Parts};
use grapevine_api::WriteConcern;
use utoipa::openapi::{RefOr, path::Operation};

use crate::{policy::Policy, problem::Problem};

const SESSION_TOKEN: &str = "Grapevine-Token";

/// The headers that one operation obeys.
pub(crate) enum WriteHeaders {
    /// These, for an operation of the API.
    Listed(Vec<String>),
    /// The write concern, and the conditions of `PUT` and `DELETE`.
    OtherProtocol,
    /// All, because the handler refuses each request.
    Any,
}

impl WriteHeaders {
    /// Reads the headers from the description of an operation.
    pub(crate) fn described(operation: &Operation, policy: Policy) -> Self {
        let parameters = operation.parameters.iter().flatten();
        let mut names: Vec<String> = parameters
            .filter_map(|parameter| match parameter {
                RefOr::T(parameter) => Some(parameter.name.clone()),
                RefOr::Ref(_) => None,
            })
            .collect();
        if policy.has_write_concern && names.iter().any(|name| name == SESSION_TOKEN) {
            names.push(WriteConcern::HEADER.to_owned());
        }
        Self::Listed(names)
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
        match self {
            Self::Listed(names) => names.iter().any(|listed| name == listed.as_str()),
            Self::OtherProtocol => {
                let has_tag = matches!(request.method, Method::PUT | Method::DELETE);
                name == WriteConcern::HEADER || (has_tag && is_tag_condition(name))
            }
            Self::Any => true,
        }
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
