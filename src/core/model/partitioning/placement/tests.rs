//! The goals of placement, for fixed clusters and for random ones.

use std::collections::BTreeSet;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;

/// Makes a member of each pair of a zone and a weight.
fn members(nodes: &[(u8, u16)]) -> Vec<LayoutMember> {
    let member = |(index, (zone, weight)): (usize, &(u8, u16))| LayoutMember {
        store: Uuid::from_u128(index as u128),
        name: format!("node-{index}"),
        zone: zone.to_string(),
        weight: *weight,
    };
    nodes.iter().enumerate().map(member).collect()
}

/// Places `members`. Without a previous layout, each has all partitions.
fn compute_layout(members: &[LayoutMember], copies: u8, previous: Option<&Layout>) -> Layout {
    let with_data = |member: &LayoutMember| {
        let present = previous.map_or(PartitionSet::USER, |layout| {
            layout.partitions_of(member.store)
        });
        (member.clone(), present)
    };
    let members: Vec<_> = members.iter().map(with_data).collect();
    Layout::compute(&members, copies, previous, &PlacementLimits::default())
        .expect("there are enough members")
}

fn loads(layout: &Layout) -> Vec<usize> {
    let members = layout.members.iter();
    members
        .map(|member| layout.partitions_of(member.store).len())
        .collect()
}

fn primaries(layout: &Layout) -> Vec<usize> {
    let mut counts = vec![0; layout.members.len()];
    for owners in &layout.owners {
        counts[usize::from(owners[0])] += 1;
    }
    counts
}

fn spread(counts: &[usize]) -> usize {
    counts.iter().max().expect("a member") - counts.iter().min().expect("a member")
}

fn moved(old: &Layout, new: &Layout) -> usize {
    let gained = |store| {
        new.partitions_of(store)
            .difference(old.partitions_of(store))
    };
    new.members
        .iter()
        .map(|member| gained(member.store).len())
        .sum()
}

#[test]
fn ten_nodes_with_three_copies_own_75_or_76_partitions_and_an_eleventh_moves_at_most_70() {
    let all = members(&[(0, 100); 11]);
    let ten = compute_layout(&all[..10], 3, None);
    assert!(loads(&ten).iter().all(|load| [75, 76].contains(load)));
    assert!(primaries(&ten).iter().all(|count| [25, 26].contains(count)));
    let eleven = compute_layout(&all, 3, Some(&ten));
    assert_eq!(loads(&eleven), [69; 11]);
    assert_eq!(primaries(&eleven), [23; 11]);
    assert_eq!(moved(&ten, &eleven), 69);
}

#[test]
fn a_new_node_takes_exactly_the_partitions_of_a_lost_one() {
    let mut all = members(&[(0, 100); 7]);
    let old = compute_layout(&all[..6], 2, None);
    all.remove(2);
    let new = compute_layout(&all, 2, Some(&old));
    assert_eq!(moved(&old, &new), loads(&old)[2]);
}

#[test]
fn nodes_with_the_data_of_the_old_members_own_it_without_a_move() {
    let all = members(&[(0, 100); 10]);
    let old = compute_layout(&all[..5], 2, None);
    let data = all.iter().map(|member| old.partitions_of(member.store));
    let restored: Vec<_> = all[5..].iter().cloned().zip(data).collect();
    let new = Layout::compute(&restored, 2, Some(&old), &PlacementLimits::default())
        .expect("there are enough members");
    for (member, present) in restored {
        assert_eq!(new.partitions_of(member.store), present);
    }
}

#[test]
fn thirty_nodes_share_partitions_with_few_others() {
    let layout = compute_layout(&members(&[(0, 100); 30]), 3, None);
    let owner_sets = layout.owners.iter().map(BTreeSet::from_iter);
    let owner_sets: BTreeSet<_> = owner_sets.collect();
    assert!(owner_sets.len() <= 30, "{} groups", owner_sets.len());
}

#[test]
fn an_impossible_layout_is_refused() {
    let all = members(&[(0, 100), (0, 0), (0, 1)]).into_iter();
    let all: Vec<_> = all.map(|member| (member, PartitionSet::USER)).collect();
    let too_few = PlacementError::TooFewMembers {
        copies: 3,
        members: 2,
    };
    assert_eq!(
        Layout::compute(&all, 3, None, &PlacementLimits::default()),
        Err(too_few)
    );
    assert_eq!(
        Layout::compute(&all, 0, None, &PlacementLimits::default()),
        Err(PlacementError::ReplicationFactor)
    );
}

