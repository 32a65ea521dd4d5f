//! Converts the rights of access tokens from and to their form in the API.

use grapevine_api::{AccessRight, TokenDraft, TokenInfo};
use grapevine_data::{ServiceError, to_api};
use grapevine_model::{AmbiguousPrefix, Collection, Grant, GrantDraft, Limit, Right, Role, Scope};

/// The longest lifetime of a token, in seconds: a hundred years.
const MAX_EXPIRES_IN_S: u64 = 3_153_600_000;

/// Checks the request for a token that is created at `now_ms` (milliseconds since 1970).
pub fn grant_draft(draft: TokenDraft, now_ms: u64) -> Result<GrantDraft, ServiceError> {
    let single = AccessRight {
        role: draft.role,
        collection: draft.collection,
        prefix: draft.prefix,
        key: draft.key,
    };
    let (role, scope) = if draft.rights.is_empty() {
        (read_role(&single.role)?, read_scope(&single)?)
    } else if single == AccessRight::default() {
        let rights = draft.rights.iter().map(read_rights);
        let rights = rights.collect::<Result<Vec<_>, _>>()?.concat();
        (Right::highest_role(&rights), Scope::Many(rights))
    } else {
        let detail = "with rights, put role, collection, prefix and key into each right";
        return Err(ServiceError::invalid("rights", detail));
    };
    let is_allowed = |seconds: u64| (1..=MAX_EXPIRES_IN_S).contains(&seconds);
    if !draft.expires_in.is_none_or(is_allowed) {
        let detail =
            format!("expires_in must be a whole number of seconds from 1 to {MAX_EXPIRES_IN_S}");
        return Err(ServiceError::invalid("expires_in", detail));
    }
    let expires_ms = |seconds: u64| now_ms.saturating_add(seconds.saturating_mul(1_000));
    Ok(GrantDraft {
        name: draft.name,
        role,
        scope,
        expires_ms: draft.expires_in.map(expires_ms),
    })
}

/// Reads the scope of a token that has no list of rights.
fn read_scope(right: &AccessRight) -> Result<Scope, ServiceError> {
    match (&right.collection, &right.prefix, &right.key) {
        (None, None, None) => Ok(Scope::All),
        (Some(name), _, _) => read_limit(read_collection(name)?, right).map(Scope::One),
        (None, prefix, _) => {
            let field = if prefix.is_some() { "prefix" } else { "key" };
            let detail = format!("a {field} needs a collection; add the field collection");
            Err(ServiceError::invalid(field, detail))
        }
    }
}

/// Returns one right for each collection of `right`.
fn read_rights(right: &AccessRight) -> Result<Vec<Right>, ServiceError> {
    let role = read_role(&right.role)?;
    let named = right
        .collection
        .as_deref()
        .map(read_collection)
        .transpose()?;
    Right::collections(named)
        .into_iter()
        .map(|collection| read_limit(collection, right).map(|limit| Right { role, limit }))
        .collect()
}

fn read_limit(collection: Collection, right: &AccessRight) -> Result<Limit, ServiceError> {
    if right.role == Role::Metrics.name() {
        let detail = "the role metrics reads no data, so it takes no collection, prefix or key";
        return Err(ServiceError::invalid("role", detail));
    }
    match (&right.prefix, &right.key) {
        (None, Some(key)) => Ok(Limit::key(collection, key)),
        (prefix, None) => AmbiguousPrefix::resolve(prefix.as_deref().unwrap_or_default())
            .map(|prefix| Limit::prefix(collection, prefix.to_owned()))
            .map_err(|error| ServiceError::invalid("prefix", error.to_string())),
        (Some(_), Some(_)) => {
            let detail = "a token has a key or a prefix, not both";
            Err(ServiceError::invalid("key", detail))
        }
    }
}

pub(super) fn read_role(name: &str) -> Result<Role, ServiceError> {
    Role::from_name(name).ok_or_else(|| {
        let names = Role::ALL.map(Role::name).join(", ");
        ServiceError::invalid("role", format!("role must be one of: {names}"))
    })
}

fn read_collection(name: &str) -> Result<Collection, ServiceError> {
    Collection::from_user_name(name).ok_or_else(|| {
        let names = Collection::names_of_users();
        ServiceError::invalid("collection", format!("collection must be one of: {names}"))
    })
}

pub(crate) fn info(grant: &Grant, suspended: bool) -> TokenInfo {
    let single = match grant.scope() {
        Scope::One(limit) => describe(grant.role(), Some(limit)),
        Scope::All | Scope::Many(_) => describe(grant.role(), None),
    };
    let rights = match grant.scope() {
        Scope::All | Scope::One(_) => vec![single.clone()],
        Scope::Many(rights) => rights
            .iter()
            .map(|right| describe(right.role, Some(&right.limit)))
            .collect(),
    };
    TokenInfo {
        id: grant.id().to_string(),
        name: grant.name().to_owned(),
        issuer: None,
        role: single.role,
        collection: single.collection,
        prefix: single.prefix,
        key: single.key,
        rights,
        created_at: to_api::time(grant.created_ms()),
        expires_at: grant.expires_ms().map(to_api::time),
        suspended,
        leaf: grant.leaf().map(|leaf| leaf.name.clone()),
    }
}

fn describe(role: Role, limit: Option<&Limit>) -> AccessRight {
    let text = |is_exact| {
        let limit = limit.filter(|limit| limit.is_exact == is_exact);
        limit.map(|limit| limit.prefix.clone())
    };
    AccessRight {
        role: role.name().to_owned(),
        collection: limit.map(|limit| limit.collection.name().to_owned()),
        prefix: text(false),
        key: text(true),
    }
}
