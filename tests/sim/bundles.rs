//! Bundles: a node's export is carried to other nodes, late, twice, and in any order.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{FieldCell, FieldKey, Value};
use grapevine_model::{Claim, Cut, EntityCells, PartitionId};
use grapevine_store::{
    bundle::{Admission, PartitionHead, PartitionImport},
    read_delta, read_entity,
};
use grapevine_sync::engine::{
    BundleDigests, BundleMembership, BundleRelation, Event, EvictionId, KnownEvictions,
};
use rand::RngExt;

use crate::{
    clients::client::Change,
    reference::history::was_removed,
    world::{
        SimEvent, World,
        fault::Fault,
        member_list::{entry_id, store_id},
        node::{Job, NodeView},
    },
};

/// The longest time that a bundle takes.
const MAX_FALLBACK_MS: u64 = 4_000;
/// How often a bundle is imported at most.
const MAX_IMPORTS: u32 = 3;

/// An export of a node.
#[derive(Clone, Debug)]
pub(crate) struct Bundle {
    /// The store that wrote it.
    store: u32,
    partitions: Vec<(PartitionHead, Vec<EntityCells>)>,
    is_full: bool,
    membership: BundleMembership,
}

/// The step that follows when all operations of an import are durable.
#[derive(Clone, Debug)]
pub(crate) struct ImportEnd {
    membership: BundleMembership,
    /// The evictions after which the node has rejoined.
    returned: BTreeSet<EvictionId>,
    admission: Admission,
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
        let bundle = Arc::new(self.export(from, &since));
        for import in 0..self.rng.random_range(1..=MAX_IMPORTS) {
            let other = self.rng.random_range(0..self.nodes.len());
            let carried_to = if import == 0 { to } else { other };
            let carried_ms = self.rng.random_range(1..=MAX_FALLBACK_MS);
            self.after(
                carried_ms,
                SimEvent::Imports(carried_to, Arc::clone(&bundle)),
            );
        }
    }

    /// Returns a token for what a node holds.
    pub(crate) fn current_token(&self, number: usize) -> Cut {
        let node = &self.nodes[number];
        node.bundle_repairs.base(node.state.cut())
    }

    fn known_evictions(&self, number: usize) -> KnownEvictions {
        let node = &self.nodes[number];
        let records = self.evictions(number).into_iter().map(|(id, store, by)| {
            let entity = read_entity(&node.rows, &id).expect("rows in memory can be read");
            let entity = entity.expect("the eviction was listed");
            let field = entity.field(&FieldKey::Register("value".into()));
            (
                (store_id(store), by),
                field.expect("it has a value").winner().dot,
            )
        });
        KnownEvictions {
            records: records.collect(),
            vector: node
                .state
                .partition(PartitionId::member_list())
                .vector
                .clone(),
        }
    }

    /// Exports what a node holds beyond the token.
    pub(crate) fn export(&mut self, number: usize, since: &Cut) -> Bundle {
        let now = self.now(number);
        let evictions = self.known_evictions(number);
        let node = &mut self.nodes[number];
        let view = NodeView(
            &node.state,
            node.incarnation,
            node.is_importing(),
            node.has_space,
        );
        let membership = BundleMembership {
            reports: node.engine.export_reports(now, &view),
            cut: node.state.cut(),
            evictions,
            digests: BundleDigests::new(&view),
        };
        let since = &node.bundle_repairs.base(since.clone());
        let mut partitions = Vec::new();
        for id in PartitionId::all() {
            let Some(head) = PartitionHead::new(&node.state, id, since.vector(id)) else {
                continue;
            };
            let mut entities = Vec::new();
            let mut cursor = None;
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
        Bundle {
            store: node.store,
            partitions,
            is_full: *since == Cut::default(),
            membership,
        }
    }

    /// Imports a bundle into a node, or refuses it as a whole. Returns true if the bundle is
    /// accepted; its data then waits for the writer.
    pub(crate) fn import(&mut self, number: usize, bundle: &Bundle) -> bool {
        let Some(jobs) = self.import_jobs(number, bundle) else {
            return false;
        };
        if matches!(jobs.last(), Some(Job::ImportEnds(end)) if !end.returned.is_empty()) {
            self.record_unsent_garbage(number, bundle);
        }
        let is_repair = |job: &Job| {
            matches!(job, Job::Import(op, _)
                if op.claim == Claim::Repair && !op.entities.is_empty())
        };
        if !self.disturbed && jobs.iter().any(is_repair) {
            self.errors
                .push(format!("node {number} and a bundle diverged"));
        }
        self.nodes[number].jobs.extend(jobs);
        self.imports += 1;
        self.kick(number);
        true
    }

    /// Records the deletions that a node has collected, and that the writer of `bundle` never had.
    fn record_unsent_garbage(&mut self, number: usize, bundle: &Bundle) {
        let node = &self.nodes[number];
        for (partition, writes) in &mut self.history.partitions {
            let collected = &node.state.partition(*partition).frontier.vector;
            let theirs = bundle.membership.cut.vector(*partition);
            for (id, written) in &writes.entities {
                let entity = read_entity(&node.rows, id).expect("rows in memory can be read");
                let entity = entity.unwrap_or_default();
                let is_unsent = |FieldCell { field, cell }: &&FieldCell| {
                    let is_removed_value = cell.bytes().is_some() && was_removed(written, cell.dot);
                    collected.covers(cell.dot)
                        && !theirs.covers(cell.dot)
                        && (cell.value == Value::Tombstone || is_removed_value)
                        && !entity.cells().any(|stored| stored == (field, cell))
                };
                let unsent = written.values().flatten().filter(is_unsent);
                writes.unsent_garbage.extend(unsent.cloned());
            }
        }
    }

    fn import_jobs(&self, number: usize, bundle: &Bundle) -> Option<Vec<Job>> {
        let node = Some(&self.nodes[number]).filter(|node| node.up && !node.is_importing())?;
        let ours = self.known_evictions(number);
        let theirs = &bundle.membership.evictions;
        let (admission, returned) =
            match ours.relation(store_id(node.store), theirs, store_id(bundle.store)) {
                _ if self.fault == Some(Fault::ImportsFromTheEvicted) => {
                    (Admission::Merge, BTreeSet::new())
                }
                BundleRelation::Normal => (Admission::Merge, BTreeSet::new()),
                BundleRelation::ImporterHasReturned => (Admission::Returned, BTreeSet::new()),
                BundleRelation::ImporterRejoins(evictions) if bundle.is_full => {
                    (Admission::Rejoin, evictions)
                }
                BundleRelation::ImporterRejoins(_)
                | BundleRelation::ImporterWaits
                | BundleRelation::ExporterRejoins => return None,
            };
        let is_returning = !returned.is_empty();
        let mut partitions: Vec<_> = bundle.partitions.iter().collect();
        // The member list comes first, and in a return last.
        partitions.sort_by_key(|(head, _)| {
            (head.partition == PartitionId::member_list()) == is_returning
        });
        let mut jobs = Vec::new();
        for (head, entities) in partitions {
            let ours = node.state.partition(head.partition);
            if !ours.vector.includes(&head.base) && self.fault != Some(Fault::ImportsWithoutTheBase)
            {
                return None;
            }
            let plan = head.plan(ours, admission).ok()?;
            let Some(mut import) = PartitionImport::begin(head.clone(), plan, ours) else {
                continue;
            };
            for entity in entities {
                let page = vec![entity.clone()];
                let repair = import.repair(&page, ours, &node.rows).ok()?;
                jobs.push(Job::Import(import.page(page).ok()?, head.clock));
                jobs.extend(repair.map(|op| Job::Import(op, head.clock)));
            }
            jobs.push(Job::Import(import.finish(ours), head.clock));
        }
        jobs.push(Job::ImportEnds(Box::new(ImportEnd {
            membership: bundle.membership.clone(),
            returned,
            admission,
        })));
        Some(jobs)
    }

    fn compare_with_bundle(&mut self, number: usize, end: &ImportEnd) {
        let is_returning =
            end.admission != Admission::Merge && self.fault != Some(Fault::SendsDeltasAfterReturn);
        let now = self.now(number);
        let node = &mut self.nodes[number];
        let view = NodeView(&node.state, node.incarnation, false, node.has_space);
        node.bundle_repairs = node.bundle_repairs.for_import(is_returning);
        if let Some(digests) = &end.membership.digests
            && self.fault != Some(Fault::IgnoresBundleDigests)
            && node
                .engine
                .compare_bundle(digests, &mut node.bundle_repairs, &view, now)
                > 0
            && !self.disturbed
        {
            self.errors
                .push(format!("node {number} and a bundle have different digests"));
        }
    }

    /// A node finishes its return, if it has rejoined, and takes the reports of the bundle.
    pub(crate) fn end_import(&mut self, number: usize, end: ImportEnd) {
        let incarnation = self.nodes[number].incarnation;
        let store = self.nodes[number].store;
        let members = self.members(number).into_iter();
        let members: BTreeSet<_> = members.map(|(member, _)| member).collect();
        if !end.returned.is_empty() && !members.contains(&incarnation) {
            self.write(number, entry_id(incarnation), Change::Put(store));
        }
        for (id, who, by) in self.evictions(number) {
            if who == store && end.returned.contains(&by) {
                self.write(number, id, Change::Delete);
            }
        }
        self.compare_with_bundle(number, &end);
        let ours = self.nodes[number].state.cut();
        let reports = end.membership.into_reports(&ours, &members);
        self.feed(number, Event::Reports(reports));
    }
}
