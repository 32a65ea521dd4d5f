//! Placement: chooses the owners of each partition for a new layout.
//!
//! The goals are, in this order: copies in different zones, loads in proportion to the weights,
//! few moved copies, and few different sets of owners. The result depends only on the input.
//!
//! Placement keeps the previous owners, adds the missing ones, and then moves single copies while
//! that spreads the zones or levels the loads. So a second rebalance during a move changes nothing.
//! Few sets of owners give each node few sync partners.

use std::{cmp::Reverse, collections::VecDeque};

use uuid::Uuid;

use crate::{Layout, LayoutMember, PartitionId, PartitionSet};

/// Maximum number of owners of a partition.
pub const MAX_REPLICATION_FACTOR: u8 = 9;
/// Maximum number of members of a layout.
pub const MAX_LAYOUT_MEMBERS: usize = 256;

/// The reason why no layout exists for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// The replication factor is out of its range.
    #[error("the replication factor must be from 1 to {MAX_REPLICATION_FACTOR}")]
    ReplicationFactor,
    /// Too few members can own partitions.
    #[error(
        "a replication factor of {copies} needs {copies} members with a weight above 0, but the \
         layout would have {members}; add nodes, or choose a lower replication factor"
    )]
    TooFewMembers {
        /// The replication factor.
        copies: u8,
        /// The number of members with a weight above 0.
        members: usize,
    },
    /// The cluster is too large.
    #[error("a layout can have at most {MAX_LAYOUT_MEMBERS} members")]
    TooManyMembers,
}

/// The parts of a layout that must not change.
#[derive(Clone, Debug, Default)]
pub struct PlacementLimits {
    /// The members that are absent or cannot write. They get a partition only if no other can.
    pub unavailable: Vec<Uuid>,
    /// True if only missing copies get owners, and no stored copy moves.
    pub is_repair: bool,
}

impl Layout {
    /// Computes a layout for `members`, each with the partitions that it has now. It keeps the
    /// owners and primaries of `previous` where the goals allow that.
    pub fn compute(
        members: &[(LayoutMember, PartitionSet)],
        replication_factor: u8,
        previous: Option<&Self>,
        limits: &PlacementLimits,
    ) -> Result<Self, PlacementError> {
        if !(1..=MAX_REPLICATION_FACTOR).contains(&replication_factor) {
            return Err(PlacementError::ReplicationFactor);
        }
        if members.len() > MAX_LAYOUT_MEMBERS {
            return Err(PlacementError::TooManyMembers);
        }
        let mut placement = Placement::new(members, replication_factor.into(), limits);
        if placement.weighted.len() < placement.copies {
            return Err(PlacementError::TooFewMembers {
                copies: replication_factor,
                members: placement.weighted.len(),
            });
        }
        if let Some(previous) = previous {
            placement.keep_owners(previous);
        }
        PartitionId::user_partitions().for_each(|partition| placement.complete(partition));
        placement.spread_zones();
        placement.level_loads();
        placement.level_primaries();
        let index = |member: &usize| u16::try_from(*member).expect("the members are limited");
        let owners = placement.owners.iter();
        Ok(Self {
            replication_factor,
            members: members.iter().map(|(member, _)| member.clone()).collect(),
            owners: owners
                .map(|members| members.iter().map(index).collect())
                .collect(),
            accepted_loss: PartitionSet::EMPTY,
        })
    }
}

/// A layout in the making. A member is its index in `members`.
struct Placement<'a> {
    members: &'a [(LayoutMember, PartitionSet)],
    limits: &'a PlacementLimits,
    /// The partitions that each member owned in the previous layout.
    previous: Vec<PartitionSet>,
    copies: usize,
    /// The members with a weight above 0.
    weighted: Vec<usize>,
    /// The zone of each member, as the index of its first member.
    zones: Vec<usize>,
    owners: Vec<Vec<usize>>,
    /// The number of partitions of each member.
    loads: Vec<u64>,
    /// The number of partitions that two members both own.
    shared: Vec<Vec<u64>>,
}

impl<'a> Placement<'a> {
    fn new(
        members: &'a [(LayoutMember, PartitionSet)],
        copies: usize,
        limits: &'a PlacementLimits,
    ) -> Self {
        let count = members.len();
        let zone = |index: usize| {
            let is_same = |other: &usize| members[*other].0.zone == members[index].0.zone;
            (0..index).find(is_same).unwrap_or(index)
        };
        Self {
            members,
            limits,
            previous: vec![PartitionSet::EMPTY; count],
            copies,
            weighted: (0..count)
                .filter(|member| members[*member].0.weight > 0)
                .collect(),
            zones: (0..count).map(zone).collect(),
            owners: PartitionId::user_partitions().map(|_| Vec::new()).collect(),
            loads: vec![0; count],
            shared: vec![vec![0; count]; count],
        }
    }

