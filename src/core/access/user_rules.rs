//! Reads the blocks and quotas that admins have set.

use std::{collections::BTreeMap, ops::ControlFlow};

use grapevine_model::{Collection, Grant, GrantId, UserRule};
use grapevine_store::{Listing, Snapshot, StoreError};

/// Returns true if an admin has blocked the user of `grant`. A token without a limit is no user,
/// so no block locks the admins out.
pub fn is_blocked(snapshot: &Snapshot, grant: &Grant) -> Result<bool, StoreError> {
    let name = match grant.id() {
        GrantId::User(_) => grant.name().to_owned(),
        id @ GrantId::Token(_) if grant.is_user() => id.to_string(),
        GrantId::Token(_) => return Ok(false),
    };
    let Ok(id) = UserRule::Block.entity_id(&name) else {
        return Ok(false);
    };
    Ok(snapshot
        .entity(&id)?
        .as_ref()
        .and_then(UserRule::read)
        .is_some())
}

/// Returns the values of all rules of one kind, by their subjects. Blocks while it reads.
pub fn user_rules(
    snapshot: &Snapshot,
    kind: UserRule,
) -> Result<BTreeMap<String, u64>, StoreError> {
    let mut rules = BTreeMap::new();
    let listing = Listing::new(Collection::Tokens, kind.key_prefix(), None);
    snapshot.list(&listing, &mut |id, entity| {
        rules.extend(
            kind.subject(&id)
                .map(str::to_owned)
                .zip(UserRule::read(&entity)),
        );
        ControlFlow::Continue(())
    })?;
    Ok(rules)
}
