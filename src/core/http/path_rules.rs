//! What the server must know about a request before it routes it.

use crate::problem::Problem;

use std::time::Duration;

use axum::{
    http::{Method, request::Parts},
    response::{IntoResponse, Response},
};
use grapevine_model::{FeatureName, Role};

/// Returns the rules of a request by its method and path, or `None` to leave the path to others.
pub type FindPathRules = fn(&Method, &str) -> Option<PathRules>;

/// How the server admits and limits a request.
#[derive(Clone, Copy, Debug)]
pub struct PathRules {
    /// The request needs no access token.
    pub is_open: bool,
    /// The token may come as the password of the Basic scheme (RFC 7617), and a refusal asks for
    /// that scheme.
    pub accepts_password: bool,
    /// The role that a client needs before its body is read. The service may require a higher one.
    /// With [`Role::Read`], the request has no write concern.
    pub role: Role,
    /// How much longer than others the request may take after its body has arrived.
    pub extra_time: Duration,
    /// The handler writes the body to a file, so the server reserves no memory for it.
    pub is_spooled: bool,
    /// With a layout, the request is refused unless all owners of partitions have this feature.
    pub owner_feature: Option<FeatureName>,
    /// Returns the response to a request that is not admitted.
    pub render_problem: fn(Problem, &Parts) -> Response,
}

impl PathRules {
    /// The rules of a request that needs no access token.
    pub const OPEN: Self = Self {
        is_open: true,
        accepts_password: false,
        role: Role::Read,
        extra_time: Duration::ZERO,
        is_spooled: false,
        owner_feature: None,
        render_problem: |problem, _| problem.into_response(),
    };

    /// The rules of an ordinary request with `method`.
    #[must_use]
    pub fn new(method: &Method) -> Self {
        let is_read = method == Method::GET || method == Method::HEAD;
        Self {
            is_open: false,
            role: if is_read { Role::Read } else { Role::Add },
            ..Self::OPEN
        }
    }

    /// Returns the rules of the first of `finders` that knows `path`, or else the ordinary rules.
    pub(crate) fn find(finders: &[FindPathRules], method: &Method, path: &str) -> Self {
        let found = finders.iter().find_map(|find| find(method, path));
        found.unwrap_or_else(|| Self::new(method))
    }
}
