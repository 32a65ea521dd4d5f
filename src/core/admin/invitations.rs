//! Invitations and lock-outs, managed by admins on hubs.

use std::{sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_access::{AccessEnded, Grants};
use grapevine_api::{InvitationDraft, LeafScope, LockOutReport, NewInvitation, ScopeBody};
use grapevine_cluster::registry::{InvitationId, InvitationState, RegistryError};
use grapevine_config::parse_name;
use grapevine_data::{Caller, Page, PageBuilder, PageRequest, ServiceError, to_api};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_requests::LocalNode;
use grapevine_secret::{Invitation, InvitationSecret, NodeKind};
use grapevine_sharding::Router;
use grapevine_telemetry::metrics::{Exposition, to_f64};
use tokio::time::{Instant, sleep};

use crate::invitation_terms::{
    default_seeds, info, loopback_warning, read_prefixes, read_seeds, read_terms, scope_info,
};

/// A lock-out waits this long for the links of the leaf to close.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const DISCONNECT_PERIOD: Duration = Duration::from_millis(200);

/// Lets machines join the cluster, and locks leaves out.
#[derive(Constructor)]
pub struct Invitations {
    local: Arc<LocalNode>,
    grants: Grants,
    router: Arc<Router>,
}

impl Invitations {
    /// Creates an invitation.
    pub async fn create(
        &self,
        caller: &Caller,
        draft: InvitationDraft,
    ) -> Result<NewInvitation, ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.local.require_cluster()?;
        let mut terms = read_terms(&draft, self.grants.has_tokens()?)?;
        terms.creator = caller.grant().map(|grant| grant.id());
        let mut seeds = read_seeds(&draft.seeds, terms.kind)?;
        if terms.kind == NodeKind::Leaf && self.router.is_sharded() {
            let detail = "a sharded cluster cannot have leaves; invite a hub";
            return Err(ServiceError::conflict(Some("kind"), detail));
        }
        if let Some(name) = &terms.name
            && self.is_live_leaf(name).await
        {
            let detail = format!(
                "a live leaf has the name {name}; choose another name, stop that leaf, or lock it \
                 out with `grapevine cluster forget {name} --revoke`"
            );
            return Err(ServiceError::conflict(Some("name"), detail));
        }
        let node = self.local.cluster.node();
        let mut warnings = Vec::new();
        if seeds.is_empty() {
            seeds = default_seeds(node.peer, &self.local.cluster.known_members().await);
            warnings.extend(loopback_warning(&seeds));
        }
        let _writing = self.local.begin_writing()?;
        let secret = InvitationSecret::random();
        let id = InvitationId::new(&secret);
        let audited = caller.begin(Role::Admin, "invitations create");
        let audited = audited.with_entity(&id.entity_id());
        let registry = self.local.registry();
        let created = registry.invite(&secret, terms, self.local.now_ms()).await;
        let (entry, hub_key) = audited.record(created.map_err(registry_error))?;
        if let Some(name) = &entry.terms.name
            && !entry.replaces.is_empty()
        {
            warnings.push(format!(
                "a node has already joined as {name}; its key ends when another machine uses this \
                 invitation"
            ));
        }
        if entry.terms.scope.is_some() && !self.grants.has_tokens()? {
            let warning = "this cluster has no access tokens, so a leaf can still use all data \
                over the HTTP API of a hub; run `grapevine token bootstrap`";
            warnings.push(warning.to_owned());
        }
        let invitation = Invitation {
            kind: entry.terms.kind,
            cluster: node.cluster,
            name: entry.terms.name.clone(),
            seeds,
            hub_key,
            secret,
            write_prefixes: entry.terms.scope.clone().map(|scope| scope.write),
        };
        Ok(NewInvitation {
            info: info(&registry.read().await?, id, &entry, entry.created_ms),
            invitation: invitation.reveal().to_string(),
            seeds: invitation.seeds,
            warnings,
        })
    }

    /// Lists the invitations in the order of their ids.
    pub async fn list(&self, caller: &Caller, request: PageRequest) -> Result<Page, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let after = request.after.as_deref().and_then(InvitationId::parse);
        let now_ms = self.local.registry().time_ms(self.local.now_ms());
        let registry = self.local.registry().read().await?;
        let mut page = PageBuilder::new(request.limit);
        for (id, entry) in registry
            .invitations
            .iter()
            .filter(|(id, _)| Some(**id) > after)
        {
            let render = || to_api::json(&info(&registry, *id, entry, now_ms)).map(Some);
            if page.take(&id.to_string(), render).is_break() {
                break;
            }
        }
        page.finish()
    }

    /// Revokes an invitation. The nodes that have used it stay.
    pub async fn revoke(&self, caller: &Caller, id: &str) -> Result<(), ServiceError> {
        self.local.require_hub_admin(caller)?;
        let id = InvitationId::parse(id)
            .ok_or_else(|| registry_error(RegistryError::UnknownInvitation))?;
        let _writing = self.local.begin_writing()?;
        let audited = caller.begin(Role::Admin, "invitations revoke");
        let audited = audited.with_entity(&id.entity_id());
        let revoked = self.local.registry().revoke_invitation(id).await;
        audited.record(revoked.map_err(registry_error))
    }

    /// Replaces the read prefixes of the leaf `name`.
    pub async fn set_scope(
        &self,
        caller: &Caller,
        name: &str,
        body: ScopeBody,
    ) -> Result<LeafScope, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let read = read_prefixes(body.read, Vec::new())?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, name)?;
        let unknown = |_| registry_error(RegistryError::UnknownScope(name.to_owned()));
        let name = parse_name(name).map_err(unknown)?;
        let audited = caller.begin(Role::Admin, "members scope").with_entity(&id);
        let changed = self.local.registry().set_read_prefixes(name, read).await;
        Ok(scope_info(
            &audited.record(changed.map_err(registry_error))?,
        ))
    }

    /// Removes a leaf, and revokes its key, its invitation and its access tokens. `leaf` is its
    /// name, its key or its replica id.
    pub async fn lock_out(
        &self,
        caller: &Caller,
        leaf: &str,
    ) -> Result<LockOutReport, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, leaf)?;
        let audited = caller
            .begin(Role::Admin, "members lock-out")
            .with_entity(&id);
        let result = self.revoke_and_evict(leaf).await;
        audited.record(result)
    }

    async fn revoke_and_evict(&self, leaf: &str) -> Result<LockOutReport, ServiceError> {
        let registry = self.local.registry();
        // The name comes first, because a thief can choose one that looks like a replica id.
        let revoked = match registry.lock_out(leaf.to_owned()).await {
            Err(unknown @ RegistryError::UnknownLeaf(_)) => {
                let mut members = self.local.cluster.known_members().await.into_iter();
                let member = members.find(|member| member.replica.to_string() == leaf);
                registry
                    .lock_out(member.ok_or_else(|| registry_error(unknown))?.name)
                    .await
            }
            result => result,
        };
        let revoked = revoked.map_err(registry_error)?;
        let mut members = 0;
        if !revoked.has_namesake {
            // A leaf that hears of its eviction would enter the member list again.
            let deadline = Instant::now() + DISCONNECT_TIMEOUT;
            while Instant::now() < deadline && self.is_live_leaf(&revoked.name).await {
                sleep(DISCONNECT_PERIOD).await;
            }
            let evicted = registry.evict_leaves(&revoked.name).await;
            members = evicted.map_err(|error| ServiceError::Unavailable(error.to_string()))?;
        }
        Ok(LockOutReport {
            name: revoked.name,
            keys: revoked.keys,
            invitations: revoked.invitations,
            tokens: revoked.tokens,
            members,
            others: revoked.others.into_iter().collect(),
        })
    }

    async fn is_live_leaf(&self, name: &str) -> bool {
        let members = self.local.cluster.known_members().await;
        members
            .iter()
            .any(|member| member.leaf && member.alive && member.name == name)
    }

    /// Adds the metrics of invitations and joins.
    pub async fn measure(&self, out: &mut Exposition) {
        // Other metrics report a store that cannot be read.
        let registry = self.local.registry().read().await.unwrap_or_default();
        let now_ms = self.local.registry().time_ms(self.local.now_ms());
        let ids = registry.invitations.keys();
        let open = ids.filter(|id| registry.state(**id, now_ms) == InvitationState::Open);
        let help = "Invitations with which a machine can still join; 0 on a leaf";
        out.gauge("grapevine_invitations_open", help, to_f64(open.count()));
        let keys = registry.keys.values().filter(|entry| entry.is_valid_leaf());
        let help = "Keys of leaves that this hub accepts";
        out.gauge("grapevine_leaf_keys", help, to_f64(keys.count()));
        let help = "Invitations that were used too often, and names with several keys";
        out.gauge(
            "grapevine_join_conflicts",
            help,
            to_f64(registry.conflicts().len()),
        );
    }
}

fn registry_error(error: RegistryError) -> ServiceError {
    match error {
        RegistryError::NoSecret
        | RegistryError::NameOfHub(_)
        | RegistryError::LockOutOfHub(_)
        | RegistryError::ScopeConflict(_)
        | RegistryError::Full => ServiceError::conflict(None, error.to_string()),
        RegistryError::UnknownLeaf(_)
        | RegistryError::UnknownScope(_)
        | RegistryError::UnknownInvitation => ServiceError::NotFound(error.to_string()),
        RegistryError::AccessEnded => AccessEnded.into(),
        RegistryError::Store(error) => error.into(),
    }
}
