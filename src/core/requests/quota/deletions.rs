//! Measures the deletions that count for `remember_deletions_mib`.
//!
//! Above that limit, the cluster forgets the oldest deletions of everybody. So the deletions under
//! a prefix with a quota do not count: its own limits bound them (invariant 39).

use std::{collections::BTreeMap, fmt::Debug};

use grapevine_cluster::calls::{Call, Handler};
use grapevine_data::{QuotaLimits, ServiceError};
use grapevine_model::{EntityId, PartitionSet};
use grapevine_store::{StoreError, visit_deletions};
use serde::{Deserialize, Serialize};

use super::prefixes::UserPrefixes;
use crate::{QuotaUsage, Quotas, ServiceCall};

/// Admins and backends can write under a prefix beyond its limits. So its deletions count again
/// above this multiple of them. The margin is for tombstones that are larger than their data.
const EXEMPT_FACTOR: u64 = 4;

/// Asks a replica for the bytes of those deletions in some of its partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DeletionsCall {
    partitions: PartitionSet,
    templates: Vec<String>,
}

impl Call for DeletionsCall {
    const NAME: &'static str = "deletions";
    type Response = u64;
    type Error = ServiceError;
}

impl ServiceCall for DeletionsCall {}

impl Handler<DeletionsCall> for Quotas {
    async fn handle(&self, call: DeletionsCall) -> Result<u64, ServiceError> {
        let prefixes = self.user_prefixes(&call.templates).await?;
        let defaults = self.defaults;
        let snapshot = self.local.store.snapshot();
        snapshot.require(call.partitions)?;
        self.local
            .long_read(move || {
                let max_exempt_bytes = |prefix: &String| {
                    // A lower quota must not turn the earlier deletions against the others.
                    let custom = prefixes.overrides.bytes.get(prefix);
                    defaults
                        .for_prefix(custom.map(|bytes| defaults.stored.max(*bytes)))
                        .map_or(0, |limits| {
                            limits.max_total_bytes().saturating_mul(EXEMPT_FACTOR)
                        })
                };
                let mut free_bytes = BTreeMap::<String, u64>::new();
                let mut shared_bytes = 0;
                let mut add = |id: &EntityId, mut bytes: u64| {
                    for prefix in prefixes.matches(id.collection(), id.key()) {
                        let free = free_bytes
                            .entry(prefix.into_owned())
                            .or_insert_with_key(max_exempt_bytes);
                        let exempt = bytes.min(*free);
                        *free -= exempt;
                        bytes -= exempt;
                    }
                    shared_bytes += bytes;
                };
                for partition in call.partitions.iter() {
                    visit_deletions(&*snapshot, partition, &mut add)?;
                }
                Ok(shared_bytes)
            })
            .await
    }
}

/// The allowances for remembered deletions of all prefixes with a quota.
pub struct Allowances {
    prefixes: UserPrefixes,
    defaults: QuotaLimits,
}

impl Allowances {
    /// Returns the prefixes for which an entity counts, each with its allowance in bytes.
    pub fn for_entity<'a>(&'a self, id: &'a EntityId) -> impl Iterator<Item = (String, u64)> {
        let prefixes = self.prefixes.matches(id.collection(), id.key());
        prefixes.into_iter().filter_map(|prefix| {
            let custom = self.prefixes.overrides.bytes.get(&*prefix).copied();
            let limits = self.defaults.for_prefix(custom)?;
            Some((prefix.into_owned(), limits.max_deletion_bytes()))
        })
    }
}

impl Quotas {
    /// Reads the allowances.
    pub async fn allowances(&self) -> Result<Allowances, StoreError> {
        Ok(Allowances {
            prefixes: self.user_prefixes(&self.templates).await?,
            defaults: self.defaults,
        })
    }
}

impl QuotaUsage {
    /// Returns the bytes of the cluster's deletions that count for `remember_deletions_mib`.
    /// Returns `None` if there are no users, so all count.
    pub async fn shared_deletion_bytes(&self) -> Result<Option<u64>, ServiceError> {
        let templates = &self.quotas.templates;
        if self.quotas.user_prefixes(templates).await?.is_empty() {
            return Ok(None);
        }
        let call = |partitions| DeletionsCall {
            partitions,
            templates: templates.clone(),
        };
        let responses = self
            .reads
            .call_for_partitions(&*self.quotas, PartitionSet::USER, call)
            .await?;
        Ok(Some(responses.into_iter().fold(0, u64::saturating_add)))
    }
}
