//! JSON Web Tokens (RFC 7519) from the login of an application, checked as RFC 8725 recommends.
//!
//! `keys` has the public keys and verifies signatures. `claims` reads the content of a token.
//! `issuer` uses both to turn a token into a user with rights.
//!
//! Invariants: only the settings choose the keys, never a header of the token. No user is an admin.

mod claims;
mod error;
mod issuer;
mod keys;

pub use error::InvalidJwt;
pub use issuer::{Issuer, User};
pub use keys::KeySet;
