//! Finds the members in a write to a guard that no user can ever match.
//!
//! Such a share would be stored and give nothing. Entries that are there already pass, because they
//! can be from a dump or from other settings, and must not stop a revocation.

use grapevine_crdt::raw::{Dot, Entity};
use serde_json::Value;

use super::share::{EMAIL_CLAIM, FolderMembers, MEMBERS, REVOKED, role};
use crate::{
    Mutation,
    map::{Excerpt, Map, ProposedRecord, pointer},
};

/// Returns a JSON pointer and a reason for each useless member that the `cells` of the write `dot`
/// add to `guard`, or raise there. `claims` is the setting `jwt_share_claims`.
#[must_use]
pub fn member_errors(
    claims: &[String],
    guard: &Entity,
    cells: &Mutation,
    dot: Dot,
    now_ms: u64,
) -> Vec<(String, String)> {
    if (cells.iter()).all(|cell| cell.field.map_field() != Some(MEMBERS)) {
        return Vec::new();
    }
    let after = cells.after(guard);
    let excerpt = Excerpt::from_members(MEMBERS, [guard, after], cells, now_ms);
    let record = Map::read(guard, now_ms).map_or(Value::Null, |map| map.excerpt(&excerpt));
    let before = &record[MEMBERS];
    // The values of an offline edit count even if they are hidden now.
    let proposed = ProposedRecord::new(after, dot, &excerpt, now_ms);
    let field = pointer(MEMBERS);
    let members = &proposed.json[MEMBERS];
    let Some(members) = members.as_object() else {
        let is_wrong = !members.is_null() && members != before && proposed.names(&field);
        let reason = "must be an object that maps names such as sub:bob to roles";
        return Vec::from_iter(is_wrong.then(|| (field, reason.to_owned())));
    };
    let after = FolderMembers::read_excerpt(after, &excerpt, now_ms);
    let errors = members.iter().filter_map(|(name, value)| {
        let old = &before[name];
        if value == old || value.is_null() || value == REVOKED {
            return None;
        }
        let reason = match role(value) {
            None => "must be one of the roles none, read, own and write".to_owned(),
            // An offline put repeats an old entry, and does not know that it is revoked.
            Some(new) if Some(new) <= role(old) || after.is_revoked(name) => return None,
            Some(_) => name_error(claims, name)?,
        };
        let path = field.clone() + &pointer(name);
        // A removal can reveal the value of another write.
        (proposed.names(&path) || value.is_object()).then_some((path, reason))
    });
    errors.collect()
}

/// Returns the reason why no user can have this `name`.
fn name_error(claims: &[String], name: &str) -> Option<String> {
    let mut reason = None;
    // The name of a claim can have colons too, as `cognito:groups` has.
    for claim in claims {
        let rest = name.strip_prefix(claim.as_str());
        let Some(value) = rest.and_then(|rest| rest.strip_prefix(':')) else {
            continue;
        };
        reason = Some(if value.is_empty() {
            "needs a value after the colon"
        } else if value.trim() != value {
            "must have no spaces around its value"
        } else if claim == EMAIL_CLAIM && value.contains(|letter: char| letter.is_ascii_uppercase())
        {
            "must have the address in lower case"
        } else {
            return None;
        });
    }
    let unknown_claim = || {
        let claims = claims.join(", ");
        format!("must be claim:value without spaces, with a claim of jwt_share_claims: {claims}")
    };
    Some(reason.map_or_else(unknown_claim, str::to_owned))
}
