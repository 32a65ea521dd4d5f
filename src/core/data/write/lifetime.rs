//! The effect of a write on the lifetime of its item.

use std::{fmt::Debug, time::Duration};

use grapevine_api::{ApiDuration, Ttl};
use grapevine_crdt::raw::{Deadline, FieldCell, LazyOrMap};
use grapevine_model::merged;
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

use crate::ServiceError;

/// The maximum lifetime of an item: a hundred years, in seconds.
pub const MAX_TTL_S: u64 = 3_153_600_000;

/// A change of the deadline of an item. Deadlines are milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    /// The deadline stays. A new item has none.
    #[default]
    Keep,
    /// Sets the deadline, or removes it.
    Set(Option<u64>),
    /// A new item gets this deadline. That of an existing item stays.
    Initial(u64),
}

impl Lifetime {
    /// Checks the options of a request that arrives at `now_ms`.
    pub fn new(
        ttl: Option<Ttl>,
        initial_ttl: Option<ApiDuration>,
        now_ms: u64,
    ) -> Result<Self, ServiceError> {
        Ok(match (ttl, initial_ttl) {
            (None, None) => Self::Keep,
            (Some(Ttl::None), None) => Self::Set(None),
            (Some(Ttl::After(ttl)), None) => Self::Set(Some(deadline("ttl", ttl.0, now_ms)?)),
            (None, Some(ttl)) => Self::Initial(deadline("initial_ttl", ttl.0, now_ms)?),
            (Some(_), Some(_)) => {
                let detail = "give either ttl or initial_ttl";
                return Err(ServiceError::invalid("initial_ttl", detail));
            }
        })
    }

    /// A write that replaces a whole item also removes its deadline, unless the request has one.
    #[must_use]
    pub const fn or_remove(self) -> Self {
        match self {
            Self::Keep => Self::Set(None),
            Self::Set(_) | Self::Initial(_) => self,
        }
    }

    /// Turns [`Self::Initial`] into one of the other two, for an item that `exists` or does not.
    pub(crate) const fn resolve(self, exists: bool) -> Self {
        match self {
            Self::Initial(_) if exists => Self::Keep,
            Self::Initial(deadline) => Self::Set(Some(deadline)),
            Self::Keep | Self::Set(_) => self,
        }
    }

    /// Adds the change of the deadline to the other `cells` of a write.
    pub(crate) fn add_cells(self, cells: &mut Vec<FieldCell>, edit: &Edit<'_>, now_ms: u64) {
        if self == Self::Keep {
            return;
        }
        let exists = LazyOrMap::new(edit.entity, now_ms).deadline().is_some();
        if let Self::Set(deadline) = self.resolve(exists) {
            let new_entity = merged(edit.entity, cells);
            let map = LazyOrMap::new(&new_entity, now_ms);
            cells.extend(
                map.for_expiry()
                    .write(edit.dot, edit.time, now_ms)
                    .expire(deadline.into())
                    .finish(),
            );
        }
    }

    /// Returns the deadline after the write. `current` returns the deadline of the item, or `None`
    /// if the item does not exist.
    pub(crate) fn deadline_after(self, current: impl FnOnce() -> Option<Deadline>) -> Option<u64> {
        match self {
            Self::Keep => current()?.unix_ms(),
            Self::Set(deadline) => deadline,
            Self::Initial(deadline) => current().map_or(Some(deadline), Deadline::unix_ms),
        }
    }
}

fn deadline(field: &str, ttl: Duration, now_ms: u64) -> Result<u64, ServiceError> {
    match u64::try_from(ttl.as_millis()) {
        Ok(ms) if (1..=MAX_TTL_S * 1_000).contains(&ms) => Ok(now_ms.saturating_add(ms)),
        _ => {
            let detail = format!("{field} must be from 1ms to {MAX_TTL_S} seconds");
            Err(ServiceError::invalid(field, detail))
        }
    }
}
