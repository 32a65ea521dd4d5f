//! A few replicas of one partition that write and exchange data.
//!
//! Steps come in any order: writes, pushes of single commits, pulls of exact deltas, pulls of one
//! entity, and restarts. Beside the state under test, every replica keeps the explicit sets of dots
//! that it has received. `truth` computes from them what the replica must show.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, HybridClock, LwwMapView, PnCounterView,
    Rank, ReplicaId, Seq, Value, VersionVector,
};
use proptest::prelude::*;

pub(crate) const REPLICAS: usize = 4;
pub(crate) const CONTACTS: [usize; 2] = [0, 1];
pub(crate) const COUNTER: usize = 2;
pub(crate) const REGISTER: usize = 3;
pub(crate) const ENTITIES: usize = 4;
pub(crate) const WRITERS: [&str; 2] = ["kiosk", "phone"];
pub(crate) const NAMES: [&str; 3] = ["name", "note", "title"];

/// An operation by a user.
#[derive(Clone, Debug)]
pub(crate) enum UserAction {
    /// Sets or deletes fields of a contact, in one write.
    Edit(usize, BTreeMap<usize, Option<u8>>),
    /// Sets the first field of a contact and deletes its other fields.
    Replace(usize, u8),
    Remove(usize),
    Add(u64),
    Take(u64),
    /// Cleans up the counter.
    CleanUp,
    /// Reports the count of an external writer.
    Tell(usize, u64),
    Reset,
    /// Resets the counter and hides it.
    Discard,
    Put(Option<u8>),
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// A replica writes at its own wall clock, which may jump back.
    Write(usize, UserAction, u64),
    /// The second replica receives the next commit of the first's current incarnation, with the
    /// cells as written.
    Push(usize, usize),
    /// The second replica receives the exact delta of the whole partition from the first, and its
    /// vector.
    Pull(usize, usize),
    /// The second replica receives the exact delta of one entity from the first, but no vector.
    Peek(usize, usize, usize),
    /// The replica starts a new incarnation.
    Restart(usize),
    /// Every replica pulls from every other.
    Gather,
    /// A replica that has everything collects the garbage of one entity.
    Collect(usize, usize),
}

/// One write, with what its writer really knew.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) dot: Dot,
    pub(crate) entity: usize,
    pub(crate) deed: UserAction,
    pub(crate) cells: Vec<FieldCell>,
    /// The writes to the entity that the writer had received, as cells or as what replaced them.
    pub(crate) had: BTreeSet<Dot>,
    /// For each attribute in the write, the writes to it that the writer had seen.
    pub(crate) saw: BTreeMap<FieldKey, BTreeSet<Dot>>,
    /// The writes that the writer had collected, or knew to be collected. Every replica had
    /// received them before.
    pub(crate) collected: VersionVector,
}

#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub(crate) id: ReplicaId,
    pub(crate) vector: VersionVector,
    pub(crate) entities: [Entity; ENTITIES],
    pub(crate) had: [BTreeSet<Dot>; ENTITIES],
    pub(crate) seen: BTreeMap<(usize, FieldKey), BTreeSet<Dot>>,
    clock: HybridClock,
    /// The writes collected here, and those collected by replicas whose vector was received.
    pub(crate) frontier: VersionVector,
}

#[derive(Clone, Debug)]
pub(crate) struct World {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) writes: BTreeMap<Dot, Write>,
    incarnations: u8,
    /// True if the history has garbage collection. Then, as in the node, a hidden entity is not
    /// removed, and a write to it replaces all fields.
    collects: bool,
}

impl World {
    /// Runs `steps` and calls `check` with each replica right after it changed.
    pub(crate) fn run(steps: &[Step], mut check: impl FnMut(&Self, &Replica)) -> Self {
        let mut world = Self::new();
        world.collects = steps.iter().any(|step| matches!(step, Step::Collect(..)));
        for step in steps {
            let changed = world.step(step);
            check(&world, &world.replicas[changed]);
        }
        world
    }

    fn new() -> Self {
        let mut world = Self {
            replicas: Vec::new(),
            writes: BTreeMap::new(),
            incarnations: 0,
            collects: false,
        };
        for _ in 0..REPLICAS {
            let replica = Replica {
                id: world.mint(),
                vector: VersionVector::default(),
                entities: Default::default(),
                had: Default::default(),
                seen: BTreeMap::new(),
                clock: HybridClock::default(),
                frontier: VersionVector::default(),
            };
            world.replicas.push(replica);
        }
        world
    }

