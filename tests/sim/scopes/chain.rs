//! A chain: two hubs and three shops. Each shop reads the catalogue, and writes its own prefix. The
//! last two, or all three, also write a prefix together.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{Entity, PnCounterView};
use grapevine_model::{
    Collection, Deletions, EntityId, LeafId, LeafScope, PartitionId, ScopePrefixes,
};
use grapevine_sync::engine::{Barrier, BarrierKind, Event};

use super::model::{HUB_AMOUNT, Model};
use crate::{
    clients::{client::Change, values::ValueChange},
    invariants::Invariant,
    reference::{counts::Count, partition_contents::PartitionContents},
    world::{SimEvent, World, disk::Disk, fault::Fault, settings::Settings},
};

pub(super) const HUBS: [usize; 2] = [0, 1];
pub(super) const SHOPS: [usize; 3] = [2, 3, 4];
pub(super) const CATALOG: &str = "catalog/";
/// Only shops whose read prefixes were changed have it.
pub(super) const OFFERS: &str = "offers/";
pub(super) const SHARED: &str = "shared/";

pub(super) fn own_prefix(shop: usize) -> String {
    format!("shops/node-{shop}/")
}

/// Returns a key. Those with the same `tag` share a partition, whatever their prefix.
pub(super) fn key(collection: Collection, prefix: &str, tag: u32, name: &str) -> EntityId {
    EntityId::new(collection, format!("{prefix}{{{tag}}}{name}")).expect("a short key")
}

pub(super) struct Chain {
    pub(super) world: World,
    pub(super) model: Model,
    /// The shops that write [`SHARED`].
    pub(super) sharing: &'static [usize],
    last_value: i32,
}

impl Chain {
    /// Starts all nodes, and waits until they agree.
    pub(super) fn new(seed: u64, settings: Settings, fault: Option<Fault>) -> Self {
        let settings = Settings {
            nodes: HUBS.len() + SHOPS.len(),
            leaves: SHOPS.into(),
            keyed_leaves: SHOPS.into(),
            scoped_leaves: SHOPS.into(),
            missing_links: BTreeSet::new(),
            offline_clients: 0,
            // Without positions, all that is stable gets collected at once.
            collects: false,
            ..settings
        };
        let mut world = World::new(seed, Some(settings), fault);
        // The other checks expect that every node has all data.
        world.checked = vec![Invariant::Together];
        world.chaos = false;
        let mut chain = Self {
            world,
            model: Model::default(),
            sharing: if seed % 4 < 2 { &SHOPS[1..] } else { &SHOPS },
            last_value: 0,
        };
        for shop in SHOPS {
            chain.set_read(HUBS[0], shop, &[CATALOG]);
        }
        for node in 0..chain.world.nodes.len() {
            chain.world.after(0, SimEvent::Tick(node));
            chain.world.member_list(node);
        }
        chain.world.after(0, SimEvent::Dial);
        chain.converge().expect("a new chain converges");
        chain
    }

    /// An admin changes the read prefixes of a shop.
    pub(super) fn set_read(&mut self, hub: usize, shop: usize, read: &[&str]) {
        let mut write = vec![own_prefix(shop)];
        write.extend(self.sharing.contains(&shop).then(|| SHARED.to_owned()));
        let read = read.iter().map(ToString::to_string).collect();
        let prefixes = ScopePrefixes::new(read, write).expect("valid prefixes");
        let id = LeafScope::entity_id(&format!("node-{shop}"));
        self.world
            .write_durably(hub, &id, Change::Scope(Arc::new(prefixes)));
    }

    /// An admin adds a write prefix to a shop, unless the hub has it or is not ready.
    pub(super) fn add_prefix(&mut self, hub: usize, shop: usize, prefix: &str) {
        let name = format!("node-{shop}");
        let node = &self.world.nodes[hub];
        let lacks = |scope: &Arc<LeafScope>| !scope.prefixes().write.contains(&prefix.to_owned());
        if node.up && node.state.scope(&name).is_some_and(lacks) {
            let change = Change::WritePrefix(prefix.into());
            self.world
                .write_durably(hub, &LeafScope::entity_id(&name), change);
        }
    }

    /// Returns the write prefixes that a shop knows.
    pub(super) fn write_prefixes(&self, shop: usize) -> Vec<String> {
        let scope = self.world.nodes[shop].state.scope(&format!("node-{shop}"));
        scope.map_or_else(
            || vec![own_prefix(shop)],
            |scope| scope.prefixes().write.clone(),
        )
    }

