//! Finds the quotas that the writes of a request must meet.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use grapevine_data::{Caller, Command, QuotaLimits, RequestQuotas, ServiceError, Write, WriteList};
use grapevine_model::{
    EntityId, GrantId, KEY_COLLECTIONS, Limit, Role, Scope, SharedFolders, collection_prefix,
};

use super::overrides::Overrides;
use crate::Quotas;

impl Quotas {
    /// Returns the prefixes with a quota under which `writes` change data. An admin has none, so
    /// that a load or a recovery always works.
    fn quota_prefixes<'a>(
        &self,
        caller: &Caller,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<Vec<(String, QuotaLimits)>, ServiceError> {
        let Some(grant) = caller.grant().filter(|grant| grant.role() != Role::Admin) else {
            return Ok(Vec::new());
        };
        let snapshot = self.local.store.snapshot();
        let overrides = self.overrides.get(&snapshot)?;
        if !grant.scope().is_limited() && overrides.bytes.is_empty() {
            return Ok(Vec::new());
        }
        let mut search = PrefixSearch {
            scope: grant.scope(),
            subject: grant.name(),
            overrides: &overrides,
            folders: matches!(grant.id(), GrantId::User(_)).then_some(&*self.folders),
            prefixes: BTreeMap::new(),
        };
        // Another node has acknowledged a hint, so this one must not refuse it.
        for write in writes.filter(|write| !write.is_hint()) {
            search.add_write(write);
        }
        let with_limits = |(prefix, is_member): (String, bool)| {
            let custom = overrides.bytes.get(&prefix).copied();
            let limits = self.defaults.for_prefix(custom)?;
            Some((
                prefix,
                if is_member {
                    limits.for_member()
                } else {
                    limits
                },
            ))
        };
        Ok(search
            .prefixes
            .into_iter()
            .filter_map(with_limits)
            .collect())
    }

    /// Returns the quotas of `writes`, as soon as the store knows the usage of their prefixes.
    pub async fn request_quotas(
        &self,
        caller: &Caller,
        writes: &WriteList,
    ) -> Result<Option<Arc<RequestQuotas>>, ServiceError> {
        let mut meters = Vec::new();
        for (prefix, limits) in self.quota_prefixes(caller, writes.iter().flatten())? {
            meters.push((self.local.store.usage_meter(&prefix).await?, limits));
        }
        Ok((!meters.is_empty()).then(|| Arc::new(RequestQuotas::new(meters))))
    }
}

struct PrefixSearch<'a> {
    scope: &'a Scope,
    subject: &'a str,
    overrides: &'a Overrides,
    /// `None` for an access token, which can be no member of a folder.
    folders: Option<&'a SharedFolders>,
    /// For each prefix, whether the client uses it as a member of a folder.
    prefixes: BTreeMap<String, bool>,
}

impl PrefixSearch<'_> {
    fn add_write(&mut self, write: &Write) {
        if let Command::ReserveKey(_) = write.command {
            // A batch has no key of its own, so its record counts for the user's first prefix.
            if let Some(first) = writable(self.scope).next() {
                let owner = self.owner_of(first);
                let is_member = owner.is_some();
                self.add_prefix(owner.unwrap_or_else(|| quota_prefix(first)), is_member);
            }
            return;
        }
        self.add_key(&write.id);
        if let Command::Transaction(writes) = &write.command {
            for write in writes {
                self.add_write(write);
            }
        }
        if let Some(command) = write.command.feature() {
            for (id, _) in command.changes(&write.id) {
                self.add_key(&id);
            }
        }
    }

    fn add_key(&mut self, id: &EntityId) {
        let mut owner = None;
        let mut has_own_right = false;
        for limit in writable(self.scope).filter(|limit| may_change(id, limit)) {
            if let Some(prefix) = self.owner_of(limit) {
                owner = Some(prefix);
            } else {
                has_own_right = true;
                self.add_prefix(quota_prefix(limit), false);
            }
        }
        let owner = owner.filter(|_| !has_own_right);
        let is_member = owner.is_some();
        if let Some(prefix) = owner {
            self.add_prefix(prefix, true);
        }
        let Overrides { bytes, index, .. } = self.overrides;
        let custom = index
            .candidates(id.collection(), id.key())
            .filter(|prefix| bytes.contains_key(&**prefix));
        for prefix in custom.map(Cow::into_owned) {
            self.add_prefix(prefix, is_member);
        }
    }

    fn add_prefix(&mut self, prefix: String, is_member: bool) {
        *self.prefixes.entry(prefix).or_default() |= is_member;
    }

    /// Returns the prefix of the owner, if a right is exactly a shared folder, or lies in a
    /// subfolder of the role `own`. A replica gets the rights of a forwarded request as one list,
    /// so only this shape tells that it is a share.
    fn owner_of(&self, limit: &Limit) -> Option<String> {
        let folder = self.folders?.folder_of(&limit.prefix)?;
        let is_share = limit.prefix == folder.prefix || folder.is_own(self.subject, &limit.prefix);
        is_share.then_some(folder.owner_prefix)
    }
}

/// Returns true if a command for `id` may change data within `limit`. A command of the Redis
/// protocol can change its key in any collection, and a set has a zero after its key.
fn may_change(id: &EntityId, limit: &Limit) -> bool {
    let share_keys =
        KEY_COLLECTIONS.contains(&id.collection()) && KEY_COLLECTIONS.contains(&limit.collection);
    (share_keys || id.collection() == limit.collection)
        && id.key().starts_with(limit.prefix.trim_end_matches('\0'))
}

pub(super) fn writable(scope: &Scope) -> impl Iterator<Item = &Limit> {
    scope.limits(Role::Add).into_iter().flatten()
}

/// Returns the prefix whose quota applies to a right.
pub(super) fn quota_prefix(limit: &Limit) -> String {
    if limit.prefix.is_empty() {
        collection_prefix(limit.collection)
    } else {
        limit.prefix.clone()
    }
}
