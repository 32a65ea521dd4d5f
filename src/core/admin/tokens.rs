//! Access tokens, managed by admins.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_access::{GrantError, Grants, Principal, is_blocked};
use grapevine_api::{NewToken, RevokeAllBody, Ticket, TokenDraft, TokenInfo, TokenRights};
use grapevine_data::{Caller, DataView, Page, PageRequest, Reader, ServiceError, to_api};
use grapevine_model::{Bearer, Collection, Grant, GrantId, LeafBinding, Role};
use grapevine_requests::LocalNode;

use crate::{grant_draft, token_rights::info};

/// The creation of a token in the audit log.
const CREATE: &str = "tokens create";

/// Creates, lists and revokes access tokens.
#[derive(Constructor)]
pub struct Tokens {
    local: Arc<LocalNode>,
    grants: Grants,
}

impl Tokens {
    /// Creates an access token.
    pub async fn create(
        &self,
        caller: &Caller,
        draft: TokenDraft,
    ) -> Result<NewToken, ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.local.begin_writing()?;
        let now_ms = self.local.now_ms();
        let leaf = match draft.leaf.clone() {
            Some(name) => Some(self.leaf_binding(name).await?),
            None => None,
        };
        let draft = grant_draft(draft, now_ms)?;
        let grants = self.grants.for_request(caller.grant());
        audit_creation(caller, CREATE, grants.create_for_leaf(draft, leaf, now_ms)).await
    }

    /// Creates the first access token. It has the role `admin`, and from then on every request
    /// needs a token.
    pub async fn create_first(&self, caller: &Caller) -> Result<NewToken, ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.local.begin_writing()?;
        let creating = self.grants.create_first(self.local.now_ms());
        audit_creation(caller, CREATE, creating).await
    }

    /// Suspends all access tokens except those that `body` keeps, also tokens that arrive later.
    /// Returns a new admin token.
    pub async fn revoke_all(
        &self,
        caller: &Caller,
        body: RevokeAllBody,
    ) -> Result<NewToken, ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.local.begin_writing()?;
        let keep: Option<_> = body.keep.iter().map(|id| GrantId::parse(id)).collect();
        let detail = "keep must be a list of token ids, as the list of tokens shows them";
        let keep = keep.ok_or_else(|| ServiceError::invalid("keep", detail))?;
        let grants = self.grants.for_request(caller.grant());
        let revoking = grants.revoke_all(keep, self.local.now_ms());
        audit_creation(caller, "tokens revoke-all", revoking).await
    }

    /// Refuses to create a token that another cluster would accept later (invariant 31).
    async fn check_token_creation(&self) -> Result<(), ServiceError> {
        self.local.require_cluster()?;
        // A node may have founded a cluster of one before it got its seeds.
        if !self.grants.has_tokens()?
            && let Some(seed) = self.local.cluster.unjoined_seed().await
        {
            return Err(ServiceError::Unavailable(format!(
                "this node has not joined its seed {seed}, whose cluster would accept the token; \
                 connect it, or start it with --new-cluster"
            )));
        }
        Ok(())
    }

    /// Finds the leaf for a new access token. With a mistyped name, the token would never end.
    async fn leaf_binding(&self, name: String) -> Result<LeafBinding, ServiceError> {
        let registry = self.local.registry().read().await?;
        let owner = registry
            .owners(&name)
            .find(|(_, entry)| entry.is_valid_leaf());
        let key = owner.map(|(key, _)| *key.bytes());
        let now_ms = self.local.registry().time_ms(self.local.now_ms());
        if key.is_none() && !registry.is_invited(&name, now_ms) {
            let detail = format!("no leaf has the name {name:?}; invite it first");
            return Err(ServiceError::invalid("leaf", detail));
        }
        Ok(LeafBinding { name, key })
    }

    /// Makes a suspended access token valid again. With `rights`, it must have exactly these.
    pub async fn confirm(
        &self,
        caller: &Caller,
        id: GrantId,
        rights: Option<TokenRights>,
    ) -> Result<TokenInfo, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let _writing = self.local.begin_writing()?;
        let audited = caller.audit().begin(Role::Admin, "tokens confirm");
        let audited = audited.with_entity(&id.entity_id());
        let confirmed = async {
            let grant = self.grants.find(id)?.ok_or_else(no_token)?;
            if rights
                .as_ref()
                .is_some_and(|rights| *rights != info(&grant, true).into())
            {
                let detail =
                    "the token has other rights than these; if a thief has changed them, revoke it";
                return Err(ServiceError::conflict(None, detail));
            }
            Ok(self.grants.for_request(caller.grant()).confirm(id).await?)
        };
        Ok(info(&audited.record(confirmed.await)?, false))
    }

    /// Returns true if this node knows that an admin has blocked the client.
    #[must_use]
    pub fn has_blocked(&self, caller: &Caller) -> bool {
        caller
            .grant()
            .is_some_and(|grant| is_blocked(&self.local.store.snapshot(), grant).unwrap_or(false))
    }

    /// Lists the access tokens in the order of their ids.
    pub async fn list(&self, caller: &Caller, request: PageRequest) -> Result<Page, ServiceError> {
        caller.rights().require(Role::Admin)?;
        let tokens = Reader::new(caller, DataView::Local(self.local.store.snapshot()));
        let epoch = self.grants.epoch()?;
        let grants = self.grants.clone();
        let tokens = tokens.without_read_audit();
        let tokens = tokens.list(Collection::Tokens, request, move |_, id, _| {
            let grant = GrantId::parse(id.key()).map_or(Ok(None), |id| grants.find(id))?;
            let info = grant.map(|grant| info(&grant, grant.is_suspended(epoch)));
            info.as_ref().map(to_api::json).transpose()
        });
        tokens.await
    }

    /// Returns an access token.
    pub fn get(&self, caller: &Caller, id: GrantId) -> Result<TokenInfo, ServiceError> {
        caller.rights().require(Role::Admin)?;
        let grant = self.grants.find(id)?.ok_or_else(no_token)?;
        let epoch = self.grants.epoch()?;
        Ok(info(&grant, grant.is_suspended(epoch)))
    }

    /// Revokes an access token.
    pub async fn revoke(&self, caller: &Caller, id: GrantId) -> Result<(), ServiceError> {
        self.local.require_hub_admin(caller)?;
        let _writing = self.local.begin_writing()?;
        let audited = caller.audit().begin(Role::Admin, "tokens revoke");
        let audited = audited.with_entity(&id.entity_id());
        audited.record(
            match self.grants.for_request(caller.grant()).revoke(id).await {
                Ok(true) => Ok(()),
                Ok(false) => Err(no_token()),
                Err(error) => Err(error.into()),
            },
        )
    }
}

