//! The changes of some ranges of keys are those of the log, and cost what the ranges hold.

use std::{cell::Cell, collections::BTreeSet};

use bytes::Bytes;
use grapevine_model::{Collection, Limit};

use super::*;
use crate::{RowRange, Rows, StoreError, Table, Visit, reading::selected_log::SelectedLog};

/// Counts seeks and the rows that are read.
struct CountedRows<'a> {
    rows: &'a MemoryRows,
    reads: Cell<usize>,
}

impl Rows for CountedRows<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.reads.set(self.reads.get() + 1);
        self.rows.get(table, key)
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.reads.set(self.reads.get() + 1);
        self.rows.scan(range, &mut |key, row| {
            self.reads.set(self.reads.get() + 1);
            visit(key, row)
        })
    }
}

/// Returns keys that are all in the same partition.
fn keys_under(prefix: &str, count: usize) -> Vec<EntityId> {
    let partition = kv("0").partition();
    let all = (0..).map(|number: u32| kv(&format!("{prefix}{number}")));
    all.filter(|id| id.partition() == partition)
        .take(count)
        .collect()
}

/// Reads all pages of `entities` each. Returns their ids, and the number of reads.
fn read_all(
    node: &Node,
    since: Option<&Cut>,
    ranges: &KeyRanges,
    entities: usize,
) -> (Vec<EntityId>, usize) {
    let rows = CountedRows {
        rows: &node.rows,
        reads: Cell::new(0),
    };
    let budget = DeltaBudget {
        entities,
        bytes: usize::MAX,
    };
    let mut ids = Vec::new();
    let mut next = Some(ChangesCursor::START);
    while let Some(cursor) = next {
        let page = read_changes(&rows, &node.state, since, cursor, budget, &ranges.into());
        let page = page.expect("rows in memory can be read");
        ids.extend(page.entities.into_iter().map(|(id, _)| id));
        next = page.next;
    }
    (ids, rows.reads.get())
}

#[test]
fn a_reading_costs_what_the_client_has_or_what_has_changed() {
    let mut node = Node::default();
    let few = keys_under("ann/", 3);
    let many = keys_under("bob/", 1_500);
    let ann = KeyRanges::with_prefix(None, "ann/");
    let bob = KeyRanges::with_prefix(None, "bob/");
    let check = |node: &Node, since: Option<&Cut>, ranges, expected: &[EntityId], max_reads| {
        let (ids, reads) = read_all(node, since, ranges, 100);
        assert_eq!(ids, expected);
        assert!(reads <= max_reads, "{reads} reads for {} ids", ids.len());
    };
    for id in &few {
        node.write(0, id, false);
    }
    let before = node.state.cut();
    for id in &many {
        node.write(0, id, false);
    }
    check(&node, Some(&before), &ann, &[], 15);
    node.write(0, &few[0], true);
    check(&node, Some(&before), &ann, &few[..1], 15);
    check(&node, None, &ann, &few[1..], 15);
    check(&node, None, &bob, &many, 7 * many.len());
    let before = node.state.cut();
    node.write(0, &many[7], false);
    check(&node, Some(&before), &bob, &many[7..8], 5);
    for id in &many[1..] {
        node.write(0, id, true);
    }
    // A first reading passes over the deleted ones in one scan.
    check(&node, None, &bob, &many[..1], many.len() + 15);
}

proptest! {
    #[test]
    fn the_keys_give_the_same_changes_as_the_log(
        steps in prop::collection::vec(step(), 1..60),
        selected in prop::collection::vec((0..KEYS, 1_usize..6), 0..4),
        base_step in 0_usize..30,
        page_size in 1_usize..4,
    ) {
        let keys = [keys_under("a", 3), keys_under("b", KEYS - 3)].concat();
        let range = |(key, length): (usize, usize)| match keys[key].key().get(..length) {
            Some(prefix) => Limit::prefix(Collection::Kv, prefix.to_owned()),
            None => Limit::key(Collection::Kv, keys[key].key()),
        };
        let ranges: &KeyRanges = &selected.into_iter().map(range).collect();
        let mut nodes = [Node::default(), Node::default()];
        let mut since = None;
        for (number, step) in steps.into_iter().enumerate() {
            if number == base_step {
                since = Some(nodes[0].state.cut());
            }
            let [first, second] = &mut nodes;
            match step {
                Step::Write { node, key } => nodes[node].write(node, &keys[key], false),
                Step::Remove { node, key } => nodes[node].write(node, &keys[key], true),
                Step::Sync { to: 0, .. } => first.take_in(second),
                Step::Sync { .. } => second.take_in(first),
                // Enough foreign writes make the keys the cheaper way.
                Step::Fetch { .. } => (0..8).for_each(|_| first.write(0, &kv("0"), false)),
            }
        }
        let [node, other] = &mut nodes;
        node.take_in(other);

        let partition = keys[0].partition();
        let base = since.clone().unwrap_or_default();
        let state = node.state.partition(partition);
        let base = base.vector(partition);
        let selection = &ranges.into();
        let log = SelectedLog { rows: &node.rows, partition, state, base, selection, skips_hidden: false };
        let first_writes = |after| {
            let mut writes = log.scan_log(after, usize::MAX).expect("a readable log").writes;
            let mut seen = BTreeSet::new();
            writes.retain(|(_, id)| seen.insert(id.clone()));
            writes
        };
        let cursors = log.scan_log(None, usize::MAX)?.writes.into_iter().map(|(dot, _)| Some(dot));
        for after in cursors.chain([None]) {
            let batch = log.scan_keys(after, usize::MAX)?.expect("no cost is too high");
            prop_assert_eq!(batch.writes, first_writes(after));
        }

        let mut expected = Vec::new();
        for (_, id) in first_writes(None) {
            if since.is_some() || visible(read_entity(&node.rows, &id)?.as_ref()).is_some() {
                expected.push(id);
            }
        }
        prop_assert_eq!(read_all(node, since.as_ref(), ranges, page_size).0, expected);
    }
}
