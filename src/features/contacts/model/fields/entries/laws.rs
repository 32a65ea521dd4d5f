//! Compares random edits of one address on three nodes with a model. The model knows only the
//! edits, and which others each had observed.

use std::collections::BTreeSet;

use grapevine_crdt::raw::Entity;
use proptest::{collection::vec, prelude::*};
use serde_json::{Value as Json, json};

use super::tests::{aged, at, base, card, offline, patch, read};
use crate::editing::conflicts::conflicts;

const PARTS: [&str; 4] = ["street", "postal_code", "locality", "country"];
const NODES: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Patch(usize, usize),
    /// The client of a node edits a part of its copy, and reads again. True for a card.
    Upload(usize, usize, bool),
    Merge(usize, usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        (0..NODES, 0..PARTS.len()).prop_map(|(node, part)| Step::Patch(node, part)),
        (0..NODES, 0..PARTS.len(), any::<bool>())
            .prop_map(|(node, part, is_card)| Step::Upload(node, part, is_card)),
        (0..NODES, 0..NODES).prop_map(|(from, to)| Step::Merge(from, to)),
    ];
    vec(step, 1..30)
}

#[derive(Clone)]
struct Replica {
    entity: Entity,
    /// Indexes of edits.
    observed: BTreeSet<usize>,
}

struct Edit {
    part: &'static str,
    text: Json,
    /// The edits whose values the writer has replaced, or has seen as conflicts.
    settled: BTreeSet<usize>,
}

/// Returns the merge of all nodes, and the edits. With `takes_turns`, a writer edits a part only
/// if it has observed all edits of that part.
fn run(start: Entity, steps: Vec<Step>, takes_turns: bool) -> (Entity, Vec<Edit>) {
    let mut nodes = vec![
        Replica {
            entity: start,
            observed: BTreeSet::new()
        };
        NODES
    ];
    let mut clients = nodes.clone();
    let mut edits: Vec<Edit> = Vec::new();
    for (time, step) in (2..).zip(steps) {
        let (node, part, writer) = match step {
            Step::Patch(node, part) => (node, PARTS[part], nodes[node].clone()),
            Step::Upload(node, part, _) => (node, PARTS[part], clients[node].clone()),
            Step::Merge(from, to) => {
                let from = nodes[from].clone();
                nodes[to].entity.merge(&from.entity);
                nodes[to].observed.extend(from.observed);
                continue;
            }
        };
        let last = edits.iter().rposition(|edit| edit.part == part);
        if takes_turns && last.is_some_and(|last| !writer.observed.contains(&last)) {
            continue;
        }
        let mut stamp = at(time);
        stamp.dot.replica = at([1, 2, 3][node]).dot.replica;
        let text = json!(format!("text {time}"));
        let change = json!({"addresses": {"a": {part: text}}});
        let before = read(&writer.entity)["addresses"][0].clone();
        let mut settled = writer.observed;
        settled.retain(|index| {
            let old = &edits[*index];
            old.part == part || before[old.part] != old.text
        });
        nodes[node].observed.insert(edits.len());
        edits.push(Edit {
            part,
            text,
            settled,
        });
        if let Step::Upload(_, _, is_card) = step {
            let upload = if is_card { card } else { offline };
            nodes[node].entity = upload(&writer.entity, &nodes[node].entity, &change, stamp);
            clients[node] = nodes[node].clone();
        } else {
            nodes[node].entity = patch(&writer.entity, &change, stamp);
        }
    }
    let mut all = Entity::default();
    for node in nodes {
        all.merge(&node.entity);
    }
    (all, edits)
}

fn check_unsettled_edits(steps: Vec<Step>) {
    let (all, edits) = run(base(), steps, false);
    let visible = read(&all)["addresses"].clone();
    let mut offered = visible.as_array().expect("a list").clone();
    offered.extend(
        conflicts(&all)
            .into_iter()
            .map(|conflict| conflict.lost.value),
    );
    for (index, edit) in edits.iter().enumerate() {
        let is_settled = edits.iter().any(|later| later.settled.contains(&index));
        let is_offered = offered.iter().any(|entry| entry[edit.part] == edit.text);
        assert!(
            is_settled || is_offered,
            "{} is not in {offered:?}",
            edit.text
        );
    }
    assert_eq!(&read(&aged(&all))["addresses"], &visible);
}

#[test]
fn uploads_of_an_old_copy_between_patches_lose_no_edit() {
    check_unsettled_edits(vec![
        Step::Patch(1, 2),
        Step::Upload(1, 1, false),
        Step::Patch(1, 1),
        Step::Patch(0, 2),
        Step::Merge(0, 1),
        Step::Upload(1, 0, false),
        Step::Patch(2, 3),
    ]);
}

proptest! {
    #[test]
    fn each_part_shows_its_last_edit(steps in steps()) {
        let start = base();
        let mut expected = read(&start)["addresses"].clone();
        let (all, edits) = run(start, steps, true);
        for edit in edits {
            expected[0][edit.part] = edit.text;
        }
        prop_assert_eq!(conflicts(&all), []);
        prop_assert_eq!(&read(&all)["addresses"], &expected);
        prop_assert_eq!(&read(&aged(&all))["addresses"], &expected);
    }

    #[test]
    fn an_edit_that_nobody_has_settled_is_shown_or_listed(steps in steps()) {
        check_unsettled_edits(steps);
    }
}
