//! Decides which requests count together, and which clients are users.

use std::net::IpAddr;

use grapevine_model::{GrantId, Role};
use grapevine_util::network::client_prefix;

use crate::{Principal, RequestSource};

/// The key under which limits count a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClientId {
    /// A client without a valid token.
    Address(IpAddr),
    UnlimitedToken(GrantId),
    LimitedToken(GrantId),
    /// All JWTs with one `sub`.
    Subject(GrantId),
    /// A public token at one address.
    Visitor(GrantId, IpAddr),
}

impl ClientId {
    pub(crate) fn new(principal: &Principal, source: &RequestSource) -> Self {
        let Some(grant) = principal.grant() else {
            return Self::Address(source.client.ip());
        };
        // The replica of a forwarded request has only the grant, and no JWT.
        match grant.id() {
            id if !grant.is_user() => Self::UnlimitedToken(id),
            id @ GrantId::User(_) => Self::Subject(id),
            id if grant.role() == Role::Add => Self::Visitor(id, client_prefix(source.client.ip())),
            id @ GrantId::Token(_) => Self::LimitedToken(id),
        }
    }

    pub(crate) const fn is_user(self) -> bool {
        !matches!(self, Self::Address(_) | Self::UnlimitedToken(_))
    }

    /// Returns true for a user that anybody can become, without an admin.
    pub(crate) const fn is_stranger(self) -> bool {
        matches!(self, Self::Subject(_) | Self::Visitor(..))
    }
}