    /// Lets all replicas pull from each other until every one has everything.
    pub(crate) fn settle(&mut self) {
        for _ in 0..2 {
            for from in 0..REPLICAS {
                for to in 0..REPLICAS {
                    self.pull(from, to);
                }
            }
        }
    }

    fn mint(&mut self) -> ReplicaId {
        self.incarnations += 1;
        // The ids do not rise, so that later incarnations do not win every tie.
        ReplicaId::from_bytes([self.incarnations.wrapping_mul(37); 16])
    }

    fn step(&mut self, step: &Step) -> usize {
        match step {
            Step::Write(index, deed, now_ms) => {
                self.write(*index, deed, *now_ms);
                *index
            }
            Step::Push(from, to) => {
                self.push(*from, *to);
                *to
            }
            Step::Pull(from, to) => {
                self.pull(*from, *to);
                *to
            }
            Step::Peek(from, to, entity) => {
                self.peek(*from, *to, *entity);
                *to
            }
            Step::Gather => {
                self.settle();
                0
            }
            Step::Collect(index, entity) => {
                self.collect(*index, *entity);
                *index
            }
            Step::Restart(index) => {
                self.replicas[*index].id = self.mint();
                *index
            }
        }
    }

    fn write(&mut self, index: usize, deed: &UserAction, now_ms: u64) {
        let stable = self.stable(index).unwrap_or_default();
        let replica = &mut self.replicas[index];
        let entity = deed.entity();
        let seq = replica.vector.get(replica.id).next().expect("few writes");
        let dot = Dot::new(replica.id, seq);
        let stored = &replica.entities[entity];
        let unseen = self.collects && !stored.is_visible();
        if unseen && matches!(deed, UserAction::Remove(_)) {
            return;
        }
        let deed = &match deed {
            UserAction::Edit(..) if unseen => UserAction::Replace(entity, 0),
            _ => deed.clone(),
        };
        let cells = replica.cells(deed, &stable, dot, now_ms);
        if cells.is_empty() {
            return;
        }
        let saw = cells
            .iter()
            .map(|cell| (cell.field.clone(), replica.seen(entity, &cell.field)))
            .collect();
        let had = replica.had[entity].clone();
        let write = Write {
            dot,
            entity,
            deed: deed.clone(),
            cells,
            had,
            saw,
            collected: replica.frontier.clone(),
        };
        replica.take(&write);
        self.writes.insert(dot, write);
    }

    fn push(&mut self, from: usize, to: usize) {
        let id = self.replicas[from].id;
        let next = self.replicas[to].vector.get(id).next().expect("few writes");
        if let Some(write) = self.writes.get(&Dot::new(id, next)) {
            self.replicas[to].take(write);
        }
    }

    fn pull(&mut self, from: usize, to: usize) {
        for entity in 0..ENTITIES {
            self.peek(from, to, entity);
        }
        let vector = self.replicas[from].vector.clone();
        self.replicas[to].vector.join(&vector);
        let frontier = self.replicas[from].frontier.clone();
        self.replicas[to].frontier.join(&frontier);
    }

    /// Collects garbage if replica `index` has received everything that any replica has. The
    /// vectors of all replicas are the reports. Returns the collected cells.
    pub(crate) fn collect(&mut self, index: usize, entity: usize) -> Vec<FieldCell> {
        let stable = self.stable(index);
        let replica = &mut self.replicas[index];
        let stored = &mut replica.entities[entity];
        let all_covered = stored.dots().iter().all(|dot| replica.vector.covers(*dot));
        let Some(stable) = stable.filter(|_| all_covered) else {
            return Vec::new();
        };
        let gone = stored.collect(&stable);
        for cell in &gone {
            let named = match &cell.cell.value {
                Value::Dots(dots) => dots.clone(),
                Value::Bytes(_) | Value::Tombstone | Value::Part(_) => CausalContext::default(),
            };
            let dots = cell.cell.seen.iter().chain(named.iter());
            for dot in dots.chain([cell.cell.dot]) {
                replica.frontier.advance(dot.replica, dot.seq);
            }
        }
        gone
    }

