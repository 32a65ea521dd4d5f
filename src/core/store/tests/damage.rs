//! Damaged rows: the cost of their repair, and that they do not spread to peers.

use std::cell::Cell as Counter;

use bytes::Bytes;
use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::{Claim, Collection, EntityCells, EntityId, Op, PartitionId};

use super::{
    fixture::{check_state, register},
    schema::SCHEMA,
};
use crate::{
    DeltaBudget, Listing, MemoryRows, RowRange, Rows, State, StoreError, Table, UncoveredLog,
    Visit, WriteBatch, list_entities, read_delta, read_entity, read_state,
};

const PARTITION: PartitionId = PartitionId::new(3);
const US: ReplicaId = ReplicaId::from_bytes([7; 16]);
const ALL: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: usize::MAX,
};

/// Rows that count how many rows of the log are read.
struct CountingRows<'a> {
    rows: &'a MemoryRows,
    log_rows: Counter<usize>,
}

impl Rows for CountingRows<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows.get(table, key)
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.rows.scan(range, &mut |key, row| {
            self.log_rows
                .set(self.log_rows.get() + usize::from(range.table == Table::Log));
            visit(key, row)
        })
    }
}

fn ids(count: usize) -> Vec<EntityId> {
    let mut ids: Vec<EntityId> = (0..)
        .map(|number: u32| EntityId::new(Collection::Kv, format!("k{number}")))
        .map(|id| id.expect("a valid key"))
        .filter(|id| id.partition() == PARTITION)
        .take(count)
        .collect();
    ids.sort();
    ids
}

/// Creates `count` key-value entries of one partition, each with a value of two bytes.
fn filled(count: usize) -> (MemoryRows, State, Vec<EntityId>) {
    let (mut rows, ids) = (MemoryRows::default(), ids(count));
    let mut write_batch = WriteBatch::new(&rows, State::default(), SCHEMA);
    for id in &ids {
        let written = write_batch.write(id, US, 1, |edit| {
            Ok::<_, core::convert::Infallible>(register(&edit, b"ok"))
        });
        written
            .expect("rows in memory do not fail")
            .expect("the edit never refuses");
    }
    let (_, changes) = write_batch.finish(1);
    rows.apply(changes.rows);
    (rows, changes.state, ids)
}

/// Flips a bit of the value in the rows of these entities.
fn damage(rows: &mut MemoryRows, ids: &[EntityId]) {
    let damaged: Vec<_> = rows
        .iter()
        .filter(|(table, key, _)| {
            let id = |id: &EntityId| key.ends_with(id.key().as_bytes());
            *table == Table::Entities && ids.iter().any(id)
        })
        .map(|(table, key, row)| {
            let mut row = row.to_vec();
            let at = row.windows(2).position(|two| two == b"ok");
            row[at.expect("the row has the value")] = b'k';
            (
                (table, key.clone()),
                Some(crate::RowValue::Bytes(Bytes::from(row))),
            )
        })
        .collect();
    assert_eq!(damaged.len(), ids.len());
    rows.apply(damaged);
}

fn op(claim: Claim, entities: Vec<EntityCells>) -> Op {
    Op {
        partition: PARTITION,
        entities,
        claim,
    }
}

#[test]
fn many_damaged_rows_are_repaired_with_few_reads_of_the_log() {
    let (mut rows, state, ids) = filled(200);
    let stored = |rows: &MemoryRows, id: &EntityId| {
        let entity = read_entity(rows, id).expect("the row can be read");
        entity.expect("the entity is stored")
    };
    let cells: Vec<EntityCells> = ids
        .iter()
        .map(|id| EntityCells {
            id: id.clone(),
            fence: None,
            cells: stored(&rows, id).delta(&VersionVector::default()),
        })
        .collect();
    let sound = rows.clone();
    damage(&mut rows, &ids);
    for claim in [Claim::Recount, Claim::Repair] {
        let counting = CountingRows {
            rows: &rows,
            log_rows: Counter::new(0),
        };
        let mut write_batch = WriteBatch::new(&counting, state.clone(), SCHEMA);
        let taken = write_batch.apply(op(claim, cells.clone()), Timestamp::MAX);
        taken.expect("the operation can be applied");
        let read = counting.log_rows.get();
        assert!(read <= 3 * ids.len(), "{read} rows of the log were read");
        let (_, changes) = write_batch.finish(2);
        rows.apply(changes.rows);
    }
    for id in &ids {
        assert_eq!(stored(&rows, id), stored(&sound, id));
    }
    check_state(&rows, &state);
}

