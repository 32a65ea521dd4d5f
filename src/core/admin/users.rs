//! Shows an admin who uses the most, and stores blocks and quotas.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use derive_more::Constructor;
use grapevine_access::{Grants, Users, user_rules};
use grapevine_api::{BlockBody, QuotaBody, RuleReport, UserInfo, UsersReport};
use grapevine_data::{Caller, ServiceError, to_api};
use grapevine_model::{EntityId, Grant, GrantId, Right, Role, UserRule};
use grapevine_requests::{LocalNode, QuotaUsage};

/// Maximum length of a list that is extended by the prefixes or users with a rule.
const MAX_ROWS: usize = 10_000;
const UNLIMITED: &str = "a token without a limit cannot be blocked; revoke it";

/// Sets the blocks and quotas of users, and reports their usage.
#[derive(Constructor)]
pub struct UserRules {
    local: Arc<LocalNode>,
    grants: Grants,
    users: Arc<Users>,
    usage: Arc<QuotaUsage>,
}

impl UserRules {
    /// Returns the `limit` largest prefixes and this node's busiest users, and those with a rule.
    pub async fn report(&self, caller: &Caller, limit: usize) -> Result<UsersReport, ServiceError> {
        caller.rights().require(Role::Admin)?;
        let prefixes = shortlist(self.usage.largest_prefixes().await?, limit, |info| {
            info.has_own_quota
        });
        let mut users = shortlist(self.users_by_requests().await?, limit, |info| {
            info.blocked_at.is_some()
        });
        for info in &mut users {
            info.token_name = self
                .token_of_user(&info.user)?
                .map(|grant| grant.name().to_owned());
        }
        Ok(UsersReport { prefixes, users })
    }

    async fn users_by_requests(&self) -> Result<Vec<UserInfo>, ServiceError> {
        let snapshot = self.local.store.snapshot();
        let blocks = self
            .local
            .long_read(move || Ok(user_rules(&snapshot, UserRule::Block)?))
            .await?;
        let mut users = BTreeMap::<String, UserInfo>::new();
        for (user, since_ms) in blocks {
            users.entry(user).or_default().blocked_at = Some(to_api::time(since_ms));
        }
        for counts in self.users.requests() {
            let info = users.entry(counts.name).or_default();
            info.requests += counts.requests;
            info.refused += counts.refused;
        }
        let mut users: Vec<_> = users
            .into_iter()
            .map(|(user, info)| UserInfo { user, ..info })
            .collect();
        users.sort_by_key(|info| Reverse(info.requests));
        Ok(users)
    }

    fn token_of_user(&self, user: &str) -> Result<Option<Grant>, ServiceError> {
        Ok(GrantId::parse(user).map_or(Ok(None), |id| self.grants.find(id))?)
    }

    /// Returns the access tokens whose name or id is `user`.
    pub(super) async fn tokens_named(&self, user: &str) -> Result<Vec<Grant>, ServiceError> {
        let grants = self.grants.clone();
        let user = user.to_owned();
        self.local.long_read(move || Ok(grants.named(&user)?)).await
    }

    /// Blocks or unblocks a user. A name stands for the JWTs with that `sub`, which other nodes may
    /// accept, and for all limited access tokens with that name.
    pub async fn set_block(
        &self,
        caller: &Caller,
        BlockBody { user, blocked }: BlockBody,
    ) -> Result<RuleReport, ServiceError> {
        self.local.require_hub_admin(caller)?;
        if blocked
            && self
                .token_of_user(&user)?
                .is_some_and(|grant| !grant.is_user())
        {
            return Err(ServiceError::invalid("user", UNLIMITED));
        }
        let named = self.tokens_named(&user).await?;
        let limited = named.iter().filter(|grant| grant.is_user());
        let tokens: Vec<_> = limited.map(|grant| grant.id().to_string()).collect();
        let subjects: BTreeSet<_> = tokens.iter().chain([&user]).collect();
        let mut known = self.users_by_requests().await?;
        known.retain(|info| subjects.contains(&info.user));
        let warning = if !blocked {
            let was_blocked = known.iter().any(|info| info.blocked_at.is_some());
            (!was_blocked).then(|| format!("nothing has changed: {user} was not blocked"))
        } else if named.len() > tokens.len() {
            Some(format!(
                "an access token named {user} still works: {UNLIMITED}"
            ))
        } else {
            let is_known = !tokens.is_empty() || known.iter().any(|info| info.requests > 0);
            (!is_known).then(|| format!(
                "this node knows no user or access token {user}; the block applies only to JWTs \
                 with exactly this sub"
            ))
        };
        let operation = if blocked {
            "users block"
        } else {
            "users unblock"
        };
        for subject in subjects {
            let id = rule_id(UserRule::Block, "user", subject)?;
            self.set_rule(caller, operation, id, blocked.then(|| self.local.now_ms()))
                .await?;
        }
        Ok(RuleReport { tokens, warning })
    }

    /// Sets the quota of a prefix, or restores the default.
    pub async fn set_quota(
        &self,
        caller: &Caller,
        body: QuotaBody,
    ) -> Result<RuleReport, ServiceError> {
        self.local.require_hub_admin(caller)?;
        let id = rule_id(UserRule::Quota, "prefix", &body.prefix)?;
        if let (Some(_), prefix) = Right::split_collection(&body.prefix)
            && !prefix.is_empty()
        {
            let detail = format!("a quota covers its prefix in all collections; write {prefix}");
            return Err(ServiceError::invalid("prefix", detail));
        }
        self.set_rule(caller, "users quota", id, body.bytes).await?;
        let prefix = body.prefix;
        let warning = (!self.usage.quotas.is_user_prefix(&prefix).await?).then(|| {
            format!(
                "the change is stored, but no user of this node has exactly the prefix {prefix}"
            )
        });
        Ok(RuleReport {
            tokens: Vec::new(),
            warning,
        })
    }

    async fn set_rule(
        &self,
        caller: &Caller,
        operation: &'static str,
        id: EntityId,
        value: Option<u64>,
    ) -> Result<(), ServiceError> {
        let _writing = self.local.begin_writing()?;
        let audited = caller.audit().begin(Role::Admin, operation);
        let audited = audited.with_entity(&id);
        let result = self
            .grants
            .for_request(caller.grant())
            .set_rule(id, value)
            .await;
        audited.record(result.map_err(ServiceError::from))
    }
}

fn rule_id(kind: UserRule, field: &str, subject: &str) -> Result<EntityId, ServiceError> {
    let id = kind.entity_id(subject).ok().filter(|_| !subject.is_empty());
    id.ok_or_else(|| ServiceError::invalid(field, format!("{field} is empty or too long")))
}

/// Returns the first `limit` rows, and the later ones that have a rule.
fn shortlist<T>(mut rows: Vec<T>, limit: usize, has_rule: impl Fn(&T) -> bool) -> Vec<T> {
    let rest = rows.split_off(limit.min(rows.len()));
    rows.extend(
        rest.into_iter()
            .filter(has_rule)
            .take(MAX_ROWS.saturating_sub(limit)),
    );
    rows
}
