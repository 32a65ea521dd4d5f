//! All prefixes that users can write, and those whose quota an admin has set.

use std::{borrow::Cow, collections::BTreeSet, ops::ControlFlow, sync::Arc};

use grapevine_model::{Collection, Grant, GrantId, PrefixIndex, Right, RightTemplate, Role};
use grapevine_store::{Listing, StoreError};

use super::{
    lookup::{quota_prefix, writable},
    overrides::Overrides,
};
use crate::{Quotas, worker::blocking};

/// Each range needs a search in each partition. Above this number, a scan reads all keys instead.
const MAX_RANGES: usize = 100;

/// The prefixes of the access tokens, of the admins' quotas, and of `jwt_write`.
pub(super) struct UserPrefixes {
    /// The prefixes in rights that depend on no claim.
    fixed: BTreeSet<String>,
    index: PrefixIndex,
    templates: Vec<RightTemplate>,
    pub(super) overrides: Arc<Overrides>,
}

impl Quotas {
    /// Returns true if an access token or `jwt_write` gives a user exactly this prefix.
    pub async fn is_user_prefix(&self, prefix: &str) -> Result<bool, StoreError> {
        let prefixes = self.user_prefixes(&self.templates).await?;
        let mut templates = prefixes.templates.iter();
        Ok(prefixes.fixed.contains(prefix)
            || templates.any(|template| template.prefix_of(prefix) == Some(prefix)))
    }

    /// Reads the prefixes. `templates` is the setting `jwt_write` of the node that needs them.
    pub(super) async fn user_prefixes(
        &self,
        templates: &[String],
    ) -> Result<UserPrefixes, StoreError> {
        let snapshot = self.local.store.snapshot().without_damaged();
        let overrides = self.overrides.get(&snapshot)?;
        let templates: Vec<_> = templates
            .iter()
            .filter_map(|text| RightTemplate::parse(text))
            .collect();
        blocking(move || {
            let mut fixed = BTreeSet::new();
            let tokens = Listing::new(Collection::Tokens, "", None);
            snapshot.list(&tokens, &mut |id, entity| {
                let grant = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity));
                if let Some(grant) = grant.filter(|grant| grant.role() >= Role::Add) {
                    fixed.extend(writable(grant.scope()).map(quota_prefix));
                }
                ControlFlow::Continue(())
            })?;
            for template in &templates {
                let without_claims = template.expand(|_| &[]).unwrap_or_default();
                fixed.extend(without_claims.iter().map(quota_prefix));
            }
            let index = fixed.iter().chain(overrides.bytes.keys()).collect();
            Ok(UserPrefixes {
                fixed,
                index,
                templates,
                overrides,
            })
        })
        .await
    }
}

impl UserPrefixes {
    pub(super) fn is_empty(&self) -> bool {
        self.fixed.is_empty() && self.overrides.bytes.is_empty() && self.templates.is_empty()
    }

    /// Returns the prefixes for which a key counts.
    pub(super) fn matches<'a>(
        &'a self,
        collection: Collection,
        key: &'a str,
    ) -> BTreeSet<Cow<'a, str>> {
        let of_claims = self
            .templates
            .iter()
            .filter_map(|template| template.prefix_of(key));
        self.index
            .candidates(collection, key)
            .filter(|prefix| {
                self.fixed.contains(&**prefix) || self.overrides.bytes.contains_key(&**prefix)
            })
            .chain(of_claims.map(Cow::Borrowed))
            .collect()
    }

    /// Returns the starts of the keys that a scan must read. No key has two of them.
    pub(super) fn ranges(&self) -> Vec<&str> {
        let templates = self.templates.iter().map(RightTemplate::fixed_start);
        let mut starts: Vec<&str> = self
            .fixed
            .iter()
            .chain(self.overrides.bytes.keys())
            .map(String::as_str)
            .chain(templates)
            .collect();
        let has_whole_collection = starts
            .iter()
            .any(|start| Right::split_collection(start).1.is_empty());
        starts.sort_unstable();
        starts.dedup_by(|start, previous| start.starts_with(*previous));
        if has_whole_collection || starts.len() > MAX_RANGES {
            return vec![""];
        }
        starts
    }
}
