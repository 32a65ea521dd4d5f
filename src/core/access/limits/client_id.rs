//! Decides which requests count together, and which clients are users.

use std::net::IpAddr;

use grapevine_model::{GrantId, Role};
use grapevine_util::network::client_prefix;

use crate::{Principal, RequestSource};

/// The key under which limits count a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClientId {
    /// A client that needs no token.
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
        match principal {
            Principal::Open | Principal::Owner => Self::Address(source.client.ip()),
            Principal::User(user) => Self::Subject(user.grant().id()),
            Principal::By(grant) if grant.role() == Role::Add => {
                Self::Visitor(grant.id(), client_prefix(source.client.ip()))
            }
            Principal::By(grant) if grant.scope().is_limited() => Self::LimitedToken(grant.id()),
            Principal::By(grant) => Self::UnlimitedToken(grant.id()),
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