    fn keep_owners(&mut self, previous: &Layout) {
        for partition in PartitionId::user_partitions() {
            for owner in previous.owners(partition) {
                let mut weighted = self.weighted.iter().copied();
                if let Some(member) =
                    weighted.find(|member| self.members[*member].0.store == owner.store)
                {
                    self.add(partition, member);
                    self.previous[member].insert(partition);
                }
            }
        }
    }

    /// Drops or adds owners until the partition has the right number.
    fn complete(&mut self, partition: PartitionId) {
        while self.owners[partition.index()].len() > self.copies {
            let owners = self.owners[partition.index()].iter().copied();
            let dropped = owners.max_by_key(|owner| {
                let fill = self.fill(*owner, self.loads[*owner] - 1);
                let copies = self.copies_in_zone(partition, *owner);
                (
                    self.is_unavailable(*owner),
                    copies,
                    !self.has(*owner, partition),
                    fill,
                )
            });
            self.remove(partition, dropped.expect("there are too many owners"));
        }
        while self.owners[partition.index()].len() < self.copies {
            let added = self.best_candidate(partition);
            self.add(partition, added.expect("there are enough members"));
        }
    }

    /// Returns the best further owner of a partition; `None` if all members own it.
    fn best_candidate(&self, partition: PartitionId) -> Option<usize> {
        let total_weight: u64 = self
            .weighted
            .iter()
            .map(|member| self.weight(*member))
            .sum();
        let total_copies = (self.owners.len() * self.copies) as u64;
        let candidates = self.weighted.iter().copied();
        let candidates = candidates.filter(|member| !self.owns(*member, partition));
        candidates.min_by_key(|&member| {
            let load = self.loads[member];
            let is_full = (load + 1) * total_weight > self.weight(member) * total_copies;
            let affinity = if is_full {
                0
            } else {
                self.affinity(partition, member)
            };
            (
                self.is_unavailable(member),
                self.copies_in_zone(partition, member),
                !self.has(member, partition),
                is_full,
                Reverse(affinity),
                self.fill(member, load),
            )
        })
    }

    /// Moves copies out of zones that have at least two more than another zone with room.
    fn spread_zones(&mut self) {
        for partition in PartitionId::user_partitions() {
            while let Some(to) = self.best_candidate(partition) {
                let owners = self.owners[partition.index()].iter().copied();
                let from = owners.max_by_key(|owner| {
                    let fill = self.fill(*owner, self.loads[*owner] - 1);
                    (self.copies_in_zone(partition, *owner), fill)
                });
                let from = from.expect("a partition has an owner");
                if self.copies_in_zone(partition, from) < self.copies_in_zone(partition, to) + 2
                    || !self.may_move(partition, from, to)
                {
                    break;
                }
                self.remove(partition, from);
                self.add(partition, to);
            }
        }
    }

