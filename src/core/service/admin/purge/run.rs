//! Finds the entities of a purge, and writes their deletions.

use std::collections::BTreeSet;

use grapevine_api::{PurgeBody, PurgeReport};
use grapevine_model::{Collection, EntityId, Limit, Right, Role};

use super::command::has_data;
use crate::{Caller, Command, PageRequest, Service, ServiceError, Session, Write, Writes, cbor};

/// Other writes run between two steps.
const ENTITIES_PER_STEP: usize = 500;

impl Service {
    /// Purges a prefix, or the prefixes of a user. Returns the report and the new session token.
    /// After an error, the deletions so far stay, and the request can be repeated.
    pub async fn purge(
        &self,
        caller: &Caller,
        session: Session,
        body: PurgeBody,
    ) -> Result<(PurgeReport, String), ServiceError> {
        caller.require(Role::Admin)?;
        let ranges = match (&body.prefix, &body.user) {
            (Some(prefix), None) => self.ranges_of_prefix(prefix)?,
            (None, Some(user)) => self.ranges_of_user(user).await?,
            _ => return Err(ServiceError::invalid("body", "give one of prefix and user")),
        };
        // A node that lacks the data would report that nothing is left.
        self.local.require_cluster()?;
        self.local.wait_until_caught_up().await?;
        let mut written = Writes::default();
        let mut deleted = 0;
        for range in &ranges {
            let subject = EntityId::new(range.collection, range.prefix.clone())?;
            let audited = caller
                .begin(Role::Admin, "users purge")
                .with_entity(&subject);
            deleted += audited.record(
                self.purge_range(caller, &session, range, &mut written)
                    .await,
            )?;
        }
        let prefixes: BTreeSet<_> = ranges.into_iter().map(|range| range.prefix).collect();
        let report = PurgeReport {
            prefixes: Vec::from_iter(prefixes),
            deleted,
        };
        Ok((
            report,
            self.sessions.token_after(caller, session, written).await?,
        ))
    }

    fn ranges_of_prefix(&self, text: &str) -> Result<Vec<Limit>, ServiceError> {
        let (named, prefix) = Right::split_collection(text);
        let prefix = prefix
            .strip_suffix('*')
            .or(prefix.ends_with('/').then_some(prefix));
        let Some(prefix) = prefix.filter(|prefix| !prefix.is_empty()) else {
            let detail = "the prefix must be a text that ends with a slash, because users/ann \
                would also purge users/anna; if you want that, write users/ann*";
            return Err(ServiceError::invalid("prefix", detail));
        };
        let is_included = |collection: &Collection| match named {
            Some(named) => named == *collection,
            None => collection.is_of_users() && self.features.require(*collection).is_ok(),
        };
        let collections = Collection::ALL.into_iter().filter(is_included);
        Ok(collections
            .map(|collection| Limit::prefix(collection, prefix.to_owned()))
            .collect())
    }

    async fn ranges_of_user(&self, user: &str) -> Result<Vec<Limit>, ServiceError> {
        let refusal = |reason: &str| {
            ServiceError::invalid("user", format!("{reason}; purge each prefix instead"))
        };
        if let Some(token) = self.user_rules.tokens_named(user).await?.first() {
            let limits = token.scope().limits(Role::Add).into_iter().flatten();
            let prefixes: BTreeSet<_> = limits.map(|limit| &limit.prefix).collect();
            return Err(refusal(&format!(
                "{user} is an access token, and others may share its prefixes {prefixes:?}"
            )));
        }
        let issuer = self
            .issuer()
            .ok_or_else(|| refusal("this node accepts no JWTs"))?;
        let mut ranges = Vec::new();
        for template in issuer.right_templates() {
            let unknown = || refusal(&format!("{template} depends on other claims than sub"));
            ranges.extend(template.own_prefixes(user).ok_or_else(unknown)?);
        }
        if ranges.is_empty() {
            return Err(refusal("no prefix belongs to this user alone"));
        }
        Ok(Limit::disjoint(ranges))
    }

    /// Returns the number of deleted entities.
    async fn purge_range(
        &self,
        caller: &Caller,
        session: &Session,
        range: &Limit,
        written: &mut Writes,
    ) -> Result<u64, ServiceError> {
        self.features.require(range.collection)?;
        let mut request = PageRequest {
            prefix: range.prefix.clone(),
            after: None,
            limit: ENTITIES_PER_STEP,
        };
        let mut deleted = 0;
        loop {
            caller.check_valid()?;
            let reader = self.read(caller, session).await?;
            let range = range.clone();
            let page = reader.list(range.collection, request.clone(), move |_, id, entity| {
                (has_data(id, entity) && range.allows(id))
                    .then(|| cbor::to_vec(id))
                    .transpose()
            });
            let page = self.local.unless_closing(page).await??;
            let mut writes = Vec::new();
            for item in &page.items {
                writes.push(Write::new(cbor::decode(item)?, Command::Purge));
            }
            for reply in self.write_all(caller, session, writes, written).await? {
                reply?;
                deleted += 1;
            }
            if page.next.is_none() {
                return Ok(deleted);
            }
            request.after = page.next;
        }
    }
}
