//! Reads the changes since a position, page by page. The functions are pure and work on anything that can be
//! read as rows.

use grapevine_crdt::Entity;

use crate::{
    model::{Cut, EntityId, LogPlace, Moment, PartitionId, Position, Reading, Since},
    store::{ChangesPage, ChangesPlace, DeltaBudget, Rows, State, StoreError, read_changes},
};

/// The reason why a position cannot be used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PositionError {
    /// The position is too old, or its incarnation is lost together with writes that no other node has.
    #[error(
        "this position is no longer valid: it is too old, or the node that gave it is lost together with writes \
         that no other node has; read everything again, without a position"
    )]
    Gone,
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
}

/// A page of changes.
#[derive(Debug)]
pub struct ChangesRead {
    /// The changed entities in their current state. A deleted entity is hidden.
    pub entities: Vec<(EntityId, Entity)>,
    /// The position of the next page.
    pub since: Since,
}

impl ChangesRead {
    /// Returns true if there is another page.
    #[must_use]
    pub const fn has_more(&self) -> bool {
        matches!(self.since, Since::Page(_))
    }
}

/// Reads the next page of changes after `begins`, with the entities that `takes` accepts. `state` is the
/// state of `rows`, and `position` the position of a client that has read all of them. `cut` returns what was
/// held at a moment.
pub fn read_since<R: Rows + ?Sized>(
    rows: &R,
    (state, position): (&State, Position),
    begins: Option<Since>,
    budget: DeltaBudget,
    takes: &dyn Fn(&EntityId) -> bool,
    cut: &dyn Fn(Moment) -> Result<Cut, PositionError>,
) -> Result<ChangesRead, PositionError> {
    let reading = begun(begins, position);
    let mut since = reading.since.map(cut).transpose()?;
    if let Some((moment, before)) = reading.partly {
        let partly = cut(moment)?;
        let since = since.get_or_insert_default();
        for partition in PartitionId::all().take(before.index()) {
            since.set(partition, partly.vector(partition).clone());
        }
    }
    let replicas = state.partition(reading.partition).vector.iter();
    let replicas = replicas.map(|(replica, _)| replica);
    let place = ChangesPlace {
        partition: reading.partition,
        after: reading.after.and_then(|after| after.dot(replicas)),
    };
    let page = read_changes(rows, state, since.as_ref(), place, budget, takes)?;
    let ChangesPage { entities, next } = page;
    let since = match next {
        None => Since::Position(reading.upto),
        Some(ChangesPlace { partition, after }) => Since::Page(Reading {
            partition,
            after: after.map(LogPlace::behind),
            ..reading
        }),
    };
    Ok(ChangesRead { entities, since })
}

/// Returns where a client continues on the incarnation of `position`. If another incarnation sent the earlier pages,
/// the client starts again at the first partition. From the partitions that it has read already, it gets only later
/// changes.
fn begun(begins: Option<Since>, position: Position) -> Reading {
    let anew = Reading {
        since: None,
        partly: None,
        upto: position,
        partition: PartitionId::new(0),
        after: None,
    };
    match begins {
        None => anew,
        Some(Since::Position(before)) => Reading {
            since: Some(before.moment),
            ..anew
        },
        Some(Since::Page(reading)) if reading.upto.moment.origin == position.moment.origin => {
            reading
        }
        Some(Since::Page(reading)) => Reading {
            since: reading.since,
            partly: match reading.partly {
                Some((_, before)) if before > reading.partition => reading.partly,
                Some(_) | None => Some((reading.upto.moment, reading.partition)),
            },
            ..anew
        },
    }
}
