//! The limits of a prefix, and the rule that decides whether a write fits.

use grapevine_config::NodeConfig;
use grapevine_model::{PartitionSet, Usage};

use crate::ServiceError;

const MIB: u64 = 1_024 * 1_024;
/// A prefix gets one of this many parts of the node's space for deletions. It can reserve a second
/// part for the deletion of its stored data.
const DELETION_PARTS: u64 = 8;
/// A prefix gets one of this many parts of the node's space for idempotency records.
const RECORD_PARTS: u64 = 4;

/// The limits of one prefix, in bytes. `u64::MAX` stands for no limit.
#[derive(Clone, Copy, Debug)]
pub struct QuotaLimits {
    pub(super) stored: u64,
    pub(super) deletions: u64,
    records: u64,
}

impl From<&NodeConfig> for QuotaLimits {
    fn from(config: &NodeConfig) -> Self {
        Self {
            stored: match config.user_quota_mib {
                0 => u64::MAX,
                mib => mib.saturating_mul(MIB),
            },
            deletions: config.remember_deletions_mib.saturating_mul(MIB) / DELETION_PARTS,
            records: config.idempotency_keys_mib.saturating_mul(MIB) / RECORD_PARTS,
        }
    }
}

impl QuotaLimits {
    /// Returns the settings for a node that has only these partitions. The space for deletions is
    /// that of the whole cluster, so each shard gives a prefix only its part.
    pub(super) fn for_partitions(self, present: PartitionSet) -> Self {
        let count = present.intersection(PartitionSet::USER).len() as u64;
        Self {
            deletions: self.deletions.saturating_mul(count) / PartitionSet::USER.len() as u64,
            ..self
        }
    }

    /// Turns the settings into the limits of a prefix, whose quota an admin may have set. Returns
    /// `None` if it has no limits.
    pub(super) fn for_prefix(self, custom: Option<u64>) -> Option<Self> {
        let stored = custom.unwrap_or(self.stored);
        let allowance = |part: u64| {
            let scaled = u128::from(part) * u128::from(stored) / u128::from(self.stored);
            let scaled = u64::try_from(scaled).unwrap_or(u64::MAX);
            scaled
                .max(part)
                .min(stored.max(self.stored).saturating_mul(2))
        };
        (stored < u64::MAX).then(|| Self {
            stored,
            deletions: allowance(self.deletions),
            records: allowance(self.records),
        })
    }

    /// Refuses a command that has made `change`, after which `prefix` has `usage`.
    pub(super) fn check(
        self,
        prefix: &str,
        usage: Usage,
        change: Usage,
        writes_values: bool,
    ) -> Result<(), ServiceError> {
        let refuse = |is_allowance, limit: u64, advice: &str| {
            let name = if is_allowance { "allowance" } else { "quota" };
            let detail = format!(
                "this write exceeds the {name} of {prefix:?}, which is {limit} bytes {advice}, or \
                 ask an admin for a larger quota"
            );
            Err(ServiceError::QuotaExceeded {
                detail,
                is_allowance,
            })
        };
        if change.record_bytes > 0 && exceeds(usage.record_bytes, self.records) {
            let advice = "of idempotency keys; wait until old ones expire";
            return refuse(true, self.records, advice);
        }
        if change.stored_bytes <= 0 && change.bytes_after_deletion() <= 0 {
            return Ok(());
        }
        let has_too_many_deletions = if writes_values || change.data_bytes > 0 {
            if change.stored_bytes > 0 && exceeds(usage.stored_bytes, self.stored) {
                return refuse(false, self.stored, "of stored data; delete some");
            }
            if change.reserved_bytes > 0 && exceeds(usage.reserved_bytes, self.deletions) {
                let advice = "for the names of keys and fields; delete some";
                return refuse(true, self.deletions, advice);
            }
            exceeds(usage.remembered_bytes, self.deletions)
        } else {
            // Stored data can be deleted only once. Other writes without a value can be repeated
            // for ever, for example the deletion of an absent key.
            let frees_data =
                change.stored_bytes < 0 && (change.data_bytes < 0 || change.entities < 0);
            let max_bytes = self.deletions.saturating_mul(2);
            !frees_data && exceeds(usage.bytes_after_deletion(), max_bytes)
        };
        if has_too_many_deletions {
            let advice = "of remembered deletions; wait until old ones are forgotten";
            return refuse(true, self.deletions, advice);
        }
        Ok(())
    }
}

pub(super) fn exceeds(bytes: i64, limit: u64) -> bool {
    u64::try_from(bytes).is_ok_and(|bytes| bytes > limit)
}