    /// Returns what all replicas have, if replica `index` has everything that any replica has.
    fn stable(&self, index: usize) -> Option<VersionVector> {
        let ours = &self.replicas[index].vector;
        let mut reports = self.replicas.iter().map(|replica| &replica.vector);
        reports.try_fold(ours.clone(), |stable, report| {
            ours.includes(report).then(|| stable.meet(report))
        })
    }

    fn peek(&mut self, from: usize, to: usize, entity: usize) {
        let from = self.replicas[from].clone();
        let to = &mut self.replicas[to];
        to.clock.observe(from.clock.high_water());
        for cell in from.entities[entity].delta(&to.vector) {
            to.entities[entity].merge_cell(cell);
        }
        to.had[entity].extend(&from.had[entity]);
        for ((of, key), dots) in from.seen {
            if of == entity {
                to.seen.entry((of, key)).or_default().extend(dots);
            }
        }
    }
}

impl Replica {
    fn seen(&self, entity: usize, key: &FieldKey) -> BTreeSet<Dot> {
        self.seen
            .get(&(entity, key.clone()))
            .cloned()
            .unwrap_or_default()
    }

    /// Merges one write as it was written.
    fn take(&mut self, write: &Write) {
        self.vector.advance(write.dot.replica, write.dot.seq);
        self.had[write.entity].insert(write.dot);
        for cell in &write.cells {
            if cell.field.is_timed() {
                self.clock.observe(cell.cell.rank.time());
            }
            let seen = self.seen.entry((write.entity, cell.field.clone()));
            let seen = seen.or_default();
            seen.insert(write.dot);
            seen.extend(&write.saw[&cell.field]);
            self.entities[write.entity].merge_cell(cell.clone());
        }
    }

    fn cells(
        &mut self,
        deed: &UserAction,
        stable: &VersionVector,
        dot: Dot,
        now_ms: u64,
    ) -> Vec<FieldCell> {
        let time = self.clock.tick(now_ms).expect("far from the end of time");
        let entity = &self.entities[deed.entity()];
        let map = LwwMapView::new(entity);
        let counter = PnCounterView::new(entity, 0);
        let add = |by| counter.add(by, None, dot, time).expect("small counts");
        match deed {
            UserAction::Edit(_, values) => {
                let edit = |(name, value): (&usize, &Option<u8>)| match value {
                    Some(value) => map.set(NAMES[*name], &[*value], dot, time),
                    None => map.unset(NAMES[*name], dot, time),
                };
                let edited = values.iter().flat_map(edit);
                edited.chain(map.clear(&self.frontier, dot)).collect()
            }
            UserAction::Replace(_, value) => {
                let set = map.set(NAMES[0], &[*value], dot, time);
                let others = NAMES[1..].iter().flat_map(|name| {
                    let key = FieldKey::Attribute((*name).into());
                    let stored = entity.field(&key).is_some();
                    if stored {
                        map.unset(name, dot, time)
                    } else {
                        Vec::new()
                    }
                });
                let clearing = map.clear(&self.frontier, dot);
                set.into_iter().chain(others).chain(clearing).collect()
            }
            UserAction::Remove(_) => map.remove(dot),
            UserAction::Add(by) => add(i128::from(*by)),
            UserAction::Take(by) => add(-i128::from(*by)),
            UserAction::CleanUp => counter.clean_up(stable, &[].into(), 0, dot, time),
            UserAction::Tell(writer, count) => counter
                .raise_tally(WRITERS[*writer], *count, dot, time)
                .expect("few writers"),
            UserAction::Reset => counter.reset(dot, time),
            UserAction::Discard => counter.delete(dot, time),
            UserAction::Put(value) => vec![FieldCell {
                field: FieldKey::Register("".into()),
                cell: Cell {
                    rank: Rank::at(time),
                    dot,
                    seen: CausalContext::default(),
                    value: value.map_or(Value::Tombstone, |value| Value::Bytes(vec![value])),
                },
            }],
        }
    }
}

impl UserAction {
    fn entity(&self) -> usize {
        match self {
            Self::Edit(entity, _) | Self::Replace(entity, _) | Self::Remove(entity) => *entity,
            Self::Add(_)
            | Self::Take(_)
            | Self::CleanUp
            | Self::Tell(..)
            | Self::Reset
            | Self::Discard => COUNTER,
            Self::Put(_) => REGISTER,
        }
    }
}

