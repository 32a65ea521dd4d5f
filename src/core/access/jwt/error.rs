//! The error of all checks of a JWT.

use grapevine_model::MAX_RIGHTS;

/// The reason why a JWT is refused. The message repeats nothing from the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidJwt {
    /// It cannot be decoded, is not signed, or was made for another purpose.
    #[error("this token is neither an access token nor a signed JWT of the type JWT or at+jwt")]
    Malformed,
    /// The issuer has no such key.
    #[error("no key in `jwt_keys` fits the `kid` and `alg` of this JWT")]
    UnknownKey,
    /// The key may be new. The node has not loaded the keys since the token first came.
    #[error("this node has not loaded the key of this JWT yet")]
    KeyNotLoaded,
    /// The key has not signed this content.
    #[error("the signature of this JWT is wrong")]
    Signature,
    /// The claim with this name is missing or wrong.
    #[error("the claim `{0}` of this JWT is missing, or this node does not accept its value")]
    Claim(String),
    /// An admin has blocked the user.
    #[error("this user is blocked")]
    Blocked,
    /// The claims have too many values.
    #[error("the claims of this JWT give more than {MAX_RIGHTS} rights")]
    TooManyRights,
}
