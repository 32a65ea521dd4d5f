//! The member list as nodes keep it in their stores: who is a member, who joins, and who is
//! removed.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use grapevine_crdt::raw::{Dot, Entity, FieldKey, ReplicaId, Value};
use grapevine_model::{Collection, EntityId, PartitionId};
use grapevine_store::{Listing, list_entities};
use grapevine_sync::engine::{Event, EvictedStores, EvictionId, MemberListRead};
use rand::RngExt;
use uuid::Uuid;

use crate::{
    clients::client::Change,
    world::{SimEvent, World, fault::Fault},
};

/// About how often a node reads its member list.
const MEMBER_LIST_PERIOD_MS: u64 = 200;

/// The store number of a member whose entry is being deleted, so that its store is unknown.
const DELETING: u32 = u32::MAX;

/// An entry: the incarnation and its store.
type Entry = (ReplicaId, u32);

/// A record that a store was evicted: its entry, the evicted store, and the node that evicted it.
type Eviction = (EntityId, u32, EvictionId);

/// The id of a store, as engines know it.
pub(crate) const fn store_id(store: u32) -> Uuid {
    Uuid::from_u128(1 + store as u128)
}

/// The id of the entry that says that `by` evicted `store`, for the time `mark`.
pub(crate) fn eviction_id(store: u32, by: u32, mark: u64) -> EntityId {
    let key = format!("evicted/{store}/{by}/{mark}");
    EntityId::new(Collection::Members, key).expect("a short key")
}

/// Reads the evicted store, and who evicted it, from the key of an entry.
fn evicting(key: &str) -> Option<(u32, EvictionId)> {
    let (store, rest) = key.strip_prefix("evicted/")?.split_once('/')?;
    let (by, mark) = rest.split_once('/')?;
    let evicting = EvictionId {
        by: store_id(by.parse().ok()?),
        mark: mark.parse().ok()?,
    };
    Some((store.parse().ok()?, evicting))
}

pub(crate) fn entry_id(incarnation: ReplicaId) -> EntityId {
    EntityId::new(Collection::Members, incarnation.to_string()).expect("a UUID is a good key")
}

/// The state of an entry.
enum EntryState {
    /// It belongs to this store.
    Store(u32),
    /// It was deleted by a write that has not completely arrived, and so does not count yet.
    Deleting,
}

/// Reads the state of an entry. Returns `None` if it was deleted.
fn entry_state(entity: &Entity, is_whole: impl Fn(Dot) -> bool) -> Option<EntryState> {
    let field = entity.field(&FieldKey::Register("value".into()))?;
    let winner = field.winner();
    match &winner.value {
        Value::Bytes(bytes) => {
            let store = u32::from_be_bytes(bytes.as_slice().try_into().ok()?);
            Some(EntryState::Store(store))
        }
        Value::Tombstone => (!is_whole(winner.dot)).then_some(EntryState::Deleting),
        Value::Dots(_) | Value::Part(_) => None,
    }
}

impl World {
    /// Returns true if a write to the member list has completely arrived at a node.
    fn member_list_has(&self, number: usize, dot: Dot) -> bool {
        let member_list = self.nodes[number]
            .state
            .partition(PartitionId::member_list());
        self.fault == Some(Fault::CountsWhatIsNotWhole) || member_list.vector.covers(dot)
    }

    /// Returns the members that a node knows.
    pub(crate) fn members(&self, number: usize) -> Vec<Entry> {
        let listing = Listing::new(Collection::Members, "", None);
        let incarnations = self.owners.keys();
        let keys: Vec<(String, ReplicaId)> = incarnations
            .map(|incarnation| (incarnation.to_string(), *incarnation))
            .collect();
        let mut members = Vec::new();
        list_entities(&self.nodes[number].rows, &listing, &mut |id, entity| {
            let incarnation = keys.iter().find(|(key, _)| key == id.key());
            let Some((_, incarnation)) = incarnation else {
                return ControlFlow::Continue(());
            };
            match entry_state(&entity, |dot| self.member_list_has(number, dot)) {
                Some(EntryState::Store(store)) => members.push((*incarnation, store)),
                Some(EntryState::Deleting) => members.push((*incarnation, DELETING)),
                None => {}
            }
            ControlFlow::Continue(())
        })
        .expect("rows in memory can be read");
        members
    }

    /// Returns the evictions that a node knows.
    pub(crate) fn evictions(&self, number: usize) -> Vec<Eviction> {
        let listing = Listing::new(Collection::Members, "evicted/", None);
        let mut evictions = Vec::new();
        list_entities(&self.nodes[number].rows, &listing, &mut |id, entity| {
            let entry_state = entry_state(&entity, |dot| self.member_list_has(number, dot));
            if let (Some(_), Some((store, by))) = (entry_state, evicting(id.key())) {
                evictions.push((id, store, by));
            }
            ControlFlow::Continue(())
        })
        .expect("rows in memory can be read");
        evictions
    }

    /// Returns true if a node knows that the store of this incarnation was evicted.
    pub(crate) fn is_evicted(&self, number: usize, incarnation: ReplicaId) -> bool {
        let store = self
            .owners
            .get(&incarnation)
            .map(|owner| self.nodes[*owner].store);
        let evictions = self.evictions(number);
        store.is_some_and(|store| evictions.iter().any(|(_, who, _)| *who == store))
    }

