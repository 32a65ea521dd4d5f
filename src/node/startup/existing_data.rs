//! Checks the data that a node already has, before `init` or an invitation sets it up.

use std::sync::Arc;

use grapevine_cluster::{MemberList, cluster_of_copy};
use grapevine_config::NodeConfig;
use grapevine_model::{LeafScope, PartitionId, ScopePrefixes};
use grapevine_secret::{Invitation, NodeKind};
use grapevine_service::access::Grants;
use grapevine_store::{Store, StoreError};
use grapevine_util::clock::SystemClock;

use super::store::store_options;
use crate::{NodeError, workers::worker::blocking};

/// The facts about a data directory that matter for a join.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct ExistingData {
    /// The name under which a cluster knows this node.
    pub(super) name: Option<String>,
    /// The addresses of the hubs of that cluster.
    hubs: Vec<String>,
    has_tokens: bool,
    needs_secret: bool,
    is_standalone: bool,
    has_user_data: bool,
    is_scoped: bool,
    /// `None` also if the scope has not arrived yet.
    scope: Option<Arc<LeafScope>>,
}

/// Returns true if the data directory of `config` belongs to a cluster with a secret.
pub async fn belongs_to_cluster_with_secret(config: &NodeConfig) -> Result<bool, NodeError> {
    Ok(ExistingData::read(config).await?.needs_secret)
}

/// Returns true if a member has had a cluster secret. A copy has forgotten its members, but the
/// access tokens of its backup show the same.
pub(super) fn needs_secret(store: &Store) -> Result<bool, StoreError> {
    let members = MemberList::new(store.clone()).read()?.members.into_values();
    let mut fingerprints = members.flat_map(|member| member.secret_fingerprints);
    Ok(fingerprints.any(|fingerprint| fingerprint != "none")
        || (cluster_of_copy(store)?.is_some() && Grants::new(store.clone()).has_tokens()?))
}

impl ExistingData {
    /// Fails if another process uses the directory. Creates no store.
    pub(super) async fn read(config: &NodeConfig) -> Result<Self, StoreError> {
        let mut existing = Self::default();
        if config.data.join("data.redb").exists() {
            let options = store_options(config);
            let store = blocking(move || Store::open(options, Arc::new(SystemClock))).await?;
            let result = Self::from_store(&store);
            store.close().await;
            existing = result?;
        }
        if let Some(leaf) = &config.leaf {
            existing.name = Some(leaf.name.clone());
            existing.hubs.extend_from_slice(&leaf.seeds);
            existing.is_scoped = leaf.is_scoped;
        }
        Ok(existing)
    }

    fn from_store(store: &Store) -> Result<Self, StoreError> {
        let members = MemberList::new(store.clone()).read()?.members;
        let (mut own, mut hubs): (Vec<_>, Vec<_>) = members
            .into_values()
            .partition(|member| member.store_id == store.identity().store_id);
        hubs.retain(|member| !member.is_leaf);
        let snapshot = store.snapshot();
        Ok(Self {
            name: own
                .pop()
                .filter(|_| !hubs.is_empty())
                .map(|member| member.name),
            hubs: hubs.into_iter().map(|member| member.peer).collect(),
            has_tokens: Grants::new(store.clone()).has_tokens()?,
            needs_secret: needs_secret(store)?,
            is_standalone: snapshot.state().is_standalone(),
            has_user_data: PartitionId::user_partitions()
                .any(|id| !snapshot.state().partition(id).vector.is_empty()),
            is_scoped: store.identity().is_scoped(),
            scope: store.own_scope(),
        })
    }

    /// Fails if the join would bring foreign data or access tokens into the cluster.
    pub(super) fn check(
        &self,
        config: &NodeConfig,
        invitation: &Invitation,
    ) -> Result<(), NodeError> {
        // A node that was never set up accepts any local process as a peer, with its tokens.
        let is_new_hub = invitation.kind == NodeKind::Hub && !config.require_token;
        if self.has_tokens && (self.is_standalone || is_new_hub) {
            return Err(NodeError::Join(format!(
                "{} has access tokens, which would become valid in the cluster; keep it, and join \
                 with another `--data` directory",
                config.data.display()
            )));
        }
        self.check_scope(invitation).map_err(|reason| {
            let data = config.data.display();
            NodeError::Join(format!(
                "{data} {reason}. Keep it, because it may have writes that no hub has. On a hub, \
                 revoke this invitation, and make the right one: `{}`",
                self.invite_command()
            ))
        })?;
        let leaf = config.leaf.as_ref();
        if let Some(leaf) = leaf.filter(|leaf| leaf.cluster != invitation.cluster) {
            return Err(NodeError::Join(format!(
                "the invitation is for the cluster {}, but this leaf belongs to another cluster, {}",
                invitation.cluster, leaf.cluster
            )));
        }
        // Most clusters have the default name, and the hubs get a new key after a theft. Only the
        // addresses then tell this cluster from another.
        let is_same_cluster = leaf.is_some_and(|leaf| leaf.hub_key == invitation.hub_key)
            || invitation.seeds.iter().any(|seed| self.hubs.contains(seed));
        if is_same_cluster || self.hubs.is_empty() || !config.seeds.is_empty() {
            return Ok(());
        }
        Err(NodeError::Join(format!(
            "the invitation seems to be for another cluster, because it names no hub that this \
             node knows; keep this directory, and join with another `--data`. To merge the data of this node into \
             that cluster, add --seed {}",
            invitation.seeds.join(",")
        )))
    }

    /// Returns the command that invites this node with the scope that it has.
    fn invite_command(&self) -> String {
        let name = self.name.as_deref().unwrap_or("NAME");
        let flags = match &self.scope {
            Some(scope) => format!(" {}", scope.invited().to_flags()),
            None if self.is_scoped => " --read PREFIX --write PREFIX".to_owned(),
            None => String::new(),
        };
        format!("grapevine cluster invite --leaf {name}{flags}")
    }

    /// Fails if the hubs would not take all writes of this node, or would take its part of the data
    /// for the whole.
    fn check_scope(&self, invitation: &Invitation) -> Result<(), &'static str> {
        let Some(write) = invitation.write_prefixes.clone() else {
            let reason = "belongs to a leaf with a scope, but the invitation has none";
            return if self.is_scoped { Err(reason) } else { Ok(()) };
        };
        if !self.is_scoped && (self.has_user_data || self.name.is_some()) {
            return Err("belongs to a node without a scope, but the invitation has one");
        }
        let Some(scope) = &self.scope else {
            return Ok(());
        };
        let name = invitation.name.as_deref().unwrap_or(scope.name());
        let invited = ScopePrefixes {
            read: Vec::new(),
            write,
        };
        if name != scope.name() || invited.for_name(name).write != scope.invited().write {
            return Err("belongs to a leaf with another name or other write prefixes");
        }
        Ok(())
    }
}