    pub(super) fn run(&mut self, duration_ms: u64) {
        let until_ms = self.world.now_ms + duration_ms;
        while self.world.step(until_ms) {}
        self.world.now_ms = until_ms;
    }

    /// Makes a write. Returns false if it has changed nothing, or the disk has lost it.
    pub(super) fn write(&mut self, node: usize, id: &EntityId, change: Change) -> bool {
        self.world.sync(node);
        let writer = self.world.nodes[node].incarnation;
        let last = |world: &World| {
            world.nodes[node]
                .state
                .partition(id.partition())
                .vector
                .get(writer)
        };
        let before = last(&self.world);
        self.world.write_durably(node, id, change);
        last(&self.world) > before
    }

    /// Sets the only field of a map to a new number.
    pub(super) fn set(&mut self, node: usize, id: &EntityId) -> i64 {
        self.last_value += 1;
        let value = self.last_value;
        self.edit_field(
            node,
            id,
            ValueChange::SetField(0, value),
            Some(value.into()),
        );
        value.into()
    }

    pub(super) fn delete(&mut self, node: usize, id: &EntityId) {
        self.edit_field(node, id, ValueChange::DeleteMap, None);
    }

    fn edit_field(&mut self, node: usize, id: &EntityId, change: ValueChange, value: Option<i64>) {
        self.world.sync(node);
        let replaced = self.values(node, id);
        if self.write(node, id, Change::Value(change)) {
            self.model.write(id, HUBS.contains(&node), value, replaced);
        }
    }

    pub(super) fn count(&mut self, node: usize, id: &EntityId) {
        let is_hub = HUBS.contains(&node);
        let amount = if is_hub { HUB_AMOUNT } else { 1 };
        if self.write(node, id, Change::Increment(amount)) {
            self.model.count(id, is_hub);
        }
    }

    /// Sends the request with this number, which is also its idempotency key.
    pub(super) fn count_once(&mut self, node: usize, id: &EntityId, number: u32) {
        let change = Change::CountOnce(number);
        let Some(Count::Once(_, direction, by)) = change.count() else {
            unreachable!("it has a key");
        };
        if self.write(node, id, change) {
            let amount = direction.signed(by);
            self.model
                .count_once(id, HUBS.contains(&node), number, amount);
        }
    }

    /// Returns the numbers in the field of a map, conflicts included.
    pub(super) fn values(&self, node: usize, id: &EntityId) -> BTreeSet<i64> {
        let entity = self.world.entity(node, id);
        // A stored value is a byte for its kind, and then JSON.
        let values = entity
            .cells()
            .filter_map(|(_, cell)| cell.bytes()?.get(1..));
        values
            .map(|json| serde_json::from_slice(json).expect("a number"))
            .collect()
    }

    pub(super) fn sum(&self, node: usize, id: &EntityId) -> u64 {
        let sum = PnCounterView::new(&self.world.entity(node, id), 0).value();
        u64::try_from(sum).expect("the model only adds")
    }

    /// A hub loses its disk, and starts as a new store with `disk`. It then evicts its old store.
    pub(super) fn replace_hub(&mut self, hub: usize, disk: Disk) {
        self.world.crash(hub);
        self.model.lose_hub_writes();
        self.world.disturbed = true;
        let stores = self.world.nodes.iter().map(|node| node.store);
        self.world.nodes[hub].store = stores.max().unwrap_or(0) + 1;
        self.world.nodes[hub].disk = disk;
        self.world.restart(hub);
    }

    /// Returns true if a barrier at `hub` finds within so many seconds that all nodes agree.
    pub(super) fn agrees_within(&mut self, hub: usize, seconds: u64) -> bool {
        let poll = self.world.new_poll();
        let mut barrier = Barrier::new(BarrierKind::Convergence, poll);
        for _ in 0..seconds * 2 {
            let poll = self.world.last_poll();
            self.world.feed(hub, Event::Poll(poll));
            self.run(500);
            let world = &self.world;
            let node = &world.nodes[hub];
            let status = node
                .engine
                .check_barrier(&mut barrier, &node.view(), world.now(hub));
            let is_member = |node: usize| !world.is_evicted(hub, world.nodes[node].incarnation);
            if status.is_exact
                && status.passed.len() == world.nodes.len()
                && (0..world.nodes.len()).all(is_member)
            {
                return true;
            }
        }
        false
    }