    /// Moves single copies to the emptiest member that can take one. Each move lowers the sum of
    /// load² / weight, so the loop ends.
    fn level_loads(&mut self) {
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            let mut receivers = self.weighted.clone();
            while let Some(&to) = receivers
                .iter()
                .min_by_key(|member| self.fill(**member, self.loads[**member]))
            {
                let Some((partition, from)) = self.best_move(to) else {
                    receivers.retain(|member| *member != to);
                    continue;
                };
                self.remove(partition, from);
                self.add(partition, to);
                has_moved = true;
            }
        }
    }

    /// Returns the copy whose move to `to` levels the loads best, without harm to zones.
    fn best_move(&self, to: usize) -> Option<(PartitionId, usize)> {
        let fill = self.fill(to, self.loads[to]);
        let last_fill = |from: usize| self.fill(from, self.loads[from] - 1);
        let partitions =
            PartitionId::user_partitions().filter(|partition| !self.owns(to, *partition));
        let copies = partitions.flat_map(|partition| {
            let owners = self.owners[partition.index()].iter();
            owners.map(move |from| (partition, *from))
        });
        let moves = copies.filter(|&(partition, from)| {
            let keeps_zones = || {
                self.zones[from] == self.zones[to]
                    || self.copies_in_zone(partition, from) > self.copies_in_zone(partition, to)
            };
            last_fill(from) > fill && keeps_zones() && self.may_move(partition, from, to)
        });
        moves.max_by_key(|&(partition, from)| {
            let affinity = self.affinity(partition, to) - self.shared[to][from];
            let is_cheap = (self.has(to, partition), !self.has(from, partition));
            (last_fill(from), is_cheap, affinity)
        })
    }

    /// Returns true if the limits allow a move. A stored copy is released only when all owners
    /// confirm, so it stays while one of them cannot.
    fn may_move(&self, partition: PartitionId, from: usize, to: usize) -> bool {
        let mut staying = self.owners[partition.index()]
            .iter()
            .filter(|owner| **owner != from);
        let is_fixed = self.previous[from].contains(partition)
            && (self.limits.is_repair || staying.any(|owner| self.is_unavailable(*owner)));
        !is_fixed && !self.is_unavailable(to)
    }

    fn is_unavailable(&self, member: usize) -> bool {
        self.limits
            .unavailable
            .contains(&self.members[member].0.store)
    }

    /// Reorders owners until the primaries are in proportion to the weights. That moves no data.
    fn level_primaries(&mut self) {
        let mut counts = vec![0; self.members.len()];
        self.owners.iter().for_each(|owners| counts[owners[0]] += 1);
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for from in self.weighted.clone() {
                if let Some(to) = self.pass_primary(from, &counts) {
                    counts[from] -= 1;
                    counts[to] += 1;
                    has_changed = true;
                }
            }
        }
    }

    /// Passes one primary from `from` to a member with fewer, and returns that member. The two may
    /// share no partition, so a breadth-first search finds a chain of members between them.
    fn pass_primary(&mut self, from: usize, counts: &[u64]) -> Option<usize> {
        let fill = self.fill(from, counts[from].checked_sub(1)?);
        // For each member, the partition through which the search has reached it.
        let mut reached: Vec<Option<usize>> = vec![None; self.members.len()];
        let mut queue = VecDeque::from([from]);
        let to = loop {
            let member = queue.pop_front()?;
            if self.fill(member, counts[member]) < fill {
                break member;
            }
            let partitions = self.owners.iter().enumerate();
            for (partition, owners) in partitions.filter(|(_, owners)| owners[0] == member) {
                for &backup in &owners[1..] {
                    if backup != from && reached[backup].is_none() {
                        reached[backup] = Some(partition);
                        queue.push_back(backup);
                    }
                }
            }
        };
        let mut member = to;
        while let Some(partition) = reached[member] {
            let owners = &mut self.owners[partition];
            let rank = owners.iter().position(|owner| *owner == member)?;
            member = owners[0];
            owners.swap(0, rank);
        }
        Some(to)
    }

    /// Returns the cost of one more partition for a member with `load` of them. These are the
    /// divisors of the Sainte-Laguë method, scaled to whole numbers.
    fn fill(&self, member: usize, load: u64) -> u64 {
        ((2 * load + 1) << 32) / self.weight(member)
    }

    fn weight(&self, member: usize) -> u64 {
        self.members[member].0.weight.into()
    }

    fn has(&self, member: usize, partition: PartitionId) -> bool {
        self.members[member].1.contains(partition)
    }

    fn owns(&self, member: usize, partition: PartitionId) -> bool {
        self.owners[partition.index()].contains(&member)
    }

    /// Counts the owners of a partition in the zone of `member`.
    fn copies_in_zone(&self, partition: PartitionId, member: usize) -> usize {
        let owners = self.owners[partition.index()].iter();
        owners
            .filter(|owner| self.zones[**owner] == self.zones[member])
            .count()
    }

    /// Counts the partitions that `member` shares with the owners of a partition.
    fn affinity(&self, partition: PartitionId, member: usize) -> u64 {
        let owners = self.owners[partition.index()].iter();
        owners.map(|owner| self.shared[member][*owner]).sum()
    }

    fn add(&mut self, partition: PartitionId, member: usize) {
        for &other in &self.owners[partition.index()] {
            self.shared[member][other] += 1;
            self.shared[other][member] += 1;
        }
        self.owners[partition.index()].push(member);
        self.loads[member] += 1;
    }

    fn remove(&mut self, partition: PartitionId, member: usize) {
        self.owners[partition.index()].retain(|owner| *owner != member);
        self.loads[member] -= 1;
        for &other in &self.owners[partition.index()] {
            self.shared[member][other] -= 1;
            self.shared[other][member] -= 1;
        }
    }
}

#[cfg(test)]
mod tests;
