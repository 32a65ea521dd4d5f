//! Changes of counters.

use std::fmt::Debug;

use grapevine_api::Counter;
use grapevine_crdt::raw::{CounterError, Entity, FieldCell, OrMapView, PnCounterView};
use grapevine_model::{EntityId, IdempotencyKey, merged};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

use crate::{
    CommandWriter, Lifetime, Preconditions, Reply, ServiceError, Tag, Tags,
    idempotency::keyed_request::{KeyScope, KeyedCount, Lookup},
    to_api,
};

/// A change of a counter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CounterCommand {
    /// Counts up or down.
    Count {
        /// The amount, which may be negative.
        by: i128,
        /// The idempotency key of the request, if it has one. Repeating such a request does not
        /// count again.
        key: Option<IdempotencyKey>,
        /// The change of the deadline.
        lifetime: Lifetime,
    },
    /// Sets the deadline of the counter, or removes it.
    Expire(Lifetime),
    /// Sets the counter to 0. Counts that this node has not seen stay.
    Reset,
    /// Resets the counter and hides it until somebody counts again.
    Delete,
    /// Replaces the counter by one that was never used. Unlike a deletion, it also frees the names
    /// of external writers, and drops counts that this node has not seen.
    Purge,
    /// Raises the external count of a writer.
    RaiseTally {
        /// The name of the writer.
        writer: String,
        /// Its absolute count.
        value: u64,
    },
    /// Returns the counter, and changes nothing. With a layout, a replica adds up the slots.
    Read,
    /// Like [`Self::Read`], and subtracts the duplicates that no correction has removed yet.
    ReadCorrected,
}

impl CounterCommand {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Count { .. } => "counters count",
            Self::Expire(_) => "counters expire",
            Self::Reset => "counters reset",
            Self::Read | Self::ReadCorrected => "counters read",
            Self::Delete => "counters delete",
            Self::Purge => "counters purge",
            Self::RaiseTally { .. } => "counters raise",
        }
    }

    /// Returns true if the command counts up by one. Larger steps could bring the counter to its
    /// limit.
    pub(crate) const fn only_adds(&self) -> bool {
        matches!(
            self,
            Self::Count {
                by: 1,
                lifetime: Lifetime::Keep,
                ..
            }
        )
    }

    /// Returns the amount and the idempotency key of a count that changes no deadline.
    pub(crate) const fn plain_count(&self) -> Option<(i128, Option<IdempotencyKey>)> {
        match self {
            Self::Count {
                by,
                key,
                lifetime: Lifetime::Keep,
            } => Some((*by, *key)),
            _ => None,
        }
    }

    pub(crate) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let check = |entity: &Entity| {
            preconditions.check_write(|| {
                let counter = PnCounterView::new(entity, now_ms);
                // A counter that does not exist reads as 0, so `If-Match` can name that tag.
                let has_tag =
                    counter.exists() || matches!(preconditions.if_match, Some(Tags::Listed(_)));
                has_tag
                    .then(|| Tag::from_json(&to_api::counter(id.key(), &counter)))
                    .transpose()
            })
        };
        let change = |writer: &mut CommandWriter<'_, '_>, cells: &CounterEdit<'_>| {
            writer.write(id, |edit| {
                check(edit.entity)?;
                let cells = cells(&PnCounterView::new(edit.entity, now_ms), edit)?;
                let after = merged(edit.entity, &cells);
                let counter = to_api::counter(id.key(), &PnCounterView::new(&after, now_ms));
                Ok((cells, Reply::Counter(counter)))
            })
        };
        match self {
            Self::Count { by, key, lifetime } => {
                let begin = |key| KeyedCount::begin(id, KeyScope::Token(key), by, writer);
                let keyed = match key.map(begin).transpose()? {
                    Some(Lookup::Retry(first)) => return replay(id, first, writer),
                    Some(Lookup::New(keyed)) => Some(keyed),
                    None => None,
                };
                let (after, dot) = writer.write(id, |edit| {
                    check(edit.entity)?;
                    let (cells, after) = count(id, edit, by, lifetime, now_ms)?;
                    Ok((cells, (after, edit.dot)))
                })?;
                if let Some(keyed) = keyed {
                    keyed.finish(dot, Some(&after), writer)?;
                }
                Ok(Reply::Counter(after))
            }
            Self::Read => change(writer, &|_, _| Ok(Vec::new())),
            Self::ReadCorrected => Err(ServiceError::internal("this is not a write")),
            Self::Reset => change(writer, &|counter, edit| {
                Ok(counter.reset(edit.dot, edit.time))
            }),
            Self::Expire(lifetime) => change(writer, &|counter, edit| {
                let mut cells = Vec::new();
                lifetime.add_cells(&mut cells, edit, now_ms);
                counter.exists().then_some(cells).ok_or_else(no_counter)
            }),
            Self::Delete => writer.write(id, |edit| {
                check(edit.entity)?;
                let counter = PnCounterView::new(edit.entity, now_ms);
                Ok((counter.delete(edit.dot, edit.time), Reply::Deleted))
            }),
            Self::Purge => {
                writer.replace(id, now_ms, |edit| {
                    check(edit.entity)?;
                    let map = OrMapView::new(edit.entity);
                    Ok(map.write(edit.dot, edit.time, now_ms).touch().finish())
                })?;
                Ok(Reply::Deleted)
            }
            Self::RaiseTally {
                writer: name,
                value,
            } => raise_tally(id, (&name, value), preconditions, writer),
        }
    }
}

