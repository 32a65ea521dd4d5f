//! Lists the prefixes that use the most space on this node.

use std::{
    borrow::Cow,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_model::{
    Collection, Grant, GrantId, PartitionId, PrefixIndex, RightTemplate, Role, Usage,
};
use grapevine_store::{Listing, Store, StoreError, visit_entity_usage, visit_record_usage};

use super::lookup::{quota_prefix, writable};
use crate::{Service, ServiceError, worker::blocking};

/// The space that one prefix uses on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The start of the keys, or a whole collection such as `contacts:`.
    pub prefix: String,
    /// The number of entities that are not deleted.
    pub entities: u64,
    /// The bytes that count for the quota.
    pub stored_bytes: u64,
    /// The bytes of remembered deletions and of idempotency records.
    pub remembered_bytes: u64,
    /// The limit for `stored_bytes`, if there is one.
    pub quota_bytes: Option<u64>,
    /// True if an admin has set this quota.
    pub is_custom: bool,
}

impl Service {
    /// Returns the `limit` largest prefixes that users can write, or whose quota an admin has set.
    /// It reads all data of this node, and checks no access rights.
    pub async fn largest_prefixes(&self, limit: usize) -> Result<Vec<PrefixUsage>, ServiceError> {
        let overrides = self.quota_overrides.get(&self.store.snapshot())?;
        let custom = overrides.bytes.keys().cloned().collect();
        let store = self.store.clone();
        let templates = self.settings.user_templates.clone();
        let totals = blocking(move || scan_prefixes(&store, &templates, custom)).await?;
        let unsigned = |number: i64| u64::try_from(number).unwrap_or(0);
        let describe = |(prefix, usage): (String, Usage)| {
            let custom = overrides.bytes.get(&prefix).copied();
            let limits = self.settings.quota.for_prefix(custom);
            PrefixUsage {
                prefix,
                entities: unsigned(usage.entities),
                stored_bytes: unsigned(usage.stored_bytes),
                remembered_bytes: unsigned(usage.remembered_bytes + usage.record_bytes),
                quota_bytes: limits.map(|limits| limits.stored),
                is_custom: custom.is_some(),
            }
        };
        let mut prefixes: Vec<PrefixUsage> = totals.into_iter().map(describe).collect();
        prefixes.sort_by_key(|usage| Reverse(usage.stored_bytes + usage.remembered_bytes));
        prefixes.truncate(limit);
        Ok(prefixes)
    }
}

/// Returns the usage of `prefixes`, and of those of access tokens and `templates` that have data.
fn scan_prefixes(
    store: &Store,
    templates: &[RightTemplate],
    mut prefixes: BTreeSet<String>,
) -> Result<BTreeMap<String, Usage>, StoreError> {
    let mut totals: BTreeMap<String, Usage> = prefixes
        .iter()
        .map(|prefix| (prefix.clone(), Usage::default()))
        .collect();
    let tokens = Listing::new(Collection::Tokens, "", None);
    store.snapshot().list(&tokens, &mut |id, entity| {
        let grant = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity));
        if let Some(grant) = grant.filter(|grant| grant.role() >= Role::Add) {
            prefixes.extend(writable(grant.scope()).map(quota_prefix));
        }
        ControlFlow::Continue(())
    })?;
    for template in templates {
        let without_claims = template.expand(|_| &[]).unwrap_or_default();
        prefixes.extend(without_claims.iter().map(quota_prefix));
    }
    if prefixes.is_empty() && templates.is_empty() {
        return Ok(totals);
    }
    let mut index = PrefixIndex::default();
    for prefix in &prefixes {
        index.insert(prefix);
    }
    let add = &mut |collection: Collection, key: &str, usage: Usage| {
        let of_users = templates
            .iter()
            .filter_map(|template| template.prefix_of(key));
        let matches: BTreeSet<Cow<'_, str>> = index
            .candidates(collection, key)
            .filter(|prefix| prefixes.contains(&**prefix))
            .chain(of_users.map(Cow::Borrowed))
            .collect();
        for prefix in matches {
            *totals.entry(prefix.into_owned()).or_default() += usage;
        }
    };
    for partition in PartitionId::user_partitions() {
        visit_entity_usage(&*store.snapshot(), partition, "", add)?;
    }
    visit_record_usage(&*store.snapshot(), "", add)?;
    Ok(totals)
}
