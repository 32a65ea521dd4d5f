//! Purges the data under a prefix, for example to erase an account.
//!
//! A purge makes ordinary deletions, page by page. So it works with a layout, devices learn of it,
//! and garbage collection later removes the keys too. A new epoch for each entity would also drop
//! the writes that are still on their way, but it would keep every key for ever.

use std::{collections::BTreeSet, sync::Arc};

use derive_more::Constructor;
use grapevine_api::{PurgeBody, PurgeReport};
use grapevine_data::{Caller, Clients, Command, ServiceError, Write};
use grapevine_model::{Collection, EntityId, FolderMembers, Limit, Right, Role, SharedFolders};
use grapevine_requests::Session;

use crate::{
    Jobs, UserRules,
    job::{Job, first_page},
};

/// Other writes run between two steps.
const ENTITIES_PER_STEP: usize = 500;
/// Maximum number of shared folders that a refusal names.
const MAX_NAMED_FOLDERS: usize = 20;

/// Erases the data under prefixes.
#[derive(Constructor)]
pub struct Purges {
    jobs: Jobs,
    clients: Arc<Clients>,
    user_rules: Arc<UserRules>,
    folders: Arc<SharedFolders>,
}

impl Purges {
    /// Purges a prefix, or the prefixes of a user. Returns the report and the new session token.
    /// After an error, the deletions so far stay, and the request can be repeated.
    pub async fn purge(
        &self,
        caller: &Caller,
        session: Session,
        body: PurgeBody,
    ) -> Result<(PurgeReport, String), ServiceError> {
        caller.rights().require(Role::Admin)?;
        let ranges = match (&body.prefix, &body.user) {
            (Some(prefix), None) => self.ranges_of_prefix(prefix)?,
            (None, Some(user)) => self.ranges_of_user(user).await?,
            _ => return Err(ServiceError::invalid("body", "give one of prefix and user")),
        };
        // A node that lacks the data would report that nothing is left.
        self.jobs.local.require_cluster()?;
        self.jobs.local.wait_until_caught_up().await?;
        let mut job = self.jobs.begin(caller, session);
        if !body.shared && !self.folders.is_empty() {
            self.refuse_shared_folders(&job, &ranges).await?;
        }
        let mut deleted = 0;
        for range in &ranges {
            let subject = EntityId::new(range.collection, range.prefix.clone())?;
            let audited = caller
                .audit()
                .begin(Role::Admin, "users purge")
                .with_entity(&subject);
            deleted += audited.record(self.purge_range(&mut job, range).await)?;
        }
        let prefixes: BTreeSet<_> = ranges.into_iter().map(|range| range.prefix).collect();
        let report = PurgeReport {
            prefixes: Vec::from_iter(prefixes),
            deleted,
        };
        Ok((report, job.finish().await?))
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
            None => {
                collection.is_of_users() && self.jobs.local.features.require(*collection).is_ok()
            }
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
            .clients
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

    /// Refuses to purge guards with members, because their folders have the work of other people.
    async fn refuse_shared_folders(
        &self,
        job: &Job<'_>,
        ranges: &[Limit],
    ) -> Result<(), ServiceError> {
        let now_ms = self.jobs.local.now_ms();
        let mut shared: Vec<String> = Vec::new();
        let prefixes: BTreeSet<_> = ranges.iter().map(|range| &range.prefix).collect();
        for prefix in prefixes {
            let mut request = first_page(prefix, ENTITIES_PER_STEP);
            loop {
                let folders = Arc::clone(&self.folders);
                let page = job.page(Collection::Maps, &mut request, move |id, entity| {
                    (folders.is_guard(id) && !FolderMembers::read(entity, now_ms).is_empty())
                        .then(|| format!("{}/", id.key()))
                });
                shared.extend(page.await?);
                if request.after.is_none() {
                    break;
                }
            }
        }
        if shared.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "nothing was deleted, because other users may have records in shared folders ({} in \
             all): {:?}; to delete these too, add --shared, or the field `shared`",
            shared.len(),
            &shared[..shared.len().min(MAX_NAMED_FOLDERS)]
        );
        Err(ServiceError::conflict(Some("shared"), detail))
    }

    /// Returns the number of deleted entities.
    async fn purge_range(&self, job: &mut Job<'_>, range: &Limit) -> Result<u64, ServiceError> {
        let collection = self.jobs.local.features.require_type(range.collection)?;
        let mut request = first_page(&range.prefix, ENTITIES_PER_STEP);
        let mut deleted = 0;
        loop {
            let limit = range.clone();
            let ids = job.page(range.collection, &mut request, move |id, entity| {
                (collection.has_data(id, entity) && limit.allows(id)).then(|| id.clone())
            });
            let writes = ids
                .await?
                .into_iter()
                .map(|id| Write::new(id, Command::Purge));
            deleted += job.write(writes.collect()).await?.len() as u64;
            if request.after.is_none() {
                return Ok(deleted);
            }
        }
    }
}
