//! Invitations and lock-outs, managed by admins on hubs.

use std::{sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_access::{AccessEnded, Grants};
use grapevine_api::{InvitationDraft, LockOutReport, NewInvitation};
use grapevine_cluster::registry::{InvitationId, InvitationState, RegistryError};
use grapevine_data::{Caller, Page, PageBuilder, PageRequest, ServiceError, to_api};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_requests::LocalNode;
use grapevine_secret::{Invitation, InvitationSecret, NodeKind};
use grapevine_sharding::Router;
use grapevine_telemetry::metrics::{Exposition, to_f64};
use tokio::time::{Instant, sleep};

use crate::invitation_terms::{
    default_seeds, info, loopback_warning, prefix_warnings, read_seeds, read_terms,
};

/// A lock-out waits this long for the links of the leaf to close.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const DISCONNECT_PERIOD: Duration = Duration::from_millis(200);

/// Lets machines join the cluster, and locks leaves out.
#[derive(Constructor)]
pub struct Invitations {
    pub(super) local: Arc<LocalNode>,
    pub(super) grants: Grants,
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
        let audited = caller.audit().begin(Role::Admin, "invitations create");
        let audited = audited.with_entity(&id.entity_id());
        let registry = self.local.registry();
        let created = registry.invite(&secret, terms, self.local.now_ms()).await;
        let (entry, hub_key) = audited.record(created.map_err(registry_error))?;
        if let Some(name) = &entry.terms.name
            && !entry.replaces.is_empty()
        {
            warnings.push(format!(
                "a node has already joined as {name}; its key and its own access token end when \
                 another machine uses this invitation. The tokens from `token new --leaf {name}` \
                 stay valid, so after a theft first run `grapevine cluster forget {name} --revoke`"
            ));
        }
        match &entry.terms.scope {
            Some(scope) => warnings.extend(prefix_warnings(scope)),
            None if entry.terms.kind == NodeKind::Leaf && self.has_scopes() => {
                let warning = "this leaf gets all data, although other leaves have a scope; to \
                    limit it, revoke this invitation, and invite with --read and --write";
                warnings.push(warning.to_owned());
            }
            None => {}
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
            discover: node.discovers,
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
        let audited = caller.audit().begin(Role::Admin, "invitations revoke");
        let audited = audited.with_entity(&id.entity_id());
        let revoked = self.local.registry().revoke_invitation(id).await;
        audited.record(revoked.map_err(registry_error))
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
            .audit()
            .begin(Role::Admin, "members lock-out")
            .with_entity(&id);
        let result = self.revoke_and_evict(leaf).await;
        audited.record(result)
    }

    /// Lets the leaf `name` send its last writes and leave, and then locks it out. Ends nothing
    /// unless the leaf confirms that within `wait`.
    pub async fn close(
        &self,
        caller: &Caller,
        name: &str,
        wait: Duration,
    ) -> Result<LockOutReport, ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.local.require_cluster()?;
        let unconfirmed = |reason: &str| {
            ServiceError::NotConverged(format!(
                "the leaf {name} {reason}, so its key and its tokens still work; try again later, \
                 or give its unsent writes up with `grapevine cluster forget {name} --revoke`"
            ))
        };
        let mut members = self.local.cluster.known_members().await;
        members.retain(|member| member.leaf && member.name == name);
        let replica = match &members[..] {
            [] => {
                let mut entries = self.local.members_and_absent().await?.into_values();
                let is_absent = entries.any(|member| member.is_leaf && member.name == name);
                return Err(if is_absent {
                    unconfirmed("is not connected")
                } else {
                    registry_error(RegistryError::UnknownLeaf(name.to_owned()))
                });
            }
            [leaf] if leaf.alive => leaf.replica,
            [_] => return Err(unconfirmed("is not connected")),
            _ => return Err(unconfirmed("has several entries in the member list")),
        };
        let registry = self.local.registry();
        let requested = registry.set_closing(name, replica, true).await;
        requested.map_err(registry_error)?;
        let deadline = Instant::now() + wait;
        while !registry.has_left(name, replica).await? {
            if Instant::now() >= deadline {
                let withdrawn = registry.set_closing(name, replica, false).await;
                withdrawn.map_err(registry_error)?;
                return Err(unconfirmed(
                    "has not confirmed that the hubs have all its writes",
                ));
            }
            sleep(DISCONNECT_PERIOD).await;
        }
        // The leaf ends its link itself, when it knows that the hubs have its confirmation.
        self.wait_for_disconnect(name).await;
        self.lock_out(caller, name).await
    }

    async fn wait_for_disconnect(&self, name: &str) {
        let deadline = Instant::now() + DISCONNECT_TIMEOUT;
        while Instant::now() < deadline && self.is_live_leaf(name).await {
            sleep(DISCONNECT_PERIOD).await;
        }
    }

    async fn revoke_and_evict(&self, leaf: &str) -> Result<LockOutReport, ServiceError> {
        let registry = self.local.registry();
        // The name comes first, because a thief can choose one that looks like a replica id.
        let revoked = match registry.lock_out(leaf.to_owned()).await {
            Err(unknown @ RegistryError::UnknownLeaf(_)) => {
                let mut members = self.local.members_and_absent().await?.into_iter();
                let member = members.find(|(replica, _)| replica.to_string() == leaf);
                registry
                    .lock_out(member.ok_or_else(|| registry_error(unknown))?.1.name)
                    .await
            }
            result => result,
        };
        let revoked = revoked.map_err(registry_error)?;
        let mut members = 0;
        if !revoked.has_namesake {
            // A leaf that hears of its eviction would enter the member list again.
            self.wait_for_disconnect(&revoked.name).await;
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

    fn has_scopes(&self) -> bool {
        self.local.store.snapshot().state().scopes().is_some()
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

pub(super) fn registry_error(error: RegistryError) -> ServiceError {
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
