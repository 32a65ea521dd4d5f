//! Writes a counter as version 0.2.0 did, so that histories can begin before an upgrade.

use grapevine_crdt::raw::{
    CausalContext, Cell, Direction, Dot, Entity, FieldCell, FieldKey, KeyedCount, Rank, RequestKey,
    Timestamp, Value,
};

fn stored(entity: &Entity, key: &FieldKey) -> Option<u64> {
    entity.field(key).map(|field| field.winner().rank.get())
}

/// Returns the cell that raises `field` to `count`, unless it is higher.
pub(crate) fn raise(entity: &Entity, field: FieldKey, count: u64, dot: Dot) -> Vec<FieldCell> {
    let cell = Cell {
        rank: Rank::new(count),
        dot,
        seen: CausalContext::default(),
        value: Value::Counted,
    };
    let is_higher = stored(entity, &field) < Some(count);
    is_higher
        .then_some(FieldCell { field, cell })
        .into_iter()
        .collect()
}

pub(crate) fn count(entity: &Entity, direction: Direction, by: u64, dot: Dot) -> Vec<FieldCell> {
    let slot = match direction {
        Direction::Increment => FieldKey::Increments(dot.replica),
        Direction::Decrement => FieldKey::Decrements(dot.replica),
    };
    let count = stored(entity, &slot).unwrap_or(0) + by;
    raise(entity, slot, count, dot)
}

pub(crate) fn count_once(
    entity: &Entity,
    key: u8,
    (direction, by): (Direction, u64),
    dot: Dot,
) -> Vec<FieldCell> {
    if entity.legacy_request([key; 14]).is_some() {
        return Vec::new();
    }
    let mut cells = count(entity, direction, by, dot);
    let mut record = cells[0].clone();
    record.field = FieldKey::Request(RequestKey::new([key; 14], [0; 2]), dot.replica);
    record.cell.value = Value::Request(KeyedCount {
        direction,
        by,
        until: Timestamp::MAX,
    });
    cells.push(record);
    cells
}

pub(crate) fn reset(entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    let baselines = entity.cells().filter_map(|(key, cell)| {
        let baseline = if let FieldKey::Increments(replica) = key {
            FieldKey::IncrementsBaseline(*replica)
        } else if let FieldKey::Decrements(replica) = key {
            FieldKey::DecrementsBaseline(*replica)
        } else if let FieldKey::Tally(writer) = key {
            FieldKey::TallyBaseline(writer.clone())
        } else {
            return None;
        };
        Some(raise(entity, baseline, cell.rank.get(), dot))
    });
    baselines.flatten().collect()
}
