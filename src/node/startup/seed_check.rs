//! Finds out where the seeds of a new node lead, until the node has met its cluster or founded one.
//!
//! Invariant: no timeout founds a cluster. A seed that does not respond may have one.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::join_all;
use grapevine_cluster::found_with_seeds;
use grapevine_crdt::raw::ReplicaId;
use grapevine_store::StoreError;
use tokio::{
    net::lookup_host,
    sync::watch,
    time::{sleep, timeout},
};

use crate::context::NodeContext;

/// The pause before the first check. Most nodes have met their cluster by then.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// The pause grows up to this time.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The time limit for resolving the name of a seed.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The cause until a check has found a more exact one.
const NOT_SYNCED: &str = "it has not synced with a member";

/// Checks the seeds.
pub(crate) struct SeedCheck {
    node: Arc<NodeContext>,
    /// The last known cause why this node has not met its cluster.
    cause: watch::Sender<String>,
}

impl SeedCheck {
    /// Starts the task. A leaf has none: it is no seed of others, so they found the cluster. Nor
    /// has a node with discovery, because its seeds may now be the addresses of other new nodes.
    pub(crate) fn start(node: &Arc<NodeContext>) -> Arc<Self> {
        let check = Arc::new(Self {
            node: Arc::clone(node),
            cause: watch::Sender::new(NOT_SYNCED.to_owned()),
        });
        if !node.driver.local().is_leaf && !node.config.discover && !node.has_met_cluster() {
            node.spawn(Arc::clone(&check).run());
        }
        check
    }

    /// See [`ClusterView::unmet`](grapevine_cluster::ClusterView::unmet).
    pub(crate) fn unmet(&self) -> Option<String> {
        (!self.node.has_met_cluster()).then(|| {
            if let Some(leaf) = &self.node.config.leaf
                && leaf.pending_invitation.is_some()
            {
                return format!(
                    "this node has not met its cluster: import its bundle on a hub, and bring \
                     back one from `grapevine bundle export --for {}`",
                    leaf.name
                );
            }
            let refused = self.node.driver.refused();
            let seeds = &self.node.config.seeds;
            let cause = match refused.iter().find(|peer| seeds.contains(&peer.address)) {
                Some(seed) => format!(
                    "it cannot sync with its seed {} ({})",
                    seed.address, seed.reason
                ),
                None => self.cause.borrow().clone(),
            };
            format!(
                "this node has not met its cluster: {cause}; connect it to a member, or import a \
                 bundle of one. If no cluster exists yet, start it with --new-cluster"
            )
        })
    }

    async fn run(self: Arc<Self>) {
        let mut pause = MIN_PAUSE;
        loop {
            sleep(pause).await;
            if self.node.has_met_cluster() {
                return;
            }
            if let Err(cause) = self.check().await {
                if self.cause.send_replace(cause.clone()) != cause {
                    tracing::warn!(cause, "this node waits for its seeds");
                }
            } else {
                self.cause.send_replace(NOT_SYNCED.to_owned());
            }
            pause = (pause + MIN_PAUSE).min(MAX_PAUSE);
        }
    }

    async fn check(&self) -> Result<(), String> {
        let seeds = &self.node.config.seeds;
        let mut others = BTreeSet::new();
        for nodes in join_all(seeds.iter().map(|seed| self.nodes_at(seed))).await {
            others.extend(nodes?);
        }
        let shared = seeds.iter().find(|seed| self.may_name_others(seed));
        if let Some(seed) = shared.filter(|_| others.is_empty()) {
            // Some resolvers return only one address of a name. The other nodes then come here.
            others = self.joined_nodes().map_err(|error| error.to_string())?;
            if others.is_empty() {
                return Err(format!("its seed {seed} leads only to this node so far"));
            }
        }
        let founded = found_with_seeds(&self.node.store, &others).await;
        founded.map_err(|error| error.to_string())
    }

    /// Returns the other members that check their seeds, which leaves do not.
    fn joined_nodes(&self) -> Result<BTreeSet<ReplicaId>, StoreError> {
        let this_store = self.node.store.identity().store_id;
        let mut members = self.node.member_list.read()?.members;
        members.retain(|_, member| member.store_id != this_store && !member.is_leaf);
        Ok(members.into_keys().collect())
    }

    /// Returns the other nodes that a seed leads to. All its addresses of IPv4, or all those of
    /// IPv6, must respond: a name such as `localhost` has both, and a node listens on one.
    async fn nodes_at(&self, seed: &str) -> Result<Vec<ReplicaId>, String> {
        let resolved = timeout(RESOLVE_TIMEOUT, lookup_host(seed)).await;
        let (ipv4, ipv6): (Vec<_>, Vec<_>) =
            (resolved.into_iter().flatten().flatten()).partition(SocketAddr::is_ipv4);
        let mut first_error = None;
        for addresses in [ipv4, ipv6]
            .into_iter()
            .filter(|addresses| !addresses.is_empty())
        {
            let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
            let nodes = join_all(
                addresses
                    .iter()
                    .map(|address| self.node.driver.calls.identify(address)),
            )
            .await;
            match nodes.into_iter().filter_map(Result::transpose).collect() {
                Ok(others) => return Ok(others),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        let error = first_error.unwrap_or_else(|| "its name has no address".to_owned());
        Err(format!("it cannot reach its seed {seed} ({error})"))
    }

    /// Returns true for a DNS name that is not the node's own. It may be the name of a service,
    /// which lacks the addresses of the other nodes while they restart.
    fn may_name_others(&self, seed: &str) -> bool {
        let local = self.node.driver.local();
        let host = seed.rsplit_once(':').map_or(seed, |(host, _port)| host);
        let first_label = host.split('.').next().unwrap_or(host);
        let is_own = seed == local.peer || [host, first_label].contains(&local.name.as_str());
        seed.parse::<SocketAddr>().is_err() && host != "localhost" && !is_own
    }
}
