//! The reference model of a chain: what the hubs must show, from the writes alone.
//!
//! Each write of a field has its own number as the value, and replaces the numbers that its node
//! showed. A write of a shop always counts. A write of a hub may be lost with that hub.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_model::EntityId;

/// The amount that a hub adds to a counter. A shop adds 1, so the sum shows both numbers.
pub(super) const HUB_AMOUNT: u64 = 1_000_000;

#[derive(Debug)]
struct Write {
    /// `None` for a deletion.
    value: Option<i64>,
    replaced: BTreeSet<i64>,
    is_of_hub: bool,
    may_be_lost: bool,
}

#[derive(Debug, Default)]
struct Counts {
    of_shops: u64,
    of_hubs: u64,
    /// The part of `of_hubs` that may be lost.
    unsure: u64,
}

/// A request with an idempotency key. It counts once, however many nodes have accepted it.
#[derive(Debug, Default)]
struct Request {
    amount: i128,
    is_at_shop: bool,
    /// True if a hub has accepted it since the last loss.
    is_at_hub: bool,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    fields: BTreeMap<EntityId, Vec<Write>>,
    counters: BTreeMap<EntityId, Counts>,
    requests: BTreeMap<EntityId, BTreeMap<u32, Request>>,
    /// True if a hub has lost its disk.
    pub(super) has_loss: bool,
}

impl Model {
    pub(super) fn write(
        &mut self,
        id: &EntityId,
        is_of_hub: bool,
        value: Option<i64>,
        replaced: BTreeSet<i64>,
    ) {
        self.fields.entry(id.clone()).or_default().push(Write {
            value,
            replaced,
            is_of_hub,
            may_be_lost: false,
        });
    }

    pub(super) fn count(&mut self, id: &EntityId, is_of_hub: bool) {
        let counts = self.counters.entry(id.clone()).or_default();
        counts.of_hubs += u64::from(is_of_hub);
        counts.of_shops += u64::from(!is_of_hub);
    }

    pub(super) fn count_once(&mut self, id: &EntityId, is_of_hub: bool, number: u32, amount: i128) {
        let requests = self.requests.entry(id.clone()).or_default();
        let request = requests.entry(number).or_default();
        request.amount = amount;
        request.is_at_hub |= is_of_hub;
        request.is_at_shop |= !is_of_hub;
    }

    /// Returns the values that each counter with such requests may have after its correction.
    pub(super) fn sums_of_requests(&self) -> Vec<(EntityId, BTreeSet<i128>)> {
        let add = |sums: BTreeSet<i128>, request: &Request| {
            let mut new: BTreeSet<_> = sums.iter().map(|sum| sum + request.amount).collect();
            if !request.is_at_shop && !request.is_at_hub {
                new.extend(sums);
            }
            new
        };
        let counters = self.requests.iter();
        counters
            .map(|(id, requests)| (id.clone(), requests.values().fold([0].into(), add)))
            .collect()
    }

    /// From now on, no earlier write of a hub is sure.
    pub(super) fn lose_hub_writes(&mut self) {
        self.has_loss = true;
        for write in self.fields.values_mut().flatten() {
            write.may_be_lost |= write.is_of_hub;
        }
        for counts in self.counters.values_mut() {
            counts.unsure = counts.of_hubs;
        }
        for request in self.requests.values_mut().flat_map(BTreeMap::values_mut) {
            request.is_at_hub = false;
        }
    }

    /// Checks the values of all fields, conflicts included, and the sums of all counters.
    pub(super) fn check(
        &self,
        values: impl Fn(&EntityId) -> BTreeSet<i64>,
        sum: impl Fn(&EntityId) -> u64,
    ) -> Result<(), String> {
        for (id, writes) in &self.fields {
            let visible = values(id);
            let replaced_by = |counts: &dyn Fn(&Write) -> bool| -> BTreeSet<i64> {
                let writes = writes.iter().filter(|write| counts(write));
                writes.flat_map(|write| &write.replaced).copied().collect()
            };
            let maybe_replaced = replaced_by(&|_| true);
            let sure = writes.iter().filter(|write| !write.may_be_lost);
            let mut required = sure.filter_map(|write| write.value);
            if let Some(value) =
                required.find(|value| !maybe_replaced.contains(value) && !visible.contains(value))
            {
                return Err(format!("{id} has lost the value {value}: {writes:?}"));
            }
            // After a loss, a shop rescues a value that another shop may have replaced since.
            let is_shared = self.has_loss && id.key().starts_with(super::chain::SHARED);
            let replaced = replaced_by(&|write| !write.may_be_lost && !is_shared);
            if let Some(value) = visible.intersection(&replaced).next() {
                return Err(format!("{id} shows the replaced value {value}: {writes:?}"));
            }
        }
        for (id, counts) in &self.counters {
            let sum = sum(id);
            let of_hubs = counts.of_hubs - counts.unsure..=counts.of_hubs;
            if sum % HUB_AMOUNT != counts.of_shops || !of_hubs.contains(&(sum / HUB_AMOUNT)) {
                return Err(format!("{id} is {sum}, after {counts:?}"));
            }
        }
        Ok(())
    }
}
