//! Reads the changes since a position, page by page. The functions are pure and work on anything
//! that can be read as rows.
//!
//! Invariant: a node sends a page only if it has all writes of `upto`, the moment that the client
//! reaches with the last page. So each page can come from a different node. An entity that has not
//! changed after `upto` is the same on all these nodes, and the cursor cannot skip it. An entity
//! that has changed comes with the next reading.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Cut, EntityId, LogCursor, Moment, PageCursor, PartitionId, Position, Since, short_hash,
};
use grapevine_store::{
    ChangesCursor, ChangesPage, DeltaBudget, PositionError, Rows, Selection, State, read_changes,
};

use crate::CheckpointReader;

/// A page of changes.
#[derive(Debug)]
pub struct ChangesRead {
    /// The changed entities in their current state. A deleted entity is hidden.
    pub entities: Vec<(EntityId, Entity)>,
    /// The position of the next page.
    pub since: Since,
    /// The writes that the client had before the first page; `None` in a first reading.
    pub base: Option<Cut>,
}

impl ChangesRead {
    /// Returns true if there is another page.
    #[must_use]
    pub const fn has_more(&self) -> bool {
        matches!(self.since, Since::Page(_))
    }
}

/// Reads the next page of changes after `start`, with the entities in `selection`.
/// `state` is the state of `rows`, and `position` the position of a client that has read all of
/// them. `cut` returns the cut of a moment.
pub fn read_since(
    reader: &CheckpointReader,
    rows: &dyn Rows,
    (state, position): (&State, Position),
    start: Option<Since>,
    budget: DeltaBudget,
    selection: &Selection<'_>,
    cut: &dyn Fn(Moment) -> Result<Cut, PositionError>,
) -> Result<ChangesRead, PositionError> {
    let reading = begin_page(reader, rows, (state, position), start)?;
    let base_cut = reading.since.map(cut).transpose()?;
    let base = base_cut.as_ref();
    let replicas = state.partition(reading.partition).vector.iter();
    let replicas = replicas.map(|(replica, _)| replica);
    // An entity with several writes is skipped if an earlier page has sent it. That is safe only on
    // the same node: another node may have garbage-collected the earlier write, and sent nothing.
    let is_same_node =
        start.is_some_and(|since| since.newest().moment.origin == position.moment.origin);
    let cursor = ChangesCursor {
        partition: reading.partition,
        after: reading.after.and_then(|after| after.dot(replicas)),
        has_same_base: is_same_node
            && reading.base_hash.is_some()
            && reading.base_hash == Some(base_hash(base, reading.partition)),
    };
    let ChangesPage { entities, next } =
        read_changes(rows, state, base, cursor, budget, selection)?;
    let since = match next {
        None => last_position(&reading),
        Some(next) => Since::Page(PageCursor {
            partition: next.partition,
            after: next.after.map(LogCursor::behind),
            base_hash: next.has_same_base.then(|| base_hash(base, next.partition)),
            ..reading
        }),
    };
    Ok(ChangesRead {
        entities,
        since,
        base: base_cut,
    })
}

/// Returns the cursor of the page after `start`. Its `upto` is a moment whose writes `state` has.
pub fn begin_page(
    reader: &CheckpointReader,
    rows: &dyn Rows,
    (state, position): (&State, Position),
    start: Option<Since>,
) -> Result<PageCursor, PositionError> {
    Ok(match start {
        Some(Since::Page(reading)) => PageCursor {
            upto: reader
                .covered_moment(rows, state, Some(position.moment.origin), reading.upto)?
                .ok_or(PositionError::Gone)?,
            newest: position,
            ..reading
        },
        None | Some(Since::Position(_) | Since::Completed { .. }) => PageCursor {
            since: start.as_ref().and_then(Since::base),
            upto: position.moment,
            newest: position,
            partition: PartitionId::new(0),
            after: None,
            base_hash: None,
        },
    })
}

/// Returns the position after the last page of `reading`.
#[must_use]
pub fn last_position(reading: &PageCursor) -> Since {
    let PageCursor { upto, newest, .. } = *reading;
    if upto == newest.moment {
        Since::Position(newest)
    } else {
        Since::Completed { upto, newest }
    }
}

/// Hashes the vector of one partition. One moment can resolve to different vectors: from memory,
/// from a checkpoint, or from an earlier checkpoint after that one is deleted.
#[must_use]
pub fn base_hash(base: Option<&Cut>, partition: PartitionId) -> [u8; 8] {
    let entries = base
        .into_iter()
        .flat_map(|base| base.vector(partition).iter());
    let mut bytes = Vec::new();
    for (replica, seq) in entries {
        bytes.extend(replica.as_bytes().iter().chain(&seq.get().to_be_bytes()));
    }
    let hash = short_hash(&bytes).to_be_bytes();
    *hash.last_chunk().expect("the hash has 16 bytes")
}
