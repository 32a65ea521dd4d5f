//! Prints the history of one entity: `SEED=… WATCH=contacts/key-1 cargo test --test sim random`.

use std::fmt::Write as _;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, ReplicaId, Value, VersionVector,
};
use grapevine_model::{Claim, EntityCells, Frontier};
use grapevine_store::{WalEntry, read_entity};

use crate::world::World;

impl World {
    /// Returns what a node holds of the watched entity.
    pub(crate) fn watched_at(&self, number: usize) -> Entity {
        let rows = &self.nodes[number].rows;
        let stored = self.watched.as_ref().and_then(|id| {
            let stored = read_entity(rows, id);
            stored.expect("rows in memory can be read")
        });
        stored.unwrap_or_default()
    }

    /// Prints how a commit changed the watched entity on a node.
    pub(crate) fn print_watched(&self, number: usize, stored: &Entity, commit: &WalEntry) {
        let Some(id) = &self.watched else {
            return;
        };
        let ops = commit
            .ops
            .iter()
            .filter(|op| op.partition == id.partition());
        let mut story = String::new();
        for op in ops {
            let of: Vec<&EntityCells> = op
                .entities
                .iter()
                .filter(|entity| entity.id == *id)
                .collect();
            let cells = of.iter().flat_map(|entity| &entity.cells);
            let cells: Vec<String> = cells.map(field_cell).collect();
            let claim = match &op.claim {
                Claim::Nothing => "nothing".to_owned(),
                Claim::Advance {
                    replica,
                    after,
                    upto,
                    needs,
                } => {
                    let needs: Vec<String> = needs.iter().map(dot).collect();
                    let replica = short(*replica);
                    let after = after.get();
                    let upto = upto.get();
                    format!("advance {replica} {after}..{upto} beside {needs:?}")
                }
                Claim::Absorb { vector, frontier } => {
                    format!("absorb {} {}", vector_text(vector), frontier_text(frontier))
                }
                Claim::Repair => "repair".to_owned(),
                Claim::Transition(transition) => format!("{transition:?}"),
                Claim::Index(step) => format!("{step:?}"),
                Claim::Restore => "restore".to_owned(),
                Claim::Collect { stable, ids } => {
                    format!("collect {} {}", vector_text(stable), ids.contains(id))
                }
                Claim::Rejoin(rejoin) => {
                    let names = rejoin.stored.iter().find(|(stored, _)| stored == id);
                    let names = names.map(|(_, names)| {
                        names.iter().map(|name| dot(name.dot)).collect::<Vec<_>>()
                    });
                    format!(
                        "rejoin {} {} returning {} rewrites_others {} held {names:?}",
                        vector_text(&rejoin.vector),
                        frontier_text(&rejoin.frontier),
                        rejoin.returning,
                        rejoin.rewrites_others,
                    )
                }
            };
            if !cells.is_empty() || !matches!(op.claim, Claim::Nothing) {
                let _ = write!(story, "\n        {claim} {cells:?}");
            }
        }
        if story.is_empty() {
            return;
        }
        let node = &self.nodes[number];
        let now = read_entity(&node.rows, id)
            .expect("rows in memory can be read")
            .unwrap_or_default();
        let after = node.state.partition(id.partition());
        eprintln!(
            "{:>6} node {number} ({}){story}\n        vector {} GC frontier {}",
            self.now_ms,
            short(node.incarnation),
            vector_text(&after.vector),
            frontier_text(&after.frontier),
        );
        if now != *stored {
            eprintln!(
                "        was {}\n        is  {}",
                entity(stored),
                entity(&now)
            );
        }
    }
}

impl World {
    /// Prints the member list that a node reads, if it has changed.
    pub(crate) fn print_member_list(&mut self, number: usize) {
        if self.watched.is_none() {
            return;
        }
        let mut story = String::new();
        for (member, of) in self.members(number) {
            let _ = write!(story, " {of}:{}", short(member));
        }
        story.push_str(" evicted");
        for (_, who, by) in self.evictions(number) {
            let _ = write!(story, " {who}/{}:{}", by.by.as_u128(), by.mark);
        }
        let last = self.printed_member_lists.entry(number).or_default();
        if *last != story {
            let node = &self.nodes[number];
            eprintln!(
                "{:>6} node {number} ({}, store {}) member list{story}",
                self.now_ms,
                short(node.incarnation),
                node.store
            );
            *last = story;
        }
    }

    /// Prints a line of the trace.
    pub(crate) fn print_trace(&self, what: impl FnOnce() -> String) {
        if self.watched.is_some() {
            eprintln!("{:>6} {}", self.now_ms, what());
        }
    }
}

pub(crate) fn short(replica: ReplicaId) -> String {
    replica.to_string().chars().take(4).collect()
}

fn dot(dot: Dot) -> String {
    format!("{}.{}", short(dot.replica), dot.seq.get())
}

fn vector_text(vector: &VersionVector) -> String {
    let entries: Vec<String> = vector
        .iter()
        .map(|(replica, seq)| format!("{}.{}", short(replica), seq.get()))
        .collect();
    format!("<{}>", entries.join(" "))
}

fn frontier_text(frontier: &Frontier) -> String {
    vector_text(&frontier.vector)
}

fn context(dots: &CausalContext) -> String {
    let dots: Vec<String> = dots.iter().map(dot).collect();
    dots.join(" ")
}

fn key(field: &FieldKey) -> String {
    match field {
        FieldKey::Removal(replica) => format!("removal {}", short(*replica)),
        FieldKey::Clearing(replica) => format!("clearing {}", short(*replica)),
        FieldKey::Register(name) | FieldKey::Attribute(name) => name.to_string(),
    }
}

fn cell(cell: &Cell) -> String {
    let value = match &cell.value {
        Value::Dots(dots) => format!("of [{}]", context(dots)),
        Value::Tombstone => "gone".to_owned(),
        Value::Bytes(bytes) => format!("{bytes:?}"),
        Value::Part(part) => format!("{part:?}"),
    };
    let seen = context(&cell.seen);
    format!(
        "{} @{} {value} seen [{seen}]",
        dot(cell.dot),
        cell.rank.get() % 10_000_000_000
    )
}

fn field_cell(stored: &FieldCell) -> String {
    format!("{}: {}", key(&stored.field), cell(&stored.cell))
}

fn entity(entity: &Entity) -> String {
    let cells: Vec<String> = entity
        .cells()
        .map(|(field, stored)| format!("\n            {}: {}", key(field), cell(stored)))
        .collect();
    let visible = if entity.is_visible() {
        "shown"
    } else {
        "hidden"
    };
    format!("{visible} {}", cells.join(""))
}
