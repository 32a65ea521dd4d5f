//! The topology: which nodes have a connection to each other, according to their reports.
//!
//! A link between two other nodes counts only if the reports of both name it. So the last report of
//! a node that has stopped does not keep it alive: its peers no longer name it. A node is
//! *reachable* if links lead from this node to it. This is link-state routing, as in OSPF
//! (RFC 2328).
//!
//! Nodes with the same reports compute the same tree of shortest paths from each origin. A push
//! follows that tree, so each node gets it once. While reports differ, a push may come twice or not
//! at all. That only costs time.

use std::collections::{BTreeMap, VecDeque};

use grapevine_crdt::raw::ReplicaId;

/// For each node of a tree, the node before it on the way from the root.
type Tree = BTreeMap<ReplicaId, ReplicaId>;

#[derive(Debug, Default)]
pub(crate) struct Topology {
    us: Option<ReplicaId>,
    /// The peers of each node, sorted. Both ends of each link name it.
    links: BTreeMap<ReplicaId, Vec<ReplicaId>>,
    /// The shortest paths from this node.
    routes: Tree,
    /// For the origins of recent pushes, the peers that get them from this node.
    children: BTreeMap<ReplicaId, Vec<ReplicaId>>,
}

impl Topology {
    /// `peers` are our peers, and `reported` the peers of other nodes. All lists are sorted.
    pub(crate) fn new(
        us: ReplicaId,
        peers: &[ReplicaId],
        reported: &BTreeMap<ReplicaId, &[ReplicaId]>,
    ) -> Self {
        let names = |one: &ReplicaId, other: &ReplicaId| match reported.get(one) {
            _ if *one == us => peers.binary_search(other).is_ok(),
            Some(links) => links.binary_search(other).is_ok(),
            // A peer has not reported yet.
            None => *other == us,
        };
        let just_us = [us];
        let silent = peers.iter().map(|peer| (*peer, &just_us[..]));
        let lists = silent.chain(reported.iter().map(|(node, links)| (*node, *links)));
        let confirmed = lists.chain([(us, peers)]).map(|(node, links)| {
            let links = links.iter().filter(|other| names(other, &node));
            (node, links.copied().collect())
        });
        let mut topology = Self {
            us: Some(us),
            links: confirmed.collect(),
            ..Self::default()
        };
        topology.routes = topology.tree(us, peers);
        topology
    }

    /// Returns the incarnation of this node for which the routes were computed.
    pub(crate) const fn us(&self) -> Option<ReplicaId> {
        self.us
    }

    /// Returns the shortest paths from `root`, whose peers are `first`.
    fn tree(&self, root: ReplicaId, first: &[ReplicaId]) -> Tree {
        let mut tree: Tree = first.iter().map(|peer| (*peer, root)).collect();
        let mut queue: VecDeque<ReplicaId> = first.iter().copied().collect();
        while let Some(node) = queue.pop_front() {
            for next in self.peers_of(node) {
                if *next != root && !tree.contains_key(next) {
                    tree.insert(*next, node);
                    queue.push_back(*next);
                }
            }
        }
        tree
    }

    fn peers_of(&self, node: ReplicaId) -> &[ReplicaId] {
        self.links.get(&node).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn are_linked(&self, one: ReplicaId, other: ReplicaId) -> bool {
        self.peers_of(one).binary_search(&other).is_ok()
    }

    /// Returns true if all reachable nodes have links to each other.
    pub(crate) fn is_full_mesh(&self) -> bool {
        (self.reachable()).all(|node| self.peers_of(node).len() == self.routes.len())
    }

    pub(crate) fn is_reachable(&self, node: ReplicaId) -> bool {
        self.routes.contains_key(&node)
    }

    pub(crate) fn reachable(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.routes.keys().copied()
    }

    /// Returns the nodes between this node and `target`, the nearest first. `None` if it is not
    /// reachable.
    pub(crate) fn relays(&self, target: ReplicaId) -> Option<Vec<ReplicaId>> {
        let before = |node: &ReplicaId| self.routes.get(node).copied();
        let path = std::iter::successors(Some(before(&target)?), before);
        let mut relays: Vec<_> = path.filter(|node| Some(*node) != self.us).collect();
        relays.reverse();
        Some(relays)
    }

    /// Returns the peers to which this node forwards the pushes of `origin`.
    pub(crate) fn forwards_to(&mut self, origin: ReplicaId) -> &[ReplicaId] {
        if !self.is_reachable(origin) {
            return &[];
        }
        if !self.children.contains_key(&origin) {
            let tree = self.tree(origin, self.peers_of(origin));
            let ours = tree.iter().filter(|(_, parent)| Some(**parent) == self.us);
            let children = ours.map(|(child, _)| *child).collect();
            self.children.insert(origin, children);
        }
        &self.children[&origin]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn node(number: u8) -> ReplicaId {
        ReplicaId::from_bytes([number; 16])
    }

    /// Returns the topology as `us` sees it. The index of a list is the number of its node.
    fn topology(us: u8, lists: &[&[u8]]) -> Topology {
        let to_nodes = |list: &&[u8]| list.iter().copied().map(node).collect();
        let lists: Vec<Vec<ReplicaId>> = lists.iter().map(to_nodes).collect();
        let reported = (0..).map(node).zip(lists.iter().map(Vec::as_slice));
        let reported = reported.take(lists.len()).collect();
        Topology::new(node(us), &lists[usize::from(us)], &reported)
    }

    #[test]
    fn a_node_is_reachable_only_over_links_that_both_ends_name() {
        let chain = topology(0, &[&[1], &[0, 2], &[1, 3], &[2]]);
        assert_eq!(chain.relays(node(1)), Some(vec![]));
        assert_eq!(chain.relays(node(3)), Some(vec![node(1), node(2)]));
        let stopped = topology(0, &[&[1], &[0], &[1, 3], &[2]]);
        assert_eq!(stopped.reachable().collect::<Vec<_>>(), [node(1)]);
    }

    #[test]
    fn each_node_gets_a_push_exactly_once() {
        // Three nodes with links to each other, two ships, and a node behind two of the three.
        let lists: [&[u8]; 6] = [&[1, 2, 3], &[0, 2, 4, 5], &[0, 1, 5], &[0], &[1], &[1, 2]];
        for origin in 0..6 {
            let pushed = lists[usize::from(origin)].iter().copied().map(node);
            let forwarded =
                (0..6).flat_map(|us| topology(us, &lists).forwards_to(node(origin)).to_vec());
            let mut receivers: Vec<_> = pushed.chain(forwarded).collect();
            receivers.sort_unstable();
            let others = (0..6).filter(|other| *other != origin).map(node);
            assert_eq!(receivers, others.collect::<Vec<_>>());
        }
    }
}
