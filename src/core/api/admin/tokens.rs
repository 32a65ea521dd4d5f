//! Access tokens.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::duration::{self, DurationSchema};

/// The properties of a new access token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenDraft {
    /// A name for people.
    #[serde(default)]
    pub name: String,
    /// The role: `metrics`, `read`, `add`, `write` or `admin`. It is required without `rights`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(pattern = "^(metrics|read|add|write|admin)$")]
    pub role: String,
    /// Allow only this collection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^(contacts|counters|kv|maps|sets|topics)$")]
    pub collection: Option<String>,
    /// Allow only keys that begin with this text, in the collection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Allow only this key of the collection, such as one counter or one topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Several rights, in place of `role`, `collection`, `prefix` and `key`. None can be `admin`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rights: Vec<AccessRight>,
    /// The lifetime in seconds. Without it, the token does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "duration::optional_seconds")]
    #[schema(value_type = Option<DurationSchema>)]
    pub expires_in: Option<u64>,
    /// The name of a leaf. The token ends when that leaf is locked out, and cannot be `admin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaf: Option<String>,
}

/// A role for a part of the data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRight {
    /// The role: `metrics`, `read`, `add`, `write` or `admin`.
    #[schema(pattern = "^(metrics|read|add|write|admin)$")]
    pub role: String,
    /// Only this collection. In a new token, a right without it is for counters, key-values, maps,
    /// sets and topics. In a response, only a token for all data has null here.
    #[schema(pattern = "^(contacts|counters|kv|maps|sets|topics)$")]
    pub collection: Option<String>,
    /// Only the keys that begin with this text.
    pub prefix: Option<String>,
    /// Only this key.
    pub key: Option<String>,
}

/// An access token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenInfo {
    /// The public id.
    pub id: String,
    /// The name. For a JWT, it is the claim `sub`.
    pub name: String,
    /// The claim `iss` of a JWT; null for an access token.
    #[schema(required)]
    pub issuer: Option<String>,
    /// The highest role in `rights`.
    pub role: String,
    /// Everything that the token allows.
    pub rights: Vec<AccessRight>,
    /// The only collection that the token allows. This and the next two fields are null for a JWT,
    /// and for a token that was created with `rights`.
    #[schema(required)]
    pub collection: Option<String>,
    /// The token allows only keys that begin with this text. For one topic, it is the name and a
    /// slash.
    #[schema(required)]
    pub prefix: Option<String>,
    /// The token allows only this key.
    #[schema(required)]
    pub key: Option<String>,
    /// When it was created (RFC 3339).
    pub created_at: String,
    /// When it expires, if it does (RFC 3339).
    #[schema(required)]
    pub expires_at: Option<String>,
    /// True if all tokens were revoked, and no admin has confirmed this one since. It is refused.
    pub suspended: bool,
    /// The name of the leaf with which the token ends, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaf: Option<String>,
}

/// The rights that a token must have to be confirmed. The fields are those of the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRights {
    /// The role.
    pub role: String,
    /// The only collection that the token allows.
    pub collection: Option<String>,
    /// The prefix of the keys that it allows.
    pub prefix: Option<String>,
    /// The only key that it allows.
    pub key: Option<String>,
    /// When it expires, exactly as the token shows it.
    pub expires_at: Option<String>,
}

impl From<TokenInfo> for TokenRights {
    fn from(token: TokenInfo) -> Self {
        Self {
            role: token.role,
            collection: token.collection,
            prefix: token.prefix,
            key: token.key,
            expires_at: token.expires_at,
        }
    }
}

/// The exceptions when all access tokens are revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeAllBody {
    /// The ids of the tokens that stay valid.
    #[serde(default)]
    pub keep: Vec<String>,
}

/// A ticket: it opens live streams for a short time, as part of their URL.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Ticket {
    /// Send it as the parameter `ticket` of a stream.
    pub ticket: String,
    /// When it expires (RFC 3339). Streams that were opened before go on.
    pub expires_at: String,
}

impl std::fmt::Debug for Ticket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ticket")
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}

/// A new access token. This is the only time that its secret is shown.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NewToken {
    /// The properties of the token.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The secret. Send it in the header `Authorization: Bearer`.
    pub token: String,
}

impl std::fmt::Debug for NewToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewToken")
            .field("info", &self.info)
            .finish_non_exhaustive()
    }
}
