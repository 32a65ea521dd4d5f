//! Invariant 4: a delta is exact: it has every cell of one snapshot whose dot the base does not
//! cover.
//!
//! The check compares each page with the entities themselves, for the part of the log that the page
//! covers. Only an expired idempotency record without a duplicate may be missing.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, FieldCell};
use grapevine_model::{Cursor, EntityId};
use grapevine_sync::engine::PullRequest;

use super::Observation;
use crate::{reference::partition_contents::PartitionContents, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Served {
        node,
        request,
        page,
    } = observed
    else {
        return Ok(());
    };
    let contents = PartitionContents::from_rows(&world.nodes[*node].rows, request.id.partition);
    let mut sent = BTreeMap::new();
    for entity in &page.entities {
        let mut cells = entity.cells.clone();
        cells.sort();
        if sent.insert(entity.id.clone(), cells).is_some() {
            return Err(format!("{} is in the page twice", entity.id));
        }
    }
    let mut expected = exact(&contents, request, page.next);
    expected.retain(|id, _| sent.contains_key(id) || !world.may_lack_record(*node, id));
    if sent != expected {
        return Err(format!(
            "node {node} sends {sent:?} instead of {expected:?}"
        ));
    }
    let vector = &world.nodes[*node]
        .state
        .partition(request.id.partition)
        .vector;
    if page.vector != *vector {
        return Err(format!("node {node} sends a vector that it does not have"));
    }
    Ok(())
}

/// The entities whose first uncovered dot of some replica is in this part of the log, each with all
/// its uncovered cells.
fn exact(
    contents: &PartitionContents,
    request: &PullRequest,
    next: Option<Cursor>,
) -> BTreeMap<EntityId, Vec<FieldCell>> {
    let inside = |position: Cursor| {
        request.cursor.is_none_or(|after| position > after)
            && next.is_none_or(|last| position <= last)
    };
    let entities = contents.entities.iter();
    entities
        .filter(|(id, entity)| {
            let mut dots: Vec<Dot> = entity.dots();
            dots.retain(|dot| !request.base.covers(*dot));
            dots.dedup_by_key(|dot| dot.replica);
            dots.into_iter().any(|dot| inside(Cursor::at(id, dot)))
        })
        .map(|(id, entity)| {
            let uncovered = entity
                .cells()
                .filter(|(_, cell)| !request.base.covers(cell.dot));
            let mut cells: Vec<FieldCell> = uncovered
                .map(|(field, cell)| FieldCell {
                    field: field.clone(),
                    cell: cell.clone(),
                })
                .collect();
            cells.sort();
            (id.clone(), cells)
        })
        .collect()
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_a_page_without_unclaimed_cells() {
    super::fault_test::assert_finds(
        super::Invariant::ExactDelta,
        crate::world::fault::Fault::OmitsUnclaimed,
    );
}