fn contact_deed() -> impl Strategy<Value = UserAction> {
    let contact = 0..CONTACTS.len();
    let values = prop::collection::btree_map(0..NAMES.len(), any::<Option<u8>>(), 1..=NAMES.len());
    prop_oneof![
        5 => (contact.clone(), values).prop_map(|(entity, values)| UserAction::Edit(entity, values)),
        2 => contact.prop_map(UserAction::Remove),
    ]
}

fn counter_deed() -> impl Strategy<Value = UserAction> {
    prop_oneof![
        2 => (0..5_u64).prop_map(UserAction::Add),
        2 => (0..5_u64).prop_map(UserAction::Take),
        1 => Just(UserAction::CleanUp),
        2 => (0..WRITERS.len(), 0..9_u64).prop_map(|(writer, count)| UserAction::Tell(writer, count)),
        1 => Just(UserAction::Reset),
        1 => Just(UserAction::Discard),
    ]
}

fn any_deed() -> impl Strategy<Value = UserAction> {
    prop_oneof![
        4 => contact_deed(),
        3 => counter_deed(),
        1 => any::<Option<u8>>().prop_map(UserAction::Put),
    ]
}

/// Generates histories of up to 60 steps over all kinds of entities.
pub(crate) fn steps() -> impl Strategy<Value = Vec<Step>> {
    steps_of(any_deed())
}

/// Generates histories of up to 60 steps over contacts.
pub(crate) fn contact_steps() -> impl Strategy<Value = Vec<Step>> {
    steps_of(contact_deed())
}

/// Generates histories of up to 60 steps over contacts and a register, with garbage collection.
pub(crate) fn collecting_steps() -> impl Strategy<Value = Vec<Step>> {
    let contact = 0..CONTACTS.len();
    let deed = prop_oneof![
        4 => contact_deed(),
        3 => (contact, any::<u8>()).prop_map(|(entity, value)| UserAction::Replace(entity, value)),
        1 => any::<Option<u8>>().prop_map(UserAction::Put),
    ];
    let collect =
        (0..REPLICAS, 0..ENTITIES).prop_map(|(index, entity)| Step::Collect(index, entity));
    let step = prop_oneof![3 => step_of(deed), 1 => collect, 2 => Just(Step::Gather)];
    prop::collection::vec(step, 1..60)
}

/// Generates histories of up to 60 steps over a counter.
pub(crate) fn counter_steps() -> impl Strategy<Value = Vec<Step>> {
    let collect = (0..REPLICAS).prop_map(|index| Step::Collect(index, COUNTER));
    let step = prop_oneof![6 => step_of(counter_deed()), 1 => collect, 1 => Just(Step::Gather)];
    prop::collection::vec(step, 1..60)
}

fn steps_of(deed: impl Strategy<Value = UserAction>) -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step_of(deed), 1..60)
}

fn step_of(deed: impl Strategy<Value = UserAction>) -> impl Strategy<Value = Step> {
    let index = 0..REPLICAS;
    let pair = (index.clone(), index.clone());
    prop_oneof![
        6 => (index.clone(), deed, 0..20_u64).prop_map(|(index, deed, now)| Step::Write(index, deed, now)),
        3 => pair.clone().prop_map(|(from, to)| Step::Push(from, to)),
        2 => pair.clone().prop_map(|(from, to)| Step::Pull(from, to)),
        1 => (pair, 0..ENTITIES).prop_map(|((from, to), entity)| Step::Peek(from, to, entity)),
        1 => index.prop_map(Step::Restart),
    ]
}

/// Generates three states of one entity that replicas had at some moments of a history.
pub(crate) fn three_states() -> impl Strategy<Value = [Entity; 3]> {
    (steps(), 0..ENTITIES, any::<[prop::sample::Index; 3]>()).prop_map(|(steps, entity, picks)| {
        let mut states = vec![Entity::default()];
        World::run(&steps, |_, replica| {
            states.push(replica.entities[entity].clone());
        });
        picks.map(|pick| pick.get(&states).clone())
    })
}

/// Returns the dot of the `seq`-th write of the replica whose bytes are all `id`.
pub(crate) fn dot(id: u8, seq: u64) -> Dot {
    Dot::new(ReplicaId::from_bytes([id; 16]), Seq::new(seq))
}