fn nodes() -> impl Strategy<Value = Vec<(u8, u16)>> {
    let weight = prop_oneof![Just(0), Just(100), 1..=1_000_u16];
    let nodes = prop::collection::vec((0..5_u8, weight), 4..12);
    nodes.prop_filter("three have a weight", |nodes| {
        nodes.iter().filter(|(_, weight)| *weight > 0).count() >= 3
    })
}

proptest! {
    #[test]
    fn owners_have_a_weight_and_are_in_as_many_zones_as_possible(
        before in nodes(), after in nodes(), old_copies in 1..=3_u8, copies in 1..=3_u8,
    ) {
        let old = compute_layout(&members(&before), old_copies, None);
        let new = compute_layout(&members(&after), copies, Some(&old));
        for layout in [&old, &new] {
            let copies = usize::from(layout.replication_factor);
            let weighted = layout.members.iter().filter(|member| member.weight > 0);
            let all_zones: BTreeSet<_> = weighted.map(|member| &member.zone).collect();
            for partition in PartitionId::user_partitions() {
                let stores: BTreeSet<_> = layout.owners(partition).map(|owner| owner.store).collect();
                let zones: BTreeSet<_> = layout.owners(partition).map(|owner| &owner.zone).collect();
                prop_assert_eq!(layout.owners(partition).count(), copies);
                prop_assert_eq!(stores.len(), copies);
                prop_assert_eq!(zones.len(), copies.min(all_zones.len()));
                prop_assert!(layout.owners(partition).all(|owner| owner.weight > 0));
            }
        }
        // A second rebalance changes nothing.
        prop_assert_eq!(compute_layout(&new.members, copies, Some(&new)), new);
    }

    #[test]
    fn loads_follow_the_weights(weights in prop::collection::vec(50..=150_u16, 8..14)) {
        let nodes: Vec<_> = weights.iter().map(|weight| (0, *weight)).collect();
        let total: usize = weights.iter().copied().map(usize::from).sum();
        let layout = compute_layout(&members(&nodes), 3, None);
        for (load, weight) in loads(&layout).into_iter().zip(weights) {
            let share = 3 * 253 * usize::from(weight) / total;
            prop_assert!((share - 1..=share + 2).contains(&load), "{load} for {share}");
        }
    }

    #[test]
    fn equal_nodes_stay_even_and_a_new_one_moves_only_its_share(
        count in 3..24_usize, copies in 1..=3_u8,
    ) {
        let all = members(&vec![(0, 100); count + 1]);
        let old = compute_layout(&all[..count], copies, None);
        let new = compute_layout(&all, copies, Some(&old));
        for layout in [&old, &new] {
            prop_assert!(spread(&loads(layout)) <= 1);
            prop_assert!(spread(&primaries(layout)) <= 1);
        }
        prop_assert_eq!(moved(&old, &new), loads(&new)[count]);
    }
}

#[test]
fn a_repair_makes_the_lost_copies_on_available_members_and_moves_nothing_else() {
    for count in 5..=8 {
        let all = members(&vec![(0, 100); count]);
        let old = compute_layout(&all, 3, None);
        let staying = all[1..]
            .iter()
            .map(|member| (member.clone(), old.partitions_of(member.store)));
        let staying: Vec<_> = staying.collect();
        let limits = PlacementLimits {
            unavailable: vec![all[1].store],
            is_repair: true,
        };
        let new =
            Layout::compute(&staying, 3, Some(&old), &limits).expect("there are enough members");
        assert!(
            staying
                .iter()
                .all(|(member, before)| new.partitions_of(member.store).includes(*before))
        );
        assert_eq!(new.partitions_of(all[1].store), staying[0].1);
    }
}

#[test]
fn a_replacement_changes_one_owner_and_accepts_no_loss() {
    let all = members(&[(0, 100), (0, 0), (0, 100), (0, 100)]);
    let old = Layout {
        accepted_loss: PartitionSet::USER,
        ..compute_layout(&all, 2, None)
    };
    let new = old.with_replacement(all[2].store, &all[1]);
    for (before, after) in [(0, 0), (2, 1), (1, 2), (3, 3)] {
        assert_eq!(
            old.partitions_of(all[before].store),
            new.partitions_of(all[after].store)
        );
    }
    assert_eq!(new.accepted_loss, PartitionSet::EMPTY);
}
