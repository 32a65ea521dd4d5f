//! The access rules and limits of a route.

use std::time::Duration;

use axum::{
    http::{Method, request::Parts},
    response::{IntoResponse as _, Response},
};
use grapevine_model::{FeatureName, Role};

use crate::problem::Problem;

/// The role and the limits of a route. Begin with one of the constants.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The role that a client needs before its body is read; `None` if it needs no access token. The
    /// service also checks each key and each write.
    pub role: Option<Role>,
    /// On a route for several methods: those that need only [`Role::Read`].
    pub read_methods: &'static [&'static str],
    /// How a client may prove its rights.
    pub credentials: Credentials,
    /// How much longer than others the request may take after its body has arrived.
    pub extra_time: Duration,
    /// The handler writes the body to a file, so the server reserves no memory for it.
    pub is_spooled: bool,
    /// The route obeys `Grapevine-Write-Concern`, if it writes in a session.
    pub has_write_concern: bool,
    /// With a layout, the request is refused unless all owners of partitions have this feature.
    pub owner_feature: Option<FeatureName>,
    /// Returns the response to a request that is not admitted.
    pub render_problem: fn(Problem, &Parts) -> Response,
}

/// The forms of an access token that a route accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// The Bearer scheme (RFC 6750).
    Bearer,
    /// Also a ticket in the URL, because a browser cannot set the headers of a live stream.
    BearerOrTicket,
    /// Also the password of the Basic scheme (RFC 7617). A refusal asks for that scheme.
    BearerOrPassword,
}

impl Policy {
    /// The route needs no access token.
    pub const OPEN: Self = Self::new(None);
    /// It needs the role `metrics`.
    pub const METRICS: Self = Self::new(Some(Role::Metrics));
    /// It needs the role `read`, and changes no data.
    pub const READ: Self = Self::new(Some(Role::Read));
    /// It needs the role `add`.
    pub const ADD: Self = Self::new(Some(Role::Add));
    /// It needs the role `write`.
    pub const WRITE: Self = Self::new(Some(Role::Write));
    /// It needs the role `admin`.
    pub const ADMIN: Self = Self::new(Some(Role::Admin));

    const fn new(role: Option<Role>) -> Self {
        Self {
            role,
            read_methods: &[],
            credentials: Credentials::Bearer,
            extra_time: Duration::ZERO,
            is_spooled: false,
            has_write_concern: true,
            owner_feature: None,
            render_problem: |problem, _| problem.into_response(),
        }
    }

    /// Sets [`Self::extra_time`].
    #[must_use]
    pub const fn with_extra_time(self, extra_time: Duration) -> Self {
        Self { extra_time, ..self }
    }

    /// Sets [`Self::is_spooled`].
    #[must_use]
    pub const fn spooled(self) -> Self {
        Self {
            is_spooled: true,
            ..self
        }
    }

    /// Returns the role that a request with `method` needs.
    pub(crate) fn role_for(&self, method: &Method) -> Option<Role> {
        if self.read_methods.contains(&method.as_str()) {
            return Some(Role::Read);
        }
        self.role
    }
}