/// Returns the cells of a count, and the counter after it.
fn count(
    id: &EntityId,
    edit: &Edit<'_>,
    by: i128,
    lifetime: Lifetime,
    now_ms: u64,
) -> Result<(Vec<FieldCell>, Counter), ServiceError> {
    let counter = PnCounterView::new(edit.entity, now_ms);
    // A merge of the cells would copy all slots, so the result is computed here.
    let mut after = to_api::counter(id.key(), &counter);
    after.value = after.value.saturating_add(by);
    let Lifetime::Set(deadline) = lifetime.resolve(counter.exists()) else {
        return Ok((counter.add(by, None, edit.dot, edit.time)?, after));
    };
    let mut cells = counter.add(by, deadline, edit.dot, edit.time)?;
    after.expires_at = deadline.map(to_api::time);
    match deadline {
        None => cells.extend(counter.expire(deadline.into(), edit.dot, edit.time)),
        // The deadline has passed while the request waited.
        Some(deadline) if deadline <= now_ms => {
            after.value = 0;
            after.expires_at = None;
        }
        Some(_) => {}
    }
    Ok((cells, after))
}

/// Returns the first response to a count. Its preconditions were checked then.
fn replay(
    id: &EntityId,
    first: Option<Counter>,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let now_ms = writer.context.now_ms;
    writer.is_replay = true;
    // The empty write adds the count to the session token.
    writer.write(id, |edit| {
        let current = || to_api::counter(id.key(), &PnCounterView::new(edit.entity, now_ms));
        Ok((Vec::new(), Reply::Counter(first.unwrap_or_else(current))))
    })
}

/// Returns the cells that change a counter.
type CounterEdit<'a> =
    dyn Fn(&PnCounterView<'_>, &Edit<'_>) -> Result<Vec<FieldCell>, ServiceError> + 'a;

fn raise_tally(
    id: &EntityId,
    (name, value): (&str, u64),
    preconditions: &Preconditions,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let now_ms = writer.context.now_ms;
    let tally = |entity: &Entity| {
        PnCounterView::new(entity, now_ms)
            .tally(name)
            .map(to_api::tally)
    };
    writer.write(id, |edit| {
        preconditions
            .check_write(|| tally(edit.entity).as_ref().map(Tag::from_json).transpose())?;
        let counter = PnCounterView::new(edit.entity, now_ms);
        let cells = match counter.raise_tally(name, value, edit.dot, edit.time) {
            Err(error @ CounterError::OutOfRange) => {
                return Err(ServiceError::conflict(Some("value"), error.to_string()));
            }
            cells => cells?,
        };
        let after = tally(&merged(edit.entity, &cells)).ok_or_else(no_counter)?;
        Ok((cells, Reply::Tally(after)))
    })
}

fn no_counter() -> ServiceError {
    ServiceError::NotFound("there is no counter with this key".to_owned())
}
