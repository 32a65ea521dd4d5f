//! Bundles: a node's export is carried to other nodes, late, twice, and in any order.

use std::sync::Arc;

use grapevine_model::{Claim, Cut, EntityCells, Op, PartitionId};
use grapevine_store::{bundle::PartitionHead, read_delta};
use rand::RngExt;

use crate::{
    fault::Fault,
    node::Job,
    world::{SimEvent, World},
};

/// The longest time that a bundle takes.
const MAX_CARRIED_MS: u64 = 4_000;
/// How often a bundle is imported at most.
const MAX_IMPORTS: u32 = 3;

/// An export of a node.
#[derive(Clone, Debug)]
pub(crate) struct Bundle {
    /// The store that wrote it.
    store: u32,
    partitions: Vec<(PartitionHead, Vec<EntityCells>)>,
}

impl World {
    /// A random node exports what another lacks, or everything, and the bundle is carried to random
    /// nodes.
    pub(crate) fn send_bundle(&mut self) {
        let from = self.rng.random_range(0..self.nodes.len());
        let to = self.rng.random_range(0..self.nodes.len());
        if !self.nodes[from].up {
            return;
        }
        let since = if self.rng.random_bool(0.5) {
            self.current_token(to)
        } else {
            Cut::default()
        };
        let Some(bundle) = self.export(from, &since) else {
            return;
        };
        let bundle = Arc::new(bundle);
        for import in 0..self.rng.random_range(1..=MAX_IMPORTS) {
            let other = self.rng.random_range(0..self.nodes.len());
            let carried_to = if import == 0 { to } else { other };
            let carried_ms = self.rng.random_range(1..=MAX_CARRIED_MS);
            self.after(
                carried_ms,
                SimEvent::Imports(carried_to, Arc::clone(&bundle)),
            );
        }
    }

    /// Returns a token for what a node holds.
    pub(crate) fn current_token(&self, number: usize) -> Cut {
        self.nodes[number].state.cut()
    }

    /// Exports what a node holds beyond the token. Returns `None` if the token is too old.
    pub(crate) fn export(&self, number: usize, since: &Cut) -> Option<Bundle> {
        let node = &self.nodes[number];
        let mut partitions = Vec::new();
        for id in PartitionId::all() {
            let Some(head) = PartitionHead::new(&node.state, id, since.vector(id)).ok()? else {
                continue;
            };
            let (mut entities, mut cursor) = (Vec::new(), None);
            loop {
                let state = node.state.partition(id);
                let budget = self.settings.budget;
                let page = read_delta(&node.rows, id, state, &head.base, cursor, budget);
                let page = page.expect("rows in memory can be read");
                entities.extend(page.entities);
                cursor = page.next;
                if cursor.is_none() {
                    break;
                }
            }
            partitions.push((head, entities));
        }
        Some(Bundle {
            store: node.store,
            partitions,
        })
    }

    /// Imports a bundle into a node, or refuses it as a whole. Returns true if the bundle is
    /// accepted; its data then waits for the writer.
    pub(crate) fn import(&mut self, number: usize, bundle: &Bundle) -> bool {
        let node = &self.nodes[number];
        if !node.up {
            return false;
        }
        let is_evicted = |store| {
            let mut evictions = self.evictions(number).into_iter();
            evictions.any(|(_, who, _)| who == store)
        };
        if self.fault != Some(Fault::ImportsFromTheEvicted)
            && (is_evicted(node.store) || is_evicted(bundle.store))
        {
            return false;
        }
        let misses = |(head, _): &(PartitionHead, _)| {
            let missing = head.missing(node.state.partition(head.partition));
            missing.map_or(true, |missing| {
                missing > 0 && self.fault != Some(Fault::ImportsWithoutTheBase)
            })
        };
        if bundle.partitions.iter().any(misses) {
            return false;
        }
        let node = &mut self.nodes[number];
        for (head, entities) in &bundle.partitions {
            let step = |entities, claim| Op {
                partition: head.partition,
                entities,
                claim,
            };
            for entity in entities {
                let op = step(vec![entity.clone()], Claim::Nothing);
                node.jobs.push_back(Job::Import(op, head.clock));
            }
            let claim = Claim::Absorb {
                vector: head.vector.clone(),
                frontier: head.frontier.clone(),
            };
            let op = step(Vec::new(), claim);
            node.jobs.push_back(Job::Import(op, head.clock));
        }
        self.imports += 1;
        self.kick(number);
        true
    }
}
