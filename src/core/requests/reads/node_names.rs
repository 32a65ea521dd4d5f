//! Finds the name of the node that made a write, for example for a conflict.

use std::{collections::BTreeMap, fmt::Debug};

use grapevine_cluster::Member;
use grapevine_crdt::raw::ReplicaId;
use grapevine_data::{Caller, ServiceError};

use crate::LocalNode;

/// The members, by their current incarnations and by their stores.
#[derive(Debug, Default)]
pub struct NodeNames {
    current: BTreeMap<ReplicaId, String>,
    stores: BTreeMap<ReplicaId, Member>,
}

impl NodeNames {
    /// Returns `None` if the node is no longer a member.
    #[must_use]
    pub fn get(&self, replica: ReplicaId) -> Option<String> {
        let name = self.current.get(&replica).or_else(|| {
            let mut members = self.stores.values().rev();
            let member = members.find(|member| member.has_incarnation(replica))?;
            Some(&member.name)
        });
        name.cloned()
    }

    /// Reads the members that this node knows now. A user gets no names.
    pub async fn read(local: &LocalNode, caller: &Caller) -> Result<Self, ServiceError> {
        if caller.is_user() {
            return Ok(Self::default());
        }
        let members = local.cluster.known_members().await.into_iter();
        let mut current: BTreeMap<_, _> = members
            .map(|member| (member.replica, member.name))
            .collect();
        let here = local.cluster.node();
        current.extend(here.replica.map(|replica| (replica, here.name)));
        let stores = local.members_and_absent().await?;
        Ok(Self { current, stores })
    }
}
