//! Checks that a node has reached its seeds, before it founds the first ensemble. Their
//! cluster may have one already.

use std::{collections::BTreeMap, net::SocketAddr};

use futures_util::future::join_all;
use grapevine_cluster::calls::EndpointId;
use tokio::{net::lookup_host, time::timeout};
use uuid::Uuid;

use super::ensemble::Voter;
use crate::{LeaseError, Leasing, network::messages::QUERY_TIMEOUT};

impl Leasing {
    /// Fails if this node has seeds other than itself, and none of them is a member yet.
    pub(crate) async fn check_seeds(
        &self,
        members: &BTreeMap<Uuid, Voter>,
    ) -> Result<(), LeaseError> {
        let mut checks = Vec::new();
        for seed in &self.0.seeds {
            checks.push(self.identify_seed(seed, members));
        }
        let stores = join_all(checks).await;
        let is_reached = stores
            .iter()
            .flatten()
            .any(|store| *store != self.0.ours.store);
        let unreached = self
            .0
            .seeds
            .iter()
            .zip(&stores)
            .find(|(_, store)| store.is_none());
        match unreached.filter(|_| !is_reached) {
            Some((seed, _)) => Err(LeaseError::Refused(format!(
                "this node has not reached its seed {seed}, whose cluster may have voters; \
                 connect it, or start this node without seeds"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the store of the member that `seed` leads to.
    async fn identify_seed(&self, seed: &str, members: &BTreeMap<Uuid, Voter>) -> Option<Uuid> {
        if let Some(member) = members.values().find(|member| member.peer == seed) {
            return Some(member.store);
        }
        let addrs = timeout(QUERY_TIMEOUT, lookup_host(seed)).await;
        let addrs = addrs.ok().and_then(Result::ok).into_iter().flatten();
        let addrs: Vec<SocketAddr> = addrs.collect();
        let ours = &self.0.ours;
        let member_at = |addr: &SocketAddr| {
            members
                .values()
                .find(|member| member.peer.parse() == Ok(*addr))
        };
        if let Some(other) = addrs
            .iter()
            .filter_map(member_at)
            .find(|member| member.store != ours.store)
        {
            return Some(other.store);
        }
        // A name such as `localhost` has an address in each family.
        if let Ok(own) = ours.peer.parse::<SocketAddr>()
            && addrs.contains(&own)
            && addrs.iter().all(|addr| {
                let is_local = own.ip().is_loopback() && addr.ip().is_loopback();
                *addr == own || (is_local && addr.is_ipv4() != own.is_ipv4())
            })
        {
            return Some(ours.store);
        }
        // The seed may be a proxy, or another address of a member.
        let connection = timeout(
            QUERY_TIMEOUT,
            self.0.driver.calls.dial(seed, EndpointId::Leases),
        )
        .await;
        let (peer, _link) = connection.ok()?.ok()?;
        members.contains_key(&peer.store).then_some(peer.store)
    }
}
