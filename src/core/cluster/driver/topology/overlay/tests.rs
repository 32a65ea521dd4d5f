//! The overlays of many hubs together, with simulated time and links.

use super::*;

const SIZE: u8 = 40;

const fn id(number: u8) -> ReplicaId {
    ReplicaId::from_bytes([number; 16])
}

struct Network {
    overlays: Vec<Overlay>,
    /// Each link, in both directions.
    links: BTreeSet<(u8, u8)>,
    now: Instant,
}

impl Network {
    fn new() -> Self {
        let hub = |number: u8| {
            let address = number.to_string();
            (
                id(number),
                Hub {
                    address,
                    store: None,
                },
            )
        };
        let overlay = |_| {
            let mut overlay = Overlay::default();
            overlay.set_hubs((0..SIZE).map(hub).collect());
            overlay
        };
        Self {
            overlays: (0..SIZE).map(overlay).collect(),
            links: BTreeSet::new(),
            now: Instant::now(),
        }
    }

    fn peers(&self, hub: u8) -> impl Iterator<Item = u8> + '_ {
        self.links.range((hub, 0)..(hub, SIZE)).map(|link| link.1)
    }

    fn reachable(&self, from: u8) -> BTreeSet<ReplicaId> {
        let mut reached = BTreeSet::from([id(from)]);
        let mut pending = vec![from];
        while let Some(hub) = pending.pop() {
            pending.extend(self.peers(hub).filter(|peer| reached.insert(id(*peer))));
        }
        reached
    }

    /// Lets one retry period pass. Hub 0 is the seed.
    fn step(&mut self, can_connect: fn(u8, u8) -> bool) {
        self.now += RETRY_PERIOD;
        self.links.retain(|link| can_connect(link.0, link.1));
        let mut links = self.links.clone();
        for hub in 0..SIZE {
            let reachable = self.reachable(hub);
            let overlay = &mut self.overlays[usize::from(hub)];
            let selection = overlay.select(id(hub), &reachable, self.now);
            let selection = selection.expect("the cluster is large");
            let relayed = overlay.rings.relayed(id(hub), |one, other| {
                self.links
                    .contains(&(one.as_bytes()[0], other.as_bytes()[0]))
            });
            for other in (0..SIZE).filter(|other| can_connect(hub, *other)) {
                let is_lost_seed = other == 0 && !selection.reaches("0", None);
                if is_lost_seed || selection.contains(&other.to_string()) {
                    links.extend([(hub, other), (other, hub)]);
                } else if relayed.contains(&id(other)) {
                    links.remove(&(hub, other));
                    links.remove(&(other, hub));
                }
            }
        }
        self.links = links;
    }

    /// Runs until the links no longer change, and hub 1 reaches `count` hubs, itself included.
    fn settle(&mut self, can_connect: fn(u8, u8) -> bool, count: usize) {
        let mut quiet_steps = 0;
        for _ in 0..500 {
            let before = self.links.clone();
            self.step(can_connect);
            let is_quiet = self.links == before && self.reachable(1).len() == count;
            quiet_steps = if is_quiet { quiet_steps + 1 } else { 0 };
            if RETRY_PERIOD * quiet_steps > ABSENT_AFTER {
                return;
            }
        }
        panic!("the links have not settled: {:?}", self.links);
    }

    fn is_bounded(&self) -> bool {
        (0..SIZE).all(|hub| self.peers(hub).count() <= 6)
    }
}

#[test]
fn a_network_partition_ends_without_the_seed_and_leaves_no_surplus_links() {
    let mut network = Network::new();
    network.settle(|_, _| true, 40);
    assert!(network.is_bounded());
    network.settle(|one, other| one % 2 == other % 2, 20);
    assert!(network.is_bounded());
    network.settle(|one, other| one != 0 && other != 0, 39);
    assert!(network.is_bounded());
}

#[test]
fn the_last_four_hubs_find_each_other_and_become_a_full_mesh() {
    let mut network = Network::new();
    network.settle(|_, _| true, 40);
    network.settle(|one, other| one % 10 == 1 && other % 10 == 1, 4);
    assert_eq!(network.links.len(), 4 * 3);
}

#[test]
fn hubs_that_can_reach_only_their_seed_keep_that_link() {
    Network::new().settle(|one, other| one == 0 || other == 0, 40);
}
