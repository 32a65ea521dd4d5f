//! The quotas of one request, as the writer thread checks them.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
};

use grapevine_model::{EntityId, Usage, counts_for};
use grapevine_store::{BatchWriter, UsageMeter};
use grapevine_util::mutex::lock;

use crate::{QuotaLimits, ServiceError};

/// The prefixes with a quota under which a request writes.
#[derive(Debug)]
pub struct RequestQuotas {
    /// They are sorted by prefix.
    prefixes: Vec<(Arc<UsageMeter>, QuotaLimits)>,
    /// The entities with a refused offline edit. Later edits must not overtake it (invariant 38).
    refused_edits: Mutex<BTreeMap<EntityId, ServiceError>>,
}

impl RequestQuotas {
    /// Takes the meter and the limits of each prefix, sorted by prefix.
    #[must_use]
    pub fn new(prefixes: Vec<(Arc<UsageMeter>, QuotaLimits)>) -> Self {
        Self {
            prefixes,
            refused_edits: Mutex::default(),
        }
    }

    /// Refuses the writes of the current [`BatchWriter::atomically`] if they do not fit.
    /// `edit_target` is the entity, if they are an offline edit of a client.
    pub(crate) fn check(
        &self,
        batch: &mut BatchWriter<'_, '_>,
        writes_values: bool,
        edit_target: Option<&EntityId>,
    ) -> Result<(), ServiceError> {
        let mut refused_edits = lock(&self.refused_edits);
        if let Some(refusal) = edit_target.and_then(|id| refused_edits.get(id)) {
            return Err(refusal.clone());
        }
        for (meter, limits) in &self.prefixes {
            let change = batch.usage_change(meter);
            if change != Usage::default()
                && let Err(refusal) =
                    limits.check(meter.prefix(), batch.usage(meter), change, writes_values)
            {
                refused_edits.extend(edit_target.map(|id| (id.clone(), refusal.clone())));
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// Returns true if a prefix of `id` is [exhausted](QuotaLimits::is_exhausted).
    pub(crate) fn is_exhausted(&self, id: &EntityId, batch: &mut BatchWriter<'_, '_>) -> bool {
        self.prefixes.iter().any(|(meter, limits)| {
            counts_for(meter.prefix(), id.collection(), id.key())
                && limits.is_exhausted(batch.usage(meter))
        })
    }

    /// Returns the prefix for which the idempotency record of a count, or else of a batch, counts.
    pub(crate) fn record_prefix(&self, counter: Option<&EntityId>) -> Option<&str> {
        self.prefixes
            .iter()
            .map(|(meter, _)| meter.prefix())
            .rfind(|prefix| counter.is_none_or(|id| counts_for(prefix, id.collection(), id.key())))
    }
}
