//! The limits of a prefix, and the rule that decides whether a write fits.

use std::fmt::Debug;

use grapevine_config::NodeConfig;
use grapevine_model::{MAX_TOMBSTONE_RATIO, Usage};

use crate::ServiceError;

const MIB: u64 = 1_024 * 1_024;
const DELETIONS_ADVICE: &str = "of remembered deletions; wait until old ones are forgotten";

/// The limits of one prefix, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct QuotaLimits {
    /// The quota. In the settings, 0 means that only the quotas of admins apply.
    pub stored: u64,
    /// The allowance for remembered deletions.
    deletions: u64,
    /// The allowance for idempotency records.
    records: u64,
    /// True for a member of a shared folder, who uses the prefix of its owner.
    is_of_member: bool,
}

impl From<&NodeConfig> for QuotaLimits {
    fn from(config: &NodeConfig) -> Self {
        Self {
            stored: config.user_quota_mib.saturating_mul(MIB),
            deletions: config.remember_deletions_mib.saturating_mul(MIB / 2),
            records: config.idempotency_keys_mib.saturating_mul(2 * MIB),
            is_of_member: false,
        }
    }
}

impl QuotaLimits {
    /// Turns the settings into the limits of a prefix, whose quota an admin may have set. Returns
    /// `None` if it has no limits.
    #[must_use]
    pub fn for_prefix(self, custom: Option<u64>) -> Option<Self> {
        let stored = custom.or((self.stored > 0).then_some(self.stored))?;
        let raise = stored.saturating_sub(self.stored);
        let max_allowance = stored.max(self.stored).saturating_mul(2);
        let allowance = |bytes: u64| bytes.saturating_add(raise).min(max_allowance);
        Some(Self {
            stored,
            deletions: allowance(self.deletions),
            records: allowance(self.records),
            ..self
        })
    }

    /// Returns the limits for a member of a shared folder. They leave half to the owner.
    #[must_use]
    pub const fn for_member(self) -> Self {
        Self {
            stored: self.stored / 2,
            deletions: self.deletions / 2,
            records: self.records / 2,
            is_of_member: true,
        }
    }

    /// Returns the allowance for remembered deletions.
    #[must_use]
    pub const fn max_deletion_bytes(self) -> u64 {
        self.deletions
    }

    /// Returns the allowance for idempotency records.
    #[must_use]
    pub const fn max_record_bytes(self) -> u64 {
        self.records
    }

    /// Returns the size of stored and deleted data at which a prefix is exhausted.
    #[must_use]
    pub const fn max_total_bytes(self) -> u64 {
        self.stored.saturating_add(self.deletions.saturating_mul(2))
    }

    /// Returns true if the prefix may grow only by the deletion of stored data. That ends by
    /// itself, but other deletions could go on for ever, for example those of absent keys.
    pub(super) fn is_exhausted(self, usage: Usage) -> bool {
        exceeds(usage.total_bytes(), self.max_total_bytes())
    }

    /// Returns true if the prefix is over its quota, or exhausted.
    pub(super) fn is_full(self, usage: Usage) -> bool {
        exceeds(usage.stored_bytes, self.stored) || self.is_exhausted(usage)
    }

    /// Returns by how many bytes the idempotency records of a prefix exceed their allowance.
    pub(super) fn excess_record_bytes(self, usage: Usage) -> u64 {
        u64::try_from(usage.record_bytes).map_or(0, |bytes| bytes.saturating_sub(self.records))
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
            let part = if self.is_of_member {
                " for the members of its folders"
            } else {
                ""
            };
            let detail = format!(
                "this write exceeds the {name} of {prefix:?}{part}, which is {limit} bytes {advice}, or \
                 ask an admin for a larger quota"
            );
            Err(ServiceError::QuotaExceeded {
                detail,
                is_allowance,
            })
        };
        if change.record_bytes > 0 && exceeds(usage.record_bytes, self.records) {
            let advice = "of idempotency keys; wait until some are an hour old";
            return refuse(true, self.records, advice);
        }
        // The owner may always delete stored data. A member could fill the allowance that way.
        if self.is_of_member
            && change.remembered_bytes > 0
            && exceeds(usage.remembered_bytes, self.deletions)
        {
            return refuse(true, self.deletions, DELETIONS_ADVICE);
        }
        // Some deletions also write a value, for example that of a set with a lifetime.
        let freed_bytes = -change.stored_bytes;
        if freed_bytes > 0 && change.remembered_bytes <= MAX_TOMBSTONE_RATIO * freed_bytes {
            return Ok(());
        }
        let frees_data = change.data_bytes < 0 || change.entities < 0;
        let adds_data = change.data_bytes > 0 || (writes_values && !frees_data);
        // A user who is over the quota must be able to delete, so only new data is refused.
        if adds_data && change.stored_bytes > 0 && exceeds(usage.stored_bytes, self.stored) {
            return refuse(false, self.stored, "of stored data; delete some");
        }
        // The data of members can be deleted, or expire. The owner must still be able to write then,
        // so a quarter of the whole allowance stays free.
        let max_bytes = self.deletions.saturating_add(self.deletions / 2);
        if self.is_of_member
            && change.deletable_bytes > 0
            && exceeds(usage.remembered_bytes + usage.deletable_bytes, max_bytes)
        {
            let advice = "of deletions, with those that its data can leave; store fewer items";
            return refuse(true, max_bytes, advice);
        }
        let grows = change.data_bytes > 0 || change.total_bytes() > 0;
        let only_frees_data = frees_data && !writes_values;
        // New data can become a remembered deletion later, so new data needs free allowance. The
        // deletion of stored data is allowed even in an exhausted prefix: see `is_exhausted`.
        let lacks_space = (adds_data && exceeds(usage.remembered_bytes, self.deletions))
            || (!only_frees_data && self.is_exhausted(usage - change));
        if grows && lacks_space {
            return refuse(true, self.deletions, DELETIONS_ADVICE);
        }
        Ok(())
    }
}

fn exceeds(bytes: i64, limit: u64) -> bool {
    u64::try_from(bytes).is_ok_and(|bytes| bytes > limit)
}
