//! Changes of counters.

use grapevine_api::Counter;
use grapevine_crdt::{CounterError, Entity, KeyedCount, LwwMap, PnCounter, RequestKey, Timestamp};
use grapevine_model::{CountKey, Direction, EntityId, counter};
use serde::{Deserialize, Serialize};

use super::{Reply, Writer};
use crate::{Preconditions, ServiceError, Tag, to_api};

/// A key that would be good for longer than this comes from a wrong clock. It takes a slot of the
/// keys that stay for ever.
const MAX_KEY_LIFETIME_MS: u64 = 60 * 60 * 1_000;

/// A change of a counter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CounterCommand {
    /// Counts up or down.
    Count {
        /// The direction.
        direction: Direction,
        /// The amount.
        by: u64,
        /// The idempotency key of the request, if it has one. Repeating such a request does not
        /// count again.
        key: Option<CountKey>,
    },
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
}

impl CounterCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Count { .. } => "counters count",
            Self::Reset => "counters reset",
            Self::Delete => "counters delete",
            Self::Purge => "counters purge",
            Self::RaiseTally { .. } => "counters raise",
        }
    }

    /// Returns true if the command counts up by one. Larger steps could bring the counter to its
    /// limit.
    pub(super) const fn only_adds(&self) -> bool {
        matches!(
            self,
            Self::Count {
                direction: Direction::Increment,
                by: 1,
                ..
            }
        )
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        if matches!(self, Self::Purge) {
            writer.replace(id, writer.context.now_ms, &mut |edit| {
                preconditions.check_write(|| tag(id, edit.entity))?;
                Ok(LwwMap::new(&Entity::default()).remove(edit.dot))
            })?;
            return Ok(Reply::Deleted);
        }
        let token = writer.context.writer;
        writer.write(id, |edit| {
            let (entity, dot) = (edit.entity, edit.dot);
            let cells = match self {
                Self::RaiseTally { writer, value } => {
                    preconditions.check_write(|| {
                        let tally = PnCounter::new(entity).tally(&writer).map(to_api::tally);
                        tally.as_ref().map(Tag::from_json).transpose()
                    })?;
                    let raised = counter::raise_tally(entity, &writer, value, dot);
                    let (cells, tally) = raised.map_err(|error| match error {
                        CounterError::OutOfRange => {
                            ServiceError::conflict(Some("value"), error.to_string())
                        }
                        error => error.into(),
                    })?;
                    return Ok((cells, Reply::Tally(to_api::tally(tally))));
                }
                Self::Count { direction, by, key } => {
                    preconditions.check_write(|| tag(id, entity))?;
                    match key {
                        None => counter::count(entity, direction, by, dot),
                        Some(CountKey { name, until }) => {
                            let request = RequestKey::new(name, token);
                            let is_brief =
                                until.unix_ms() <= edit.time.unix_ms() + MAX_KEY_LIFETIME_MS;
                            let until = if is_brief { until } else { Timestamp::MAX };
                            let count = KeyedCount {
                                direction,
                                by,
                                until,
                            };
                            PnCounter::new(entity).count_once(request, count, dot, edit.time)
                        }
                    }?
                }
                Self::Reset => {
                    preconditions.check_write(|| tag(id, entity))?;
                    counter::reset(entity, dot)
                }
                Self::Delete | Self::Purge => {
                    preconditions.check_write(|| tag(id, entity))?;
                    let cells = counter::delete(entity, dot);
                    if cells.is_empty() {
                        return Err(ServiceError::NotFound(
                            "there is no counter with this name".to_owned(),
                        ));
                    }
                    return Ok((cells, Reply::Deleted));
                }
            };
            let counter = Counter {
                name: id.key().to_owned(),
                value: counter::value_after(entity, &cells),
            };
            Ok((cells, Reply::Counter(counter)))
        })
    }
}

/// Returns the tag of a counter. One that was never changed has a tag too: it stands at 0.
fn tag(id: &EntityId, entity: &Entity) -> Result<Option<Tag>, ServiceError> {
    Tag::from_json(&to_api::counter(id.key(), entity)).map(Some)
}
