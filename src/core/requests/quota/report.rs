//! Lists the prefixes that use the most space.

use std::{cmp::Reverse, collections::BTreeMap, fmt::Debug};

use grapevine_api::PrefixInfo;
use grapevine_cluster::calls::{Call, Handler};
use grapevine_data::ServiceError;
use grapevine_model::{PartitionSet, Usage};
use grapevine_store::visit_usage;
use serde::{Deserialize, Serialize};

use crate::{QuotaUsage, Quotas, ServiceCall};

/// The maximum number of prefixes in a response.
const MAX_PREFIXES: usize = 10_000;

/// Asks a replica for the largest prefixes in some of its partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UsageCall {
    partitions: PartitionSet,
    templates: Vec<String>,
}

impl Call for UsageCall {
    const NAME: &'static str = "usage";
    type Response = Vec<PrefixInfo>;
    type Error = ServiceError;
}

impl ServiceCall for UsageCall {}

impl Handler<UsageCall> for Quotas {
    async fn handle(&self, call: UsageCall) -> Result<Vec<PrefixInfo>, ServiceError> {
        let prefixes = self.user_prefixes(&call.templates).await?;
        let defaults = self.defaults;
        let snapshot = self.local.store.snapshot();
        snapshot.require(call.partitions)?;
        self.local
            .long_read(move || {
                let quotas = &prefixes.overrides.bytes;
                let mut totals: BTreeMap<String, Usage> = quotas
                    .keys()
                    .map(|prefix| (prefix.clone(), Usage::default()))
                    .collect();
                for range in prefixes.ranges() {
                    visit_usage(
                        &*snapshot,
                        call.partitions,
                        range,
                        &mut |collection, key, usage| {
                            for prefix in prefixes.matches(collection, key) {
                                *totals.entry(prefix.into_owned()).or_default() += usage;
                            }
                        },
                    )?;
                }
                let describe = |(prefix, usage): (String, Usage)| {
                    let custom = quotas.get(&prefix).copied();
                    PrefixInfo {
                        prefix,
                        bytes: usage.stored_bytes.unsigned_abs(),
                        remembered_bytes: (usage.remembered_bytes + usage.record_bytes)
                            .unsigned_abs(),
                        quota_bytes: defaults.for_prefix(custom).map(|limits| limits.stored),
                        has_own_quota: custom.is_some(),
                    }
                };
                let mut rows: Vec<PrefixInfo> = totals.into_iter().map(describe).collect();
                rows.sort_by_key(|info| Reverse((info.has_own_quota, size(info))));
                rows.truncate(MAX_PREFIXES);
                Ok(rows)
            })
            .await
    }
}

const fn size(info: &PrefixInfo) -> u64 {
    info.bytes + info.remembered_bytes
}

impl QuotaUsage {
    /// Returns the prefixes that users can write, or whose quota an admin has set, the largest
    /// first. It reads all data under them.
    pub async fn largest_prefixes(&self) -> Result<Vec<PrefixInfo>, ServiceError> {
        let call = |partitions| UsageCall {
            partitions,
            templates: self.quotas.templates.clone(),
        };
        let mut totals = BTreeMap::<String, PrefixInfo>::new();
        let step = self.reads.replicas.current().partitions_per_call();
        let mut left = PartitionSet::USER;
        while !left.is_empty() {
            let partitions: PartitionSet = left.iter().take(step).collect();
            left = left.difference(partitions);
            let responses = self
                .reads
                .call_for_partitions(&*self.quotas, partitions, call)
                .await?;
            for info in responses.into_iter().flatten() {
                totals
                    .entry(info.prefix.clone())
                    .and_modify(|total| {
                        total.bytes += info.bytes;
                        total.remembered_bytes += info.remembered_bytes;
                    })
                    .or_insert(info);
            }
        }
        let mut rows: Vec<PrefixInfo> = totals.into_values().collect();
        rows.sort_by_key(|info| Reverse(size(info)));
        Ok(rows)
    }
}
