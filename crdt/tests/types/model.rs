//! After each step of a random history, each copy shows what a list of its changes says.
//!
//! The model has no dots, tombstones or slots. A change counts unless a later change, which had
//! seen it, cancels it.

use std::collections::BTreeSet;

use grapevine_crdt::{Document, Replica};
use proptest::{prelude::*, sample::Index};

use crate::sample::{Action, Change, Folder, changes};

#[derive(Clone, Debug)]
enum Step {
    Edit(Change),
    /// Asks another copy for a delta, and merges it.
    Pull(usize),
    /// Asks another copy for a delta, which stays in the network.
    Request(usize),
    /// Merges any earlier delta for this copy, perhaps again.
    Receive(Index),
    Restart,
    Compact,
}

struct Event {
    change: Change,
    /// The indexes of the events that the copy had.
    seen: BTreeSet<usize>,
}

/// A copy or a delta, with the indexes of its events.
#[derive(Clone, Default)]
struct State {
    document: Document<Folder>,
    events: BTreeSet<usize>,
}

impl State {
    fn merge(&mut self, other: &Self) {
        self.document.merge(&other.document);
        self.events.extend(&other.events);
    }

    /// Returns the changes that no later one cancels.
    fn survivors<'a>(
        &self,
        log: &'a [Event],
        cancels: impl Fn(&Change, &Change) -> bool,
    ) -> Vec<&'a Change> {
        let events = || self.events.iter().map(|index| (index, &log[*index]));
        let survivors = events().filter(|(index, event)| {
            !events().any(|(_, later)| {
                later.seen.contains(index) && cancels(&later.change, &event.change)
            })
        });
        survivors.map(|(_, event)| &event.change).collect()
    }
}

/// Returns true if the change removes the folder at `path`.
fn removes(change: &Change, path: &[bool]) -> bool {
    match path.strip_prefix(change.path.as_slice()) {
        Some([key, ..]) => [Action::Clear, Action::RemoveChild(*key)].contains(&change.action),
        _ => false,
    }
}

fn cancels(later: &Change, earlier: &Change) -> bool {
    let replaces = match (earlier.action, later.action) {
        (_, Action::Clear)
        | (Action::Add(_), Action::Reset)
        | (Action::SetName(_), Action::SetName(_) | Action::TakeName) => true,
        (Action::Insert(key, _), Action::Insert(other, _) | Action::Remove(other))
        | (Action::Tag(key), Action::Untag(other)) => key == other,
        _ => false,
    };
    removes(later, &earlier.path) || (later.path == earlier.path && replaces)
}

fn assert_folder(folder: &Folder, path: &[bool], state: &State, log: &[Event]) {
    let mut visits = 0;
    let mut balance = 0;
    let mut names = BTreeSet::new();
    let mut settings = BTreeSet::new();
    let mut tags = BTreeSet::new();
    for change in state.survivors(log, cancels) {
        match change.action {
            _ if change.path != path => {}
            Action::Visit(by) => visits += u128::from(by),
            Action::Add(by) => balance += i128::from(by),
            Action::SetName(name) => _ = names.insert(name),
            Action::Insert(key, value) => _ = settings.insert((key, value)),
            Action::Tag(tag) => _ = tags.insert(tag),
            _ => {}
        }
    }
    assert_eq!(folder.visits.value(), visits);
    assert_eq!(folder.balance.value(), balance);
    assert_eq!(
        names,
        folder
            .name
            .conflicts()
            .chain(folder.name.get())
            .copied()
            .collect()
    );
    let stored_settings = folder.settings.iter().flat_map(|(key, winner)| {
        folder
            .settings
            .conflicts(key)
            .chain([winner])
            .map(|value| (*key, *value))
    });
    assert_eq!(settings, stored_settings.collect());
    assert!(folder.tags.iter().eq(&tags));
    assert_eq!(folder.tags.len(), tags.len());
    assert_eq!(folder.children.len(), folder.children.iter().count());

    for key in [false, true] {
        let path = [path, &[key]].concat();
        let updates = state.survivors(log, |later, _| removes(later, &path));
        let exists = updates.iter().any(|change| change.path.starts_with(&path));
        assert_eq!(folder.children.contains_key(&key), exists, "{path:?}");
        if exists {
            assert_folder(&folder.children[&key], &path, state, log);
        }
    }
}

fn run(history: Vec<(usize, Step)>) {
    let mut new_replicas =
        (0..).map(|seed: u64| Replica::with_seed(seed.into(), move || seed % 3 * 9_000));
    let mut replicas: Vec<_> = new_replicas.by_ref().take(3).collect();
    let mut copies: [State; 3] = Default::default();
    let mut inboxes = vec![vec![State::default()]; 3];
    let mut log = Vec::new();
    for (own, step) in history {
        match step {
            Step::Edit(change) => {
                let State { document, events } = &mut copies[own];
                document.edit(&mut replicas[own], |root, writer| {
                    change.apply(root, writer);
                });
                let seen = events.clone();
                events.insert(log.len());
                log.push(Event { change, seen });
            }
            Step::Pull(other) | Step::Request(other) => {
                let delta = State {
                    document: copies[other].document.delta(copies[own].document.version()),
                    events: copies[other].events.clone(),
                };
                if matches!(step, Step::Pull(_)) {
                    copies[own].merge(&delta);
                }
                inboxes[own].push(delta);
            }
            Step::Receive(index) => copies[own].merge(index.get(&inboxes[own])),
            Step::Restart => {
                let saved = serde_json::to_string(&copies[own].document).expect("JSON");
                copies[own].document = serde_json::from_str(&saved).expect("it was just saved");
                replicas[own] = new_replicas.next().expect("the seeds do not end");
            }
            Step::Compact => {
                let versions = copies
                    .each_ref()
                    .map(|copy| copy.document.version().clone());
                let has_all = versions
                    .iter()
                    .all(|version| versions[own].includes(version));
                assert_eq!(copies[own].document.compact(&versions).is_ok(), has_all);
            }
        }
        assert_folder(&copies[own].document, &[], &copies[own], &log);
    }
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => changes().prop_map(Step::Edit),
        12 => (0..3_usize).prop_map(Step::Pull),
        2 => (0..3_usize).prop_map(Step::Request),
        3 => any::<Index>().prop_map(Step::Receive),
        1 => Just(Step::Restart),
        4 => Just(Step::Compact),
    ]
}

proptest! {
    #[test]
    fn each_copy_agrees_with_the_model(
        history in prop::collection::vec((0..3_usize, steps()), 0..120),
    ) {
        run(history);
    }
}

#[test]
fn a_reset_is_not_compacted_while_a_concurrent_count_is_on_its_way() {
    let edit = |action| {
        Step::Edit(Change {
            path: Vec::new(),
            action,
        })
    };
    run(vec![
        (0, edit(Action::Add(10))),
        (1, Step::Pull(0)),
        (1, edit(Action::Reset)),
        (0, edit(Action::Add(5))),
        (0, Step::Pull(1)),
        (2, Step::Pull(1)),
        (1, Step::Compact),
        (1, Step::Pull(0)),
        (1, Step::Compact),
    ]);
}
