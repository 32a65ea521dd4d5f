//! Finds the quotas that the writes of a request must meet.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use grapevine_data::{Caller, Command, QuotaLimits, RequestQuotas, ServiceError, Write, WriteList};
use grapevine_model::{EntityId, KEY_COLLECTIONS, Limit, Role, Scope, collection_prefix};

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
            overrides: &overrides,
            prefixes: BTreeSet::new(),
        };
        // Another node has acknowledged a hint, so this one must not refuse it.
        for write in writes.filter(|write| !write.is_hint()) {
            search.add_write(write);
        }
        let with_limits = |prefix: String| {
            let custom = overrides.bytes.get(&prefix).copied();
            Some((prefix, self.defaults.for_prefix(custom)?))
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
    overrides: &'a Overrides,
    prefixes: BTreeSet<String>,
}

impl PrefixSearch<'_> {
    fn add_write(&mut self, write: &Write) {
        if let Command::ReserveKey(_) = write.command {
            // A batch has no key of its own, so its record counts for the user's first prefix.
            let first = writable(self.scope).next();
            self.prefixes.extend(first.map(quota_prefix));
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
        let limits = writable(self.scope).filter(|limit| may_change(id, limit));
        self.prefixes.extend(limits.map(quota_prefix));
        let Overrides { bytes, index, .. } = self.overrides;
        let custom = index
            .candidates(id.collection(), id.key())
            .filter(|prefix| bytes.contains_key(&**prefix));
        self.prefixes.extend(custom.map(Cow::into_owned));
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
