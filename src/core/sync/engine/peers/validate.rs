//! Validation: finds messages that a correct peer never sends. The peer is disconnected before any
//! part of such a message takes effect.

use grapevine_crdt::raw::{Dot, FieldCell, Seq, Timestamp, VersionVector};
use grapevine_model::{
    CellName, CommitRecord, CompactVector, Cursor, DeltaPage, EntityCells, EntityId, EntityState,
    Frontier, Invalid, InvalidCompactVector, PARTITIONS, PartitionId, PartitionSummary, Root,
    root_term,
};

use super::violation::{MAX_VECTOR_ENTRIES, Violation};
use crate::engine::{MAX_CLOCK_AHEAD_MS, Now, View, step::Step, transfer::pull::Pull};

/// Maximum number of entities in one request.
pub(crate) const MAX_IDS_FETCHED: usize = 1_000;

/// Checks the clock of a message.
pub(crate) const fn clock(announced: Timestamp, now: Now) -> Result<(), Violation> {
    let ahead_ms = announced.unix_ms().saturating_sub(now.unix_ms);
    if ahead_ms > MAX_CLOCK_AHEAD_MS {
        return Err(Violation::Clock { ahead_ms });
    }
    Ok(())
}

/// Checks a compact vector.
pub(crate) fn compact_vector(
    partition: PartitionId,
    compact_vector: &CompactVector,
) -> Result<(), Violation> {
    let checked = compact_vector.check(MAX_VECTOR_ENTRIES);
    checked.map_err(|why| match why {
        InvalidCompactVector::Order => Violation::CompactVector(partition),
        InvalidCompactVector::Long => Violation::LongVector(partition),
    })
}

/// Checks a peer's version vector.
pub(crate) fn vector(
    partition: PartitionId,
    vector: &VersionVector,
    view: &dyn View,
) -> Result<(), Violation> {
    if vector.len() > MAX_VECTOR_ENTRIES {
        return Err(Violation::LongVector(partition));
    }
    let newest = view.replica().map(|us| (us, vector.get(us)));
    if newest.is_some_and(|(us, seq)| seq > view.partition(partition).vector.get(us)) {
        return Err(Violation::OurWrites(partition));
    }
    Ok(())
}

pub(crate) fn summaries(root: Root, partitions: &[PartitionSummary]) -> Result<(), Violation> {
    if partitions.len() != PARTITIONS {
        return Err(Violation::SummaryCount(partitions.len()));
    }
    let sum = PartitionId::all()
        .zip(partitions)
        .map(|(partition, summary)| root_term(partition, *summary))
        .fold(0, u128::wrapping_add);
    if Root(sum) != root {
        return Err(Violation::Root);
    }
    Ok(())
}

/// Checks a page for `pull`.
pub(crate) fn page(
    pull: &Pull,
    announced: Timestamp,
    page: &DeltaPage,
    step: &Step<'_>,
) -> Result<(), Violation> {
    let partition = pull.partition;
    clock(announced, step.now)?;
    vector(partition, &page.vector, step.view)?;
    if !page.vector.includes(pull.newest().vector()) {
        return Err(Violation::VectorWentBack(partition));
    }
    let is_useless = page.entities.is_empty() && page.next != Some(Cursor::Bulk(None));
    if let Some(next) = page.next
        && (is_useless || pull.cursor().is_some_and(|cursor| next <= cursor))
    {
        return Err(Violation::Cursor(partition));
    }
    match &page.frontier {
        Some(frontier) if page.next.is_none() => {
            self::frontier(partition, &page.vector, frontier, Some(announced))?;
        }
        None if page.next.is_some() => {}
        Some(_) | None => return Err(Violation::Frontier(partition)),
    }
    for cells in &page.entities {
        entity(partition, cells, announced, step.view)?;
        let covered = |cell: &FieldCell| pull.base().vector().covers(cell.cell.dot);
        if cells.cells.iter().any(covered) {
            return Err(Violation::NotRequested(cells.id.clone()));
        }
    }
    Ok(())
}