impl Tokens {
    /// Returns the access token of the client. It says what the client may do.
    pub fn own_token(caller: &Caller) -> Result<TokenInfo, ServiceError> {
        match &caller.principal {
            Principal::By(grant) => Ok(info(grant, false)),
            Principal::User(user) => Ok(TokenInfo {
                issuer: Some(user.issuer().to_owned()),
                ..info(user.grant(), false)
            }),
            Principal::Open | Principal::Owner => {
                let detail = "this request has no token, and needs none";
                Err(ServiceError::NotFound(detail.to_owned()))
            }
        }
    }

    /// Creates a ticket, with which the client opens live streams for a short time.
    pub fn create_ticket(caller: &Caller) -> Result<Ticket, ServiceError> {
        caller.rights().require(Role::Read)?;
        let now_ms = caller.clock.unix_ms();
        let (ticket, expires_ms) = caller.guard.ticket(&caller.principal, now_ms);
        let expires_at = to_api::time(expires_ms);
        Ok(Ticket { ticket, expires_at })
    }
}

async fn audit_creation(
    caller: &Caller,
    operation: &'static str,
    creating: impl Future<Output = Result<(Grant, Bearer), GrantError>>,
) -> Result<NewToken, ServiceError> {
    let mut audited = caller.audit().begin(Role::Admin, operation);
    let result = creating.await.map_err(ServiceError::from);
    if let Ok((grant, _)) = &result {
        audited = audited.with_entity(&grant.id().entity_id());
    }
    let (grant, bearer) = audited.record(result)?;
    Ok(NewToken {
        info: info(&grant, false),
        token: bearer.to_text(),
    })
}

fn no_token() -> ServiceError {
    ServiceError::NotFound("there is no token with this id, or it was revoked".to_owned())
}
