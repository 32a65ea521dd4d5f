//! Finds the quotas that the writes of a request must meet (invariant 39).
//!
//! Before a commit, `lookup` finds the prefixes of a request and their limits. The writer thread
//! then checks them: see [`RequestQuotas`].
//!
//! Two tasks need all `prefixes` with a quota: the `report` for an admin, and `deletions`, which
//! keeps the deletions of users out of the space that the whole cluster shares.

pub(crate) mod deletions;
mod lookup;
mod overrides;
mod prefixes;
pub(crate) mod report;

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_cluster::calls::Endpoint;
use grapevine_data::QuotaLimits;
use grapevine_model::SharedFolders;

use crate::{
    Calls, LocalNode, Reads,
    quota::{deletions::DeletionsCall, overrides::OverrideCache, report::UsageCall},
};

/// Knows the quota of each prefix, and measures what this node stores under it.
pub struct Quotas {
    local: Arc<LocalNode>,
    defaults: QuotaLimits,
    /// The setting `jwt_write`.
    templates: Vec<String>,
    folders: Arc<SharedFolders>,
    overrides: OverrideCache,
}

impl Quotas {
    /// `defaults` are the limits of a prefix for which no admin has set a quota.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        defaults: QuotaLimits,
        templates: Vec<String>,
        folders: Arc<SharedFolders>,
    ) -> Self {
        Self {
            overrides: OverrideCache::default(),
            local,
            defaults,
            templates,
            folders,
        }
    }
}

/// Adds up what the replicas store under the prefixes with a quota.
#[derive(Constructor)]
pub struct QuotaUsage {
    /// Says which prefixes have a quota.
    pub quotas: Arc<Quotas>,
    reads: Arc<Reads>,
}

impl QuotaUsage {
    /// Lets other nodes ask this one for its part.
    pub fn register_calls(&self, calls: &Arc<Calls>, endpoint: &mut Endpoint) {
        calls.register::<UsageCall>(endpoint, self.quotas.clone());
        calls.register::<DeletionsCall>(endpoint, self.quotas.clone());
    }
}
