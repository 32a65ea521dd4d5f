//! Changes of the scopes of leaves, made by admins on hubs.

use std::collections::BTreeMap;

use grapevine_api::{LeafScope, ScopeBody, WritePrefixesBody, WritePrefixesReport};
use grapevine_cluster::registry::{InvitationState, PrefixAddition, RegistryError, WritePrefixes};
use grapevine_config::parse_name;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Collection, EntityId, Grant, Limit, Role, ScopePrefixes};
use grapevine_store::{StoreError, run_blocking};

use crate::{
    invitation_terms::{prefix_warnings, read_prefixes, scope_info},
    invitations::{Invitations, registry_error},
};

impl Invitations {
    /// Replaces the read prefixes of the leaf `name`.
    pub async fn set_scope(
        &self,
        caller: &Caller,
        name: &str,
        body: ScopeBody,
    ) -> Result<LeafScope, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let read = read_prefixes(&body.read, &[])?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, name)?;
        let unknown = |_| registry_error(RegistryError::UnknownScope(name.to_owned()));
        let name = parse_name(name).map_err(unknown)?;
        let audited = caller
            .audit()
            .begin(Role::Admin, "members scope")
            .with_entity(&id);
        let changed = self.local.registry().set_read_prefixes(name, read).await;
        Ok(scope_info(
            &audited.record(changed.map_err(registry_error))?,
        ))
    }

    /// Adds write prefixes to one leaf, or to all.
    pub async fn add_write_prefixes(
        &self,
        caller: &Caller,
        body: WritePrefixesBody,
    ) -> Result<WritePrefixesReport, ServiceError> {
        self.local.require_hub_admin(caller)?;
        if body.leaf.is_some() == body.all {
            return Err(ServiceError::invalid("leaf", "give either `leaf` or `all`"));
        }
        let prefixes = read_prefixes(&[], &body.write)?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, body.leaf.as_deref().unwrap_or("*"))?;
        let request = WritePrefixes {
            leaf: body.leaf,
            prefixes: prefixes.clone(),
            is_shared: body.shared,
            is_dry_run: body.dry_run,
        };
        let audited = (!body.dry_run).then(|| caller.audit().begin(Role::Admin, "members scope"));
        let result = self.local.registry().add_write_prefixes(request).await;
        let result = result.map_err(registry_error);
        let additions = match audited {
            Some(audited) => audited.with_entity(&id).record(result)?,
            None => result?,
        };
        let added = additions.iter();
        let added = added.map(|new| (new.scope.name().to_owned(), new.added.clone()));
        let added = added.collect();
        let grants = self.grants.clone();
        let tokens = run_blocking(move || {
            let lacking =
                grants.select(|grant| additions.iter().any(|new| lacks_prefix(grant, new)))?;
            let names = lacking
                .iter()
                .map(|grant| (grant.id().to_string(), grant.name().to_owned()));
            Ok(names.collect::<BTreeMap<_, _>>())
        });
        Ok(WritePrefixesReport {
            added,
            tokens: tokens.await.unwrap_or(Err(StoreError::Closed))?,
            invitations: self.invitations_without(&prefixes).await?,
            warnings: prefix_warnings(&prefixes).collect(),
        })
    }

    /// Returns the open invitations that give a new name a scope without `prefixes`.
    async fn invitations_without(
        &self,
        prefixes: &ScopePrefixes,
    ) -> Result<Vec<String>, ServiceError> {
        let now_ms = self.local.registry().time_ms(self.local.now_ms());
        let registry = self.local.registry().read().await?;
        let snapshot = self.local.store.snapshot();
        let lacking = registry.invitations.iter().filter(|(id, entry)| {
            let name = entry.terms.name.as_deref();
            let requested = name.map_or_else(|| prefixes.clone(), |name| prefixes.for_name(name));
            let lacks = |scope: &ScopePrefixes| {
                requested.write.iter().any(|new| !scope.write.contains(new))
            };
            registry.state(**id, now_ms) == InvitationState::Open
                && name.is_none_or(|name| snapshot.state().scope(name).is_none())
                && entry.terms.scope.as_ref().is_some_and(lacks)
        });
        Ok(lacking.map(|(id, _)| id.to_string()).collect())
    }
}

/// Returns true if a limited token writes at the leaf, but cannot write in a new prefix.
fn lacks_prefix(grant: &Grant, PrefixAddition { scope, added }: &PrefixAddition) -> bool {
    let Some(limits) = grant.scope().limits(Role::Add) else {
        return false;
    };
    let limits: Vec<&Limit> = limits.collect();
    let is_allowed = |new: &Limit| {
        limits
            .iter()
            .any(|limit| limit.contains(new) || new.contains(limit))
    };
    grant.role() >= Role::Add
        && scope.accepts(grant)
        && limits.iter().any(|limit| scope.writes_in(limit))
        && (added.iter()).any(|prefix| !ScopePrefixes::limits(prefix).iter().any(is_allowed))
}