    /// Ends all faults, and waits until the hubs agree with the model, each shop has exactly its
    /// part, and all garbage is collected.
    pub(super) fn converge(&mut self) -> Result<(), String> {
        self.world.chaos = false;
        self.world.network.join();
        self.world.settings.missing_links.clear();
        for node in 0..self.world.nodes.len() {
            self.world.restart(node);
        }
        let mut result = Ok(());
        for _ in 0..40 {
            // After a restore, the hub tells the admin which prefixes to add again.
            for shop in SHOPS {
                for prefix in self.write_prefixes(shop) {
                    self.add_prefix(HUBS[0], shop, &prefix);
                }
            }
            result = if self.agrees_within(HUBS[0], 4) {
                self.compare_nodes().and_then(|()| self.find_garbage())
            } else {
                Err("the nodes do not agree".to_owned())
            };
            self.world.first_failure()?;
            if result.is_ok() {
                break;
            }
            self.run(2_000);
        }
        result?;
        for (id, sums) in self.model.sums_of_requests() {
            self.write(HUBS[0], &id, Change::Correct);
            let sum = PnCounterView::new(&self.world.entity(HUBS[0], &id), 0).value();
            if !sums.contains(&sum) {
                return Err(format!("{id} is {sum}, and not one of {sums:?}"));
            }
        }
        self.model
            .check(|id| self.values(HUBS[0], id), |id| self.sum(HUBS[0], id))
    }

    /// Returns the entities of users that a node stores.
    pub(super) fn entities(&self, node: usize) -> impl Iterator<Item = (EntityId, Entity)> {
        let node = &self.world.nodes[node];
        let partitions = PartitionId::user_partitions();
        let used = partitions.filter(|id| {
            !node.state.partition(*id).vector.is_empty() || node.state.partition(*id).unclaimed > 0
        });
        used.flat_map(|id| PartitionContents::from_rows(&node.rows, id).entities)
            .filter(|(id, _)| id.collection().rules().deletions != Deletions::Local)
    }

    fn compare_nodes(&self) -> Result<(), String> {
        let hub = &self.world.nodes[HUBS[0]];
        for shop in SHOPS {
            let node = &self.world.nodes[shop];
            let scope = hub
                .state
                .scope_of(node.incarnation)
                .expect("hubs have all scopes");
            if let Some((id, _)) = self.entities(shop).find(|(id, _)| !scope.may_read(id)) {
                return Err(format!("shop {shop} has {id}"));
            }
            let all = self.entities(shop).chain(self.entities(HUBS[0]));
            for (id, _) in all.filter(|(id, _)| scope.may_read(id)) {
                let [ours, theirs] = [shop, HUBS[0]].map(|node| self.world.entity(node, &id));
                if !ours.digested().eq(theirs.digested()) {
                    return Err(format!(
                        "{id} differs on shop {shop}: {ours:?}, not {theirs:?}"
                    ));
                }
            }
            for partition in PartitionId::user_partitions() {
                let writers = node.state.partition(partition).vector.iter();
                let mut leaves = writers.filter(|(writer, _)| LeafId::is_scoped(*writer));
                let is_hidden = |writer| {
                    hub.state
                        .scope_of(writer)
                        .is_none_or(|other| !scope.sees(other))
                };
                if let Some((writer, _)) = leaves.find(|(writer, _)| is_hidden(*writer)) {
                    return Err(format!("shop {shop} has an entry of {writer}"));
                }
            }
        }
        Ok(())
    }

    /// A deletion stays if it names a lost write, because an evicted node could still bring that.
    fn find_garbage(&self) -> Result<(), String> {
        for node in 0..self.world.nodes.len() {
            for (id, entity) in self.entities(node) {
                let hub = self.world.nodes[HUBS[0]].state.partition(id.partition());
                let mut named = entity.cells().flat_map(|(_, cell)| cell.named_dots());
                let names_lost_write =
                    self.model.has_loss && named.any(|dot| !hub.vector.covers(dot));
                if !entity.is_visible() && !names_lost_write {
                    return Err(format!("node {node} has not collected {id}: {entity:?}"));
                }
            }
        }
        Ok(())
    }
}