#[test]
fn damaged_cells_are_not_sent_to_peers() {
    let (mut rows, state, ids) = filled(3);
    let damaged_ids = &ids[1..2];
    damage(&mut rows, damaged_ids);
    let partition = state.partition(PARTITION);
    let nothing = VersionVector::default();
    let sound_delta = |rows: &MemoryRows| {
        let mut damaged = Vec::new();
        let log = UncoveredLog::new(PARTITION, partition, &nothing);
        let page = log.sound_delta(rows, None, ALL, &mut damaged);
        let page = page.expect("the row can be read");
        assert!(page.next.is_none() && page.frontier.is_some());
        let mut sent: Vec<_> = page.entities.into_iter().map(|entity| entity.id).collect();
        sent.sort();
        (sent, damaged)
    };
    let healthy = vec![ids[0].clone(), ids[2].clone()];
    assert_eq!(sound_delta(&rows), (healthy.clone(), damaged_ids.to_vec()));
    let all = read_delta(&rows, PARTITION, partition, &nothing, None, ALL);
    assert_eq!(all.expect("the row can be read").entities.len(), 3);
    // A rejoining peer must learn that the entity exists here. Otherwise it would drop its own
    // cells.
    let page =
        read_state(&rows, PARTITION, partition, &nothing, None, ALL).expect("the row can be read");
    assert_eq!(page.entities.len(), 3);
    for entity in page.entities {
        assert!(!entity.names.is_empty());
        assert_eq!(entity.cells.is_empty(), damaged_ids.contains(&entity.id));
    }
    // After a recount the entity is not reported as damaged again. It is still not sent.
    let mut write_batch = WriteBatch::new(&rows, state.clone(), SCHEMA);
    let entities = damaged_ids.iter().map(|id| EntityCells {
        id: id.clone(),
        fence: None,
        cells: Vec::new(),
    });
    let recount = op(Claim::Recount, entities.collect());
    write_batch
        .apply(recount, Timestamp::ZERO)
        .expect("the operation can be applied");
    let (_, changes) = write_batch.finish(2);
    rows.apply(changes.rows);
    assert_eq!(sound_delta(&rows), (healthy, Vec::new()));
}

#[test]
fn of_two_cells_with_the_same_dot_one_stays() {
    let id = &ids(1)[0];
    let them = ReplicaId::from_bytes([9; 16]);
    let dot = Dot::new(them, Seq::new(1));
    let clearing = |dots: CausalContext| FieldCell {
        field: FieldKey::Clearing(them),
        cell: Cell {
            rank: Rank::new(1),
            dot,
            seen: CausalContext::default(),
            value: Value::Dots(dots),
        },
    };
    // No peer can send such a cell: it clears its own write.
    let mut own = CausalContext::default();
    own.insert(dot);
    let (lesser, greater) = (clearing(CausalContext::default()), clearing(own));
    assert!(greater.cell > lesser.cell);
    let rows = MemoryRows::default();
    let mut write_batch = WriteBatch::new(&rows, State::default(), SCHEMA);
    for cell in [&lesser, &greater] {
        let entities = vec![EntityCells {
            id: id.clone(),
            fence: None,
            cells: vec![cell.clone()],
        }];
        let taken = write_batch.apply(op(Claim::Nothing, entities), Timestamp::MAX);
        taken.expect("the operation can be applied");
    }
    assert_eq!(write_batch.clashes(), 1);
    let (_, changes) = write_batch.finish(1);
    let mut rows = rows;
    rows.apply(changes.rows);
    let entity = read_entity(&rows, id).expect("the row can be read");
    let stored = entity.expect("one of the cells is stored");
    assert_eq!(stored.cells().next(), Some((&lesser.field, &lesser.cell)));
}

#[test]
fn large_rows_are_listed_in_order() {
    let mut rows = MemoryRows::default();
    let mut write_batch = WriteBatch::new(&rows, State::default(), SCHEMA);
    let keys: Vec<String> = (0..40).map(|number| format!("k{number:02}")).collect();
    let size = |number: usize| if number.is_multiple_of(3) { 10_000 } else { 10 };
    for (number, key) in keys.iter().enumerate() {
        let id = EntityId::new(Collection::Kv, key.clone()).expect("a valid key");
        let written = write_batch.write(&id, US, 1, |edit| {
            Ok::<_, core::convert::Infallible>(register(&edit, &vec![1; size(number)]))
        });
        written
            .expect("rows in memory do not fail")
            .expect("the edit never refuses");
    }
    let (_, changes) = write_batch.finish(1);
    rows.apply(changes.rows);
    let mut listed = Vec::new();
    let listing = Listing {
        collection: Collection::Kv,
        prefix: "",
        after: None,
    };
    let read = list_entities(&rows, &listing, &mut |id, entity: Entity| {
        let bytes = entity.cells().find_map(|(_, cell)| cell.bytes());
        assert_eq!(bytes.map(<[u8]>::len), Some(size(listed.len())));
        listed.push(id.key().to_owned());
        core::ops::ControlFlow::Continue(())
    });
    read.expect("rows in memory can be read");
    assert_eq!(listed, keys);
}
