//! Access tokens, managed by admins.

use grapevine_api::{NewToken, RevokeAllBody, Ticket, TokenDraft, TokenInfo, TokenRights};
use grapevine_model::{Bearer, Collection, Grant, GrantId, Role};

use crate::{
    Caller, DataView, Page, PageRequest, Service, ServiceError,
    access::{GrantError, Grants, Principal, is_blocked},
    admin::token_rights::{grant_draft, info},
    data::to_api,
};

/// The creation of a token in the audit log.
const CREATE: &str = "tokens create";

impl Service {
    /// Creates an access token.
    pub async fn create_token(
        &self,
        caller: &Caller,
        draft: TokenDraft,
    ) -> Result<NewToken, ServiceError> {
        self.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.begin_writing()?;
        let now_ms = self.now_ms();
        let leaf = match draft.leaf.clone() {
            Some(name) => Some(self.leaf_binding(name).await?),
            None => None,
        };
        let draft = grant_draft(draft, now_ms)?;
        let grants = self.grants_for(caller);
        audit_creation(caller, CREATE, grants.create_for_leaf(draft, leaf, now_ms)).await
    }

    /// Creates the first access token. It has the role `admin`, and from then on every request
    /// needs a token.
    pub async fn create_first_token(&self, caller: &Caller) -> Result<NewToken, ServiceError> {
        self.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.begin_writing()?;
        let creating = self.grants.create_first(self.now_ms());
        audit_creation(caller, CREATE, creating).await
    }

    /// Suspends all access tokens except those that `body` keeps, also tokens that arrive later.
    /// Returns a new admin token.
    pub async fn revoke_all_tokens(
        &self,
        caller: &Caller,
        body: RevokeAllBody,
    ) -> Result<NewToken, ServiceError> {
        self.require_hub_admin(caller)?;
        self.check_token_creation().await?;
        let _writing = self.begin_writing()?;
        let keep: Option<_> = body.keep.iter().map(|id| GrantId::parse(id)).collect();
        let detail = "keep must be a list of token ids, as the list of tokens shows them";
        let keep = keep.ok_or_else(|| ServiceError::invalid("keep", detail))?;
        let grants = self.grants_for(caller);
        let revoking = grants.revoke_all(keep, self.now_ms());
        audit_creation(caller, "tokens revoke-all", revoking).await
    }

    /// Refuses to create a token that another cluster would accept later (invariant 31).
    async fn check_token_creation(&self) -> Result<(), ServiceError> {
        self.require_cluster()?;
        // A node may have founded a cluster of one before it got its seeds.
        if !self.grants.has_tokens()?
            && let Some(seed) = self.cluster.unjoined_seed().await
        {
            return Err(ServiceError::Unavailable(format!(
                "this node has not joined its seed {seed}, whose cluster would accept the token; \
                 connect it, or start it with --new-cluster"
            )));
        }
        Ok(())
    }

    /// Makes a suspended access token valid again. With `rights`, it must have exactly these.
    pub async fn confirm_token(
        &self,
        caller: &Caller,
        id: GrantId,
        rights: Option<TokenRights>,
    ) -> Result<TokenInfo, ServiceError> {
        self.require_hub_admin(caller)?;
        let _writing = self.begin_writing()?;
        let audited = caller.begin(Role::Admin, "tokens confirm");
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
            Ok(self.grants_for(caller).confirm(id).await?)
        };
        Ok(info(&audited.record(confirmed.await)?, false))
    }

    /// Refuses a stored write of a client whose token was revoked, suspended or blocked since.
    pub(crate) fn require_active_token(&self, caller: &Caller) -> Result<(), ServiceError> {
        let Some(grant) = caller.grant() else {
            return Ok(());
        };
        let id = grant.id();
        let is_active = match id {
            GrantId::User(_) => !is_blocked(&self.store.snapshot(), grant)?,
            GrantId::Token(_) => self.grants.is_active(id)?,
        };
        let refusal =
            || ServiceError::Forbidden(format!("the token {id} was revoked or is suspended"));
        is_active.then_some(()).ok_or_else(refusal)
    }

    /// Returns true if this node knows that an admin has blocked the client.
    #[must_use]
    pub fn has_blocked(&self, caller: &Caller) -> bool {
        caller
            .grant()
            .is_some_and(|grant| is_blocked(&self.store.snapshot(), grant).unwrap_or(false))
    }

    pub(super) fn grants_for(&self, caller: &Caller) -> Grants {
        self.grants
            .for_request(caller.grant().map(|grant| &**grant))
    }

    /// Lists the access tokens in the order of their ids.
    pub async fn tokens(
        &self,
        caller: &Caller,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.require(Role::Admin)?;
        let tokens = self.reader(caller, DataView::Local(self.store.snapshot()));
        let epoch = self.grants.epoch()?;
        let grants = self.grants.clone();
        let tokens = tokens.list(Collection::Tokens, request, move |_, id, _| {
            let grant = GrantId::parse(id.key()).map_or(Ok(None), |id| grants.find(id))?;
            let info = grant.map(|grant| info(&grant, grant.is_suspended(epoch)));
            info.as_ref().map(to_api::json).transpose()
        });
        tokens.await
    }

    /// Returns an access token.
    pub fn token(&self, caller: &Caller, id: GrantId) -> Result<TokenInfo, ServiceError> {
        caller.require(Role::Admin)?;
        let grant = self.grants.find(id)?.ok_or_else(no_token)?;
        let epoch = self.grants.epoch()?;
        Ok(info(&grant, grant.is_suspended(epoch)))
    }

    /// Creates a ticket, with which the client opens live streams for a short time.
    pub fn create_ticket(&self, caller: &Caller) -> Result<Ticket, ServiceError> {
        caller.require(Role::Read)?;
        let (ticket, expires_ms) = self.guard.ticket(&caller.principal, self.now_ms());
        let expires_at = to_api::time(expires_ms);
        Ok(Ticket { ticket, expires_at })
    }

    /// Revokes an access token.
    pub async fn revoke_token(&self, caller: &Caller, id: GrantId) -> Result<(), ServiceError> {
        self.require_hub_admin(caller)?;
        let _writing = self.begin_writing()?;
        let audited = caller.begin(Role::Admin, "tokens revoke");
        let audited = audited.with_entity(&id.entity_id());
        audited.record(match self.grants_for(caller).revoke(id).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(no_token()),
            Err(error) => Err(error.into()),
        })
    }
}

impl Caller {
    /// Returns the access token of the client. It says what the client may do.
    pub fn token(&self) -> Result<TokenInfo, ServiceError> {
        match &self.principal {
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
}

async fn audit_creation(
    caller: &Caller,
    operation: &'static str,
    creating: impl Future<Output = Result<(Grant, Bearer), GrantError>>,
) -> Result<NewToken, ServiceError> {
    let mut audited = caller.begin(Role::Admin, operation);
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

impl From<GrantError> for ServiceError {
    fn from(error: GrantError) -> Self {
        match error {
            GrantError::Invalid(error) => Self::invalid("body", error.to_string()),
            GrantError::NotFirst
            | GrantError::TooMany
            | GrantError::Replaced(_)
            | GrantError::NotMadeAsFirst
            | GrantError::PeersUnguarded => Self::conflict(None, error.to_string()),
            GrantError::Unknown(_) => Self::NotFound(error.to_string()),
            GrantError::AccessEnded(ended) => ended.into(),
            GrantError::Store(error) => error.into(),
            GrantError::NoRandomness(_) => Self::internal(error),
        }
    }
}