/// Checks the cells of an entity.
pub(crate) fn entity(
    partition: PartitionId,
    entity: &EntityCells,
    announced: Timestamp,
    view: &dyn View,
) -> Result<(), Violation> {
    entity.check(partition, announced)?;
    if entity.cells.is_empty() {
        return Err(Violation::NoCells(entity.id.clone()));
    }
    let dots = entity.cells.iter().map(|cell| cell.cell.dot);
    our_dots(partition, dots, view)
}

/// Checks the state of an entity. For some cells, the peer sends only the name and not the content.
pub(crate) fn state(
    partition: PartitionId,
    entity: &EntityState,
    announced: Timestamp,
    view: &dyn View,
) -> Result<(), Violation> {
    cursor(partition, Some(&entity.id))?;
    let wrong = || Violation::Dots(entity.id.clone());
    let rising = entity.names.windows(2).all(|pair| pair[0] < pair[1]);
    let named = entity.names.iter().all(|name| name.dot.seq > Seq::ZERO);
    if entity.names.is_empty() || !rising || !named {
        return Err(wrong());
    }
    let is_listed = |cell: &FieldCell| {
        entity
            .names
            .binary_search(&CellName::new(&cell.field, &cell.cell))
            .is_ok()
    };
    if !entity.cells.iter().all(is_listed) {
        return Err(wrong());
    }
    EntityCells::check_cells(&entity.id, entity.fence.as_ref(), &entity.cells, announced)?;
    our_dots(partition, entity.names.iter().map(|name| name.dot), view)
}

/// Checks that the peer has no writes of our incarnation that this node never made.
fn our_dots(
    partition: PartitionId,
    mut dots: impl Iterator<Item = Dot>,
    view: &dyn View,
) -> Result<(), Violation> {
    let us = view.replica();
    if dots.any(|dot| us == Some(dot.replica) && !view.partition(partition).vector.covers(dot)) {
        return Err(Violation::OurWrites(partition));
    }
    Ok(())
}

/// Checks the id of an entity.
pub(crate) fn cursor(partition: PartitionId, id: Option<&EntityId>) -> Result<(), Violation> {
    let Some(id) = id else {
        return Ok(());
    };
    id.check().map_err(Invalid::from)?;
    if id.partition() != partition {
        let id = id.clone();
        return Err(Invalid::Partition { id, partition }.into());
    }
    Ok(())
}

pub(crate) fn push(
    announced: Timestamp,
    records: &[CommitRecord],
    step: &Step<'_>,
) -> Result<(), Violation> {
    clock(announced, step.now)?;
    for record in records {
        let newest = Dot::new(record.replica, record.upto);
        our_dots(record.partition, [newest].into_iter(), step.view)?;
        record.check(announced)?;
        if let Some(entity) = record
            .entities
            .iter()
            .find(|entity| entity.cells.is_empty())
        {
            return Err(Violation::NoCells(entity.id.clone()));
        }
    }
    Ok(())
}

/// Checks a GC frontier that a peer sent with its vector.
pub(crate) fn frontier(
    partition: PartitionId,
    vector: &VersionVector,
    frontier: &Frontier,
    announced: Option<Timestamp>,
) -> Result<(), Violation> {
    let above = announced.is_some_and(|announced| frontier.rank.time() > announced);
    if above || frontier.vector.len() > MAX_VECTOR_ENTRIES || !vector.includes(&frontier.vector) {
        return Err(Violation::Frontier(partition));
    }
    Ok(())
}

/// Checks that `id` comes after `last`, and makes it the last one.
pub(crate) fn ascending<'a>(
    last: &mut Option<&'a EntityId>,
    id: &'a EntityId,
) -> Result<(), Violation> {
    if last.replace(id).is_some_and(|last| last >= id) {
        return Err(Violation::Order(id.clone()));
    }
    Ok(())
}

/// Checks a request for entities with all their cells.
pub(crate) fn fetch(partition: PartitionId, ids: &[EntityId]) -> Result<(), Violation> {
    if ids.is_empty() || ids.len() > MAX_IDS_FETCHED {
        return Err(Violation::LongListing(partition));
    }
    let mut after = None;
    for id in ids {
        cursor(partition, Some(id))?;
        ascending(&mut after, id)?;
    }
    Ok(())
}
