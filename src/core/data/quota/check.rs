//! The quotas of one request, as the writer thread checks them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::{Arc, Mutex},
};

use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, FolderMembers, SharedFolders, Usage, counts_for};
use grapevine_store::{BatchWriter, UsageMeter};
use grapevine_util::mutex::lock;

use crate::{
    Command, QuotaLimits, RequestContext, ServiceError, Write, idempotency::space::has_old_keys,
};

/// Beside its name, each lowered member may add this much data: a conflict, and a stamp.
const MAX_REVOCATION_BYTES: usize = 400;

/// The effect of a write on the members of shared folders.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum MemberChange {
    #[default]
    None,
    /// Somebody has a higher role.
    Promotion,
    /// Roles are only lower. No quota refuses that, if the write adds at most so much data.
    Revocation { max_bytes: i64 },
}

impl MemberChange {
    /// Compares the guards of one write. A transaction is no revocation, because it can write
    /// much else.
    pub(crate) fn new(
        before: &[Entity],
        after: &[Entity],
        is_transaction: bool,
        now_ms: u64,
    ) -> Self {
        let read = |(before, after)| FolderMembers::read_change(before, after, now_ms);
        let guards: Vec<_> = before.iter().zip(after).map(read).collect();
        if guards
            .iter()
            .any(|[before, after]| after.above(before).next().is_some())
        {
            return Self::Promotion;
        }
        let lowered = guards
            .iter()
            .flat_map(|[before, after]| before.above(after));
        let bytes: usize = lowered.map(|name| name.len() + MAX_REVOCATION_BYTES).sum();
        match i64::try_from(bytes) {
            Ok(max_bytes @ 1..) if !is_transaction => Self::Revocation { max_bytes },
            Ok(_) | Err(_) => Self::None,
        }
    }
}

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

    /// Returns the guards of shared folders that a write changes, each once.
    pub(crate) fn guards_in(folders: &SharedFolders, write: &Write) -> Vec<EntityId> {
        let parts = if let Command::Transaction(parts) = &write.command {
            parts.as_slice()
        } else {
            std::slice::from_ref(write)
        };
        let guards = parts.iter().filter(|part| folders.is_guard(&part.id));
        let guards: BTreeSet<&EntityId> = guards.map(|part| &part.id).collect();
        guards.into_iter().cloned().collect()
    }

    /// Refuses the writes of the current [`BatchWriter::atomically`] if they do not fit.
    /// `edit_target` is the entity, if they are an offline edit of a client.
    pub(crate) fn check(
        &self,
        batch: &mut BatchWriter<'_, '_>,
        context: &RequestContext,
        writes_values: bool,
        edit_target: Option<&EntityId>,
        members: MemberChange,
    ) -> Result<(), ServiceError> {
        let mut refused_edits = lock(&self.refused_edits);
        if let Some(refusal) = edit_target.and_then(|id| refused_edits.get(id)) {
            return Err(refusal.clone());
        }
        for (meter, limits) in &self.prefixes {
            let change = batch.usage_change(meter);
            if matches!(members, MemberChange::Revocation { max_bytes } if change.data_bytes <= max_bytes)
            {
                continue;
            }
            // Otherwise an owner could share and revoke without end, and each time add some data.
            if matches!(members, MemberChange::Promotion) && limits.is_full(batch.usage(meter)) {
                return Err(ServiceError::QuotaExceeded {
                    detail: format!(
                        "the quota of {:?} is full, so its folders get no new members",
                        meter.prefix()
                    ),
                    is_allowance: false,
                });
            }
            if change == Usage::default() {
                continue;
            }
            let mut usage = batch.usage(meter);
            let excess = limits.excess_record_bytes(usage);
            // Nobody is refused for keys that are older than an hour. They are deleted soon.
            if change.record_bytes > 0 && excess > 0 {
                context.full_prefixes.insert(meter.prefix(), excess);
                // Like the deletion, this goes by confirmed time.
                let now_ms = context
                    .now_ms
                    .saturating_sub(context.uncertainty.earlier_ms);
                if has_old_keys(batch.rows(), meter.prefix(), now_ms, excess) {
                    usage.record_bytes = usage.record_bytes.saturating_sub_unsigned(excess);
                }
            }
            if let Err(refusal) = limits.check(meter.prefix(), usage, change, writes_values) {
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