    /// Returns true if a node's member list has every node, in any of its incarnations, or its
    /// eviction.
    pub(crate) fn knows_all(&self, number: usize) -> bool {
        let members = self.members(number);
        let known: BTreeSet<_> = members
            .iter()
            .filter_map(|(incarnation, _)| self.owners.get(incarnation))
            .collect();
        let evictions = self.evictions(number);
        let evicted: BTreeSet<u32> = evictions.iter().map(|(_, store, _)| *store).collect();
        let mut nodes = self.nodes.iter().enumerate();
        nodes.all(|(other, node)| known.contains(&other) || evicted.contains(&node.store))
    }

    /// A node reads its member list: it informs its engine, adds itself, and removes its earlier
    /// incarnations.
    pub(crate) fn member_list(&mut self, number: usize) {
        if self.nodes[number].up {
            self.keep_member_list(number);
        }
        let jitter = self.rng.random_range(0..MEMBER_LIST_PERIOD_MS);
        self.after(
            MEMBER_LIST_PERIOD_MS / 2 + jitter,
            SimEvent::MemberList(number),
        );
    }

    pub(crate) fn keep_member_list(&mut self, number: usize) {
        self.print_member_list(number);
        let members = self.members(number);
        let incarnations: BTreeSet<ReplicaId> = members
            .iter()
            .map(|(incarnation, _)| *incarnation)
            .collect();
        let incarnation = self.nodes[number].incarnation;
        let store = self.nodes[number].store;
        let entered = incarnations.contains(&incarnation);
        let alone = self.nodes.len() == 1;
        let member_list = PartitionId::member_list();
        let read = self.nodes[number]
            .state
            .partition(member_list)
            .vector
            .clone();
        let evictions = self.evictions(number);
        let mut evicted = EvictedStores::new();
        for (_, who, by) in &evictions {
            let stores = evicted.entry(store_id(*who)).or_default();
            stores.insert(*by);
        }
        self.nodes[number].is_evicted = evicted.contains_key(&store_id(store));
        if !self.nodes[number].is_evicted {
            self.nodes[number].returned.clear();
        }
        self.feed(
            number,
            Event::MemberList(MemberListRead {
                members: Arc::new(incarnations),
                evicted: Arc::new(evicted),
                read,
                alone,
            }),
        );
        if !entered && !self.nodes[number].entering() {
            let has_key = self.leaf_id(number).is_some();
            let change = if has_key {
                Change::PlainPut(store)
            } else {
                Change::Put(store)
            };
            self.write(number, entry_id(incarnation), change);
        }
        for (other, of) in members {
            let alive = self.nodes[number]
                .engine
                .reachable()
                .any(|replica| replica == other);
            // The node now runs on another directory: its operator reports that the old one is
            // gone.
            let was_this = self.owners.get(&other) == Some(&number);
            // A leaf does not see whether a copy of its directory is running.
            let alive = alive || (self.is_leaf(number) && !was_this);
            if (of == store || was_this) && other != incarnation && !alive {
                if of != store && of != DELETING {
                    let id = eviction_id(of, store, self.now_ms);
                    self.write(number, id, Change::Put(of));
                }
                self.write(number, entry_id(other), Change::RemoveMember);
            }
        }
        for (id, who, by) in evictions {
            if who == store && self.nodes[number].returned.contains(&by) {
                // These entries have another form than real ones, so no hub would take their
                // deletion from a leaf with a key.
                let hub = self.nodes[number].sees.values().next().copied();
                let writer = hub.filter(|_| self.leaf_id(number).is_some());
                self.write(writer.unwrap_or(number), id, Change::Delete);
            }
        }
    }

    /// A node removes another from the member list.
    pub(crate) fn remove(&mut self, number: usize, victim: usize) {
        let incarnation = self.nodes[victim].incarnation;
        if self
            .members(number)
            .iter()
            .any(|(member, _)| *member == incarnation)
        {
            self.evict_entry(number, incarnation, self.nodes[victim].store);
        }
    }

    /// A node deletes the entry of an incarnation of `store`, and records the eviction.
    pub(crate) fn evict_entry(&mut self, number: usize, incarnation: ReplicaId, store: u32) {
        let by = self.nodes[number].store;
        self.has_evicted = true;
        if store != by {
            let id = eviction_id(store, by, self.now_ms);
            self.write(number, id, Change::Put(store));
        }
        self.write(number, entry_id(incarnation), Change::Delete);
    }
}

/// Node 1 restarts. Node 0 is still pulling its new entry when the removal of the old one is
/// pushed.
#[test]
fn a_member_stays_listed_if_its_removal_arrives_before_its_next_entry() {
    use grapevine_sync::Message;

    for fault in [None, Some(Fault::ShowsPushesTooEarly)] {
        let mut world = crate::scenarios::transfers::world(2, fault);
        world.gather();
        let earlier = world.nodes[1].incarnation;
        let store = world.nodes[1].store;
        world.crash(1);
        world.disconnect(0, earlier);
        world.restart(1);
        let entry = entry_id(world.nodes[1].incarnation);
        world.write_durably(1, &entry, Change::Put(store));
        let is_page = |what: &SimEvent| matches!(what, SimEvent::Arrives(packet) if matches!(packet.message, Message::Delta { .. }));
        world.connect(0, 1);
        world.settle_but(is_page);
        world.write_durably(1, &entry_id(earlier), Change::RemoveMember);
        world.settle_but(is_page);
        let is_listed = world.members(0).iter().any(|(_, listed)| *listed == store);
        assert_eq!(is_listed, fault.is_none());
    }
}
