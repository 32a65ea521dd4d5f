//! Limits the space under each prefix that a user can write (invariant 39).
//!
//! Before a commit, `lookup` finds the prefixes of a request and their `limits`. On the writer
//! thread, each command runs first. Then `check` sees its real effect, and undoes it if that is too
//! large. So all collections and protocols have one rule, and replication has none.
//!
//! Two tasks need all `prefixes` with a quota: the `report` for an admin, and `deletions`, which
//! keeps the deletions of users out of the space that the whole cluster shares.

pub(crate) mod check;
pub(crate) mod deletions;
pub(crate) mod limits;
mod lookup;
mod overrides;
mod prefixes;
pub(crate) mod report;

use std::sync::Arc;

use self::{limits::QuotaLimits, overrides::OverrideCache};
use crate::{Calls, LocalNode, ServiceOptions};

/// Knows the quota of each prefix, and measures what is stored under it.
pub struct Quotas {
    local: Arc<LocalNode>,
    calls: Arc<Calls>,
    defaults: QuotaLimits,
    /// The setting `jwt_write`.
    templates: Vec<String>,
    overrides: OverrideCache,
}

impl Quotas {
    pub(crate) fn new(local: Arc<LocalNode>, calls: Arc<Calls>, options: &ServiceOptions) -> Self {
        Self {
            defaults: options.quota,
            templates: options.user_templates.clone(),
            overrides: OverrideCache::default(),
            local,
            calls,
        }
    }
}
