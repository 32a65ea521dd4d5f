//! Replicas that merge the same cells must hold the same field, or they would differ for ever.

use grapevine_crdt::raw::{CausalContext, Cell, Dot, Field, FieldKey, MergeRule, Rank, Value};
use proptest::prelude::*;

use crate::{
    cases,
    world::{CONTACTS, ENTITIES, REGISTER, World, dot, steps},
};

/// Generates a history, and returns the cells, as written, of its most written field that merges by
/// `rule`.
fn history(rule: MergeRule) -> impl Strategy<Value = Vec<Cell>> {
    (steps(), 0..ENTITIES).prop_map(move |(steps, entity)| {
        let entity = match rule {
            MergeRule::Latest => REGISTER,
            MergeRule::LatestWithMemory | MergeRule::SingleWriterSlot => entity % CONTACTS.len(),
        };
        let world = World::run(&steps, |_, _| ());
        let mut cells = std::collections::BTreeMap::<FieldKey, Vec<Cell>>::new();
        for write in world.writes.values().filter(|write| write.entity == entity) {
            for cell in write.cells.iter().filter(|cell| cell.field.rule() == rule) {
                let field = cells.entry(cell.field.clone()).or_default();
                field.push(cell.cell.clone());
            }
        }
        cells.into_values().max_by_key(Vec::len).unwrap_or_default()
    })
}

/// Generates cells without causal contexts, with ranks and dots in any relation.
fn any_cells() -> impl Strategy<Value = Vec<Cell>> {
    let dots = prop::collection::btree_set((0..3_u8, 1..5_u64), 0..8);
    (dots, any::<u64>()).prop_map(|(dots, salt)| {
        let cell = |(id, seq): (u8, u64)| Cell {
            rank: Rank::new((salt >> (seq * 3 + u64::from(id))) % 3),
            dot: dot(id, seq),
            seen: CausalContext::default(),
            value: Value::Tombstone,
        };
        dots.into_iter().map(cell).collect()
    })
}

/// Merges `cells` one after the other.
fn merged<'a>(rule: MergeRule, cells: impl IntoIterator<Item = &'a Cell>) -> Option<Field> {
    let mut field: Option<Field> = None;
    for cell in cells {
        match &mut field {
            Some(field) => {
                let before = field.clone();
                let changed = field.merge(rule, cell.clone());
                assert_eq!(
                    changed,
                    *field != before,
                    "merge must return whether the field changed"
                );
            }
            None => field = Some(Field::new(cell.clone())),
        }
    }
    field
}

/// Checks that any order, repetition and grouping of `cells` gives the same field.
fn agree(rule: MergeRule, cells: &[Cell], shuffle: &[(usize, usize)]) -> Result<(), TestCaseError> {
    let expected = merged(rule, cells);
    let mut order: Vec<&Cell> = cells.iter().collect();
    order.extend(cells);
    for (one, other) in shuffle {
        let len = order.len().max(1);
        if !order.is_empty() {
            order.swap(one % len, other % len);
        }
    }
    prop_assert_eq!(&merged(rule, order.iter().copied()), &expected);
    prop_assert_eq!(&merged(rule, cells.iter().rev()), &expected);
    // First merge each group on its own, then the groups with each other.
    let groups = order
        .chunks(3)
        .filter_map(|group| merged(rule, group.iter().copied()));
    let groups: Vec<Cell> = groups
        .flat_map(|field| field.cells().cloned().collect::<Vec<_>>())
        .collect();
    prop_assert_eq!(&merged(rule, &groups), &expected);
    Ok(())
}

fn shuffle() -> impl Strategy<Value = Vec<(usize, usize)>> {
    prop::collection::vec((0..256_usize, 0..256_usize), 0..64)
}

proptest! {
    #![proptest_config(cases(128))]

    #[test]
    fn latest_converges_in_any_order(cells in history(MergeRule::Latest), shuffle in shuffle()) {
        agree(MergeRule::Latest, &cells, &shuffle)?;
    }

    #[test]
    fn latest_with_memory_converges_in_any_order(
        cells in history(MergeRule::LatestWithMemory), shuffle in shuffle(),
    ) {
        agree(MergeRule::LatestWithMemory, &cells, &shuffle)?;
    }

    #[test]
    fn a_single_writer_slot_converges_in_any_order(
        cells in history(MergeRule::SingleWriterSlot), shuffle in shuffle(),
    ) {
        agree(MergeRule::SingleWriterSlot, &cells, &shuffle)?;
    }

    #[test]
    fn the_dot_decides_between_equal_ranks(cells in any_cells(), shuffle in shuffle()) {
        for rule in [
            MergeRule::Latest,
            MergeRule::SingleWriterSlot,
            MergeRule::LatestWithMemory,
        ] {
            agree(rule, &cells, &shuffle)?;
        }
        let greatest = cells.iter().map(|cell| (cell.rank, cell.dot)).max();
        let winner = merged(MergeRule::Latest, &cells);
        let winner = winner.as_ref().map(Field::winner);
        prop_assert_eq!(winner.map(|cell| (cell.rank, cell.dot)), greatest);
    }

    /// The field keeps the cells that no other cell had seen: the visible one, then the conflicts
    /// in descending order.
    #[test]
    fn memory_keeps_exactly_the_cells_that_no_other_cell_had_seen(
        cells in history(MergeRule::LatestWithMemory),
    ) {
        let seen = |dot: Dot| cells.iter().any(|cell| cell.seen.covers(dot));
        let mut expected: Vec<&Cell> = cells.iter().filter(|cell| !seen(cell.dot)).collect();
        expected.sort_by_key(|cell| core::cmp::Reverse((cell.rank, cell.dot)));
        let field = merged(MergeRule::LatestWithMemory, &cells);
        let retained: Vec<&Cell> = field.iter().flat_map(Field::cells).collect();
        prop_assert_eq!(retained, expected);
        if let Some(field) = &field {
            prop_assert!(field.cells().skip(1).eq(field.conflicts()));
        }
    }
}

#[test]
fn the_key_decides_the_rule_and_the_writer() {
    let replica = dot(7, 1).replica;
    let keys = [
        (
            FieldKey::Register("a".into()),
            MergeRule::Latest,
            true,
            None,
        ),
        (
            FieldKey::Attribute("a".into()),
            MergeRule::LatestWithMemory,
            true,
            None,
        ),
        (
            FieldKey::Removal(replica),
            MergeRule::SingleWriterSlot,
            false,
            Some(replica),
        ),
        (
            FieldKey::Clearing(replica),
            MergeRule::SingleWriterSlot,
            false,
            Some(replica),
        ),
    ];
    for (key, rule, is_timed, writer) in keys {
        assert_eq!(key.rule(), rule, "{key:?}");
        assert_eq!(key.is_timed(), is_timed, "{key:?}");
        assert_eq!(key.only_writer(), writer, "{key:?}");
    }
}
