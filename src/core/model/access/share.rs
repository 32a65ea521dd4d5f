//! Shared folders: the map `users/ann/boards/7` *guards* the folder `users/ann/boards/7/`, and its
//! field `members` says who may use that folder (invariant 45).
//!
//! A key shows its folder, so a request reads only the guards of the keys that it names. Nothing
//! lists the folders of a member. `docs/design/local-copy.md` has the rules.

use core::fmt;
use std::{borrow::Cow, collections::BTreeSet};

use grapevine_crdt::raw::Entity;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::right_template::escape;
use crate::{
    Collection, EntityId, KeyPattern, Limit, Right, RightTemplate, Role,
    file::FILES_SEGMENT,
    map::{Excerpt, guard::visible_roles, visible_guard},
};

/// The field of a guard. It maps names such as `email:bob@example.org` to a role.
pub(crate) const MEMBERS: &str = "members";
/// The role that ends a share.
pub(crate) const REVOKED: &str = "none";
/// The claim with the address of a user. A member's name has it without ASCII capitals.
pub const EMAIL_CLAIM: &str = "email";
const DEFAULT_CLAIMS: [&str; 2] = ["sub", EMAIL_CLAIM];
/// A share gives no topics and no contacts.
const SHARED_COLLECTIONS: [Collection; 4] = [
    Collection::Counters,
    Collection::Kv,
    Collection::Maps,
    Collection::Sets,
];

/// A value of the setting `jwt_share`, such as `users/*/boards/*/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderPattern(KeyPattern);

impl FolderPattern {
    /// Returns `None` unless `text` is a pattern that ends in `*/`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_valid = text.ends_with("*/") && !text.contains(['{', '}']);
        KeyPattern::new(text).filter(|_| is_valid).map(Self)
    }

    /// Returns true if one key can be in a folder of each.
    fn overlaps(&self, other: &Self) -> bool {
        let theirs = other.0.as_str().split_terminator('/');
        let mut pairs = self.0.as_str().split_terminator('/').zip(theirs);
        pairs.all(|(one, other)| one == other || one == "*" || other == "*")
    }
}

impl fmt::Display for FolderPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str())
    }
}

/// The reason why the setting `jwt_share` is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidShares {
    /// Nobody could write the guards of this pattern.
    #[error(
        "the pattern `{0}` of jwt_share must lie below a prefix of jwt_write that includes maps, \
         as `users/*/boards/*/` lies below `users/{{sub}}/`"
    )]
    WithoutOwner(String),
    /// The members of an outer folder could change the guards of the inner ones.
    #[error("the patterns `{0}` and `{1}` of jwt_share overlap; a key can be in only one folder")]
    Nested(String, String),
}

/// All folders that users can share. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct SharedFolders {
    kinds: Vec<FolderKind>,
    claims: Vec<String>,
}

#[derive(Clone, Debug)]
struct FolderKind {
    pattern: FolderPattern,
    /// The template that lets the owner write the guard.
    owner: RightTemplate,
    collections: Vec<Collection>,
}

impl SharedFolders {
    /// Takes the settings `jwt_share`, `jwt_write` and `jwt_share_claims`.
    pub fn new(
        patterns: &[FolderPattern],
        templates: &[RightTemplate],
        claims: &[String],
    ) -> Result<Self, InvalidShares> {
        let mut kinds: Vec<FolderKind> = Vec::new();
        for pattern in patterns {
            if let Some(other) = kinds.iter().find(|kind| kind.pattern.overlaps(pattern)) {
                let other = other.pattern.to_string();
                return Err(InvalidShares::Nested(other, pattern.to_string()));
            }
            let guards = pattern.0.as_str().trim_end_matches('/');
            let template_for = |collection: Collection| {
                let mut above = templates.iter();
                above.find(|template| template.includes(collection, guards))
            };
            let owner = template_for(Collection::Maps)
                .ok_or_else(|| InvalidShares::WithoutOwner(pattern.to_string()))?;
            let mut collections = SHARED_COLLECTIONS.to_vec();
            collections.retain(|collection| template_for(*collection).is_some());
            kinds.push(FolderKind {
                pattern: pattern.clone(),
                owner: owner.clone(),
                collections,
            });
        }
        let mut claims = claims.to_vec();
        if claims.is_empty() && !kinds.is_empty() {
            claims = DEFAULT_CLAIMS.map(str::to_owned).into();
        }
        Ok(Self { kinds, claims })
    }

    /// Returns the claims by which a guard can name its members.
    #[must_use]
    pub fn claims(&self) -> &[String] {
        &self.claims
    }

    /// Returns true if sharing is off.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    /// Returns the folder in which a key or a prefix lies.
    #[must_use]
    pub fn folder_of(&self, key: &str) -> Option<SharedFolder> {
        self.kinds.iter().find_map(|kind| {
            let prefix = kind.pattern.0.prefix_of(key)?;
            let guard = prefix.strip_suffix('/')?;
            Some(SharedFolder {
                prefix: prefix.to_owned(),
                owner_prefix: kind.owner.prefix_of(guard).unwrap_or_default().to_owned(),
                guard: EntityId::new(Collection::Maps, guard).ok()?,
                collections: kind.collections.clone(),
            })
        })
    }

    /// Returns true if the entity `id` guards a folder.
    #[must_use]
    pub fn is_guard(&self, id: &EntityId) -> bool {
        !self.is_empty()
            && id.collection() == Collection::Maps
            && self
                .folder_of(&format!("{}/", id.key()))
                .is_some_and(|folder| folder.guard == *id)
    }

    /// Returns the entity `id` as clients see it. That differs from `stored` only for a guard: see
    /// [`visible_guard`].
    #[must_use]
    pub fn visible<'a>(&self, id: &EntityId, stored: &'a Entity, now_ms: u64) -> Cow<'a, Entity> {
        if self.is_guard(id) {
            visible_guard(stored, now_ms)
        } else {
            Cow::Borrowed(stored)
        }
    }
}

/// One folder that its owner can share. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SharedFolder {
    /// It ends with a slash.
    pub prefix: String,
    /// The prefix whose quota pays for the folder, such as `users/ann/`.
    pub owner_prefix: String,
    /// The map with the members. It is outside the folder.
    pub guard: EntityId,
    /// The collections that a share gives.
    pub collections: Vec<Collection>,
}

impl SharedFolder {
    /// Returns the rights of the member `subject`, for a request that names `keys`.
    #[must_use]
    pub fn rights(&self, role: MemberRole, subject: &str, keys: &[&str]) -> Vec<Right> {
        let writable = match role {
            MemberRole::Read => BTreeSet::new(),
            MemberRole::Own => self.own_limits(subject, keys),
            MemberRole::Write => self.limits_under(&self.prefix).collect(),
        };
        let writable = writable.into_iter().map(|limit| (Role::Write, limit));
        let readable = self.limits_under(&self.prefix);
        let rights = writable.chain(readable.map(|limit| (Role::Read, limit)));
        rights.map(|(role, limit)| Right { role, limit }).collect()
    }

    /// Returns true if the role `own` lets the member `subject` write `key`. It must lie under
    /// `<folder>/<kind>/<subject>/`, but not among the files of the record `<kind>/<subject>`.
    #[must_use]
    pub fn is_own(&self, subject: &str, key: &str) -> bool {
        self.split_subfolder(subject, key)
            .is_some_and(|(_, rest)| !is_in_files(rest))
    }

    /// Returns ranges with all of `keys` that [`Self::is_own`] allows, and none of the others.
    fn own_limits(&self, subject: &str, keys: &[&str]) -> BTreeSet<Limit> {
        let split = |key| self.split_subfolder(subject, key);
        let inside: Vec<_> = keys.iter().copied().filter_map(split).collect();
        // One right for a whole subfolder keeps the checks of a large request cheap.
        if !inside.iter().any(|(_, rest)| is_in_files(rest)) {
            let subfolders = inside.iter().map(|(subfolder, _)| *subfolder);
            return subfolders
                .flat_map(|subfolder| self.limits_under(subfolder))
                .collect();
        }
        // A right cannot leave out a part of its prefix, so each key gets its own.
        let own = keys.iter().filter(|key| self.is_own(subject, key));
        own.flat_map(|key| {
            let collections = self.collections.iter();
            collections.map(move |collection| Limit::key(*collection, key))
        })
        .collect()
    }

    fn limits_under(&self, prefix: &str) -> impl Iterator<Item = Limit> {
        let collections = self.collections.iter();
        collections.map(move |collection| Limit::prefix(*collection, prefix.to_owned()))
    }

    /// Splits `key` after its start, if that is `<folder>/<kind>/<subject>/`.
    fn split_subfolder<'a>(&self, subject: &str, key: &'a str) -> Option<(&'a str, &'a str)> {
        let (kind, rest) = key.strip_prefix(&self.prefix)?.split_once('/')?;
        let (name, rest) = rest.split_once('/')?;
        // Those would be the files of the guard, and of the record `<folder>/<kind>`.
        let is_name = |segment: &str| !segment.is_empty() && segment != FILES_SEGMENT;
        let is_own = is_name(kind) && is_name(name) && name == escape(subject);
        is_own.then_some((key.strip_suffix(rest)?, rest))
    }
}

/// Returns true if `rest` follows the key of a record and a slash in the keys of its files.
fn is_in_files(rest: &str) -> bool {
    rest.split('/').next() == Some(FILES_SEGMENT)
}

/// The role of a member in a folder. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberRole {
    /// May read the folder.
    Read,
    /// May also write in the member's own subfolders: see [`SharedFolder::is_own`].
    Own,
    /// May write the whole folder.
    Write,
}

/// The field `members` of a guard. A load or another node can store anything there.
#[derive(Debug)]
pub struct FolderMembers(Value);

impl FolderMembers {
    /// A guard that is absent, deleted or expired has no members. A revocation wins over each write
    /// that had not seen it.
    #[must_use]
    pub fn read(guard: &Entity, now_ms: u64) -> Self {
        Self::read_some(guard, None, now_ms)
    }

    /// Returns the highest role of a user with these `names`. It decodes few other members.
    #[must_use]
    pub fn role_of(guard: &Entity, names: &[String], now_ms: u64) -> Option<MemberRole> {
        Self::read_some(guard, Some(names), now_ms).highest_role(names)
    }

    /// Returns the members before and after a local write. Both may lack those that it has not
    /// changed.
    #[must_use]
    pub fn read_change(before: &Entity, after: &Entity, now_ms: u64) -> [Self; 2] {
        let last_dots = before.last_dots();
        let earlier = last_dots.iter().map(|dot| (dot.replica, dot.seq)).collect();
        let excerpt =
            Excerpt::from_members(MEMBERS, [before, after], &after.delta(&earlier), now_ms);
        [before, after].map(|guard| Self::read_excerpt(guard, &excerpt, now_ms))
    }

    /// Returns the members in `excerpt`.
    pub(super) fn read_excerpt(guard: &Entity, excerpt: &Excerpt, now_ms: u64) -> Self {
        match excerpt {
            Excerpt::Members(_, names) => {
                let mut members = Self::read_some(guard, Some(names), now_ms);
                excerpt.trim(&mut members.0);
                members
            }
            Excerpt::Whole | Excerpt::Fields(_) => Self::read(guard, now_ms),
        }
    }

    /// With `names`, only the roles of these are right.
    fn read_some(guard: &Entity, names: Option<&[String]>, now_ms: u64) -> Self {
        Self(visible_roles(guard, names, now_ms, |_, _| {}))
    }

    /// Returns false if the guard is absent, or has no object in its field `members`.
    pub(crate) fn is_object(&self) -> bool {
        self.0.is_object()
    }

    /// Returns the role of one name.
    pub(crate) fn role(&self, name: &str) -> Option<MemberRole> {
        role(&self.0[name])
    }

    /// Returns true if the guard names nobody, not even with an ended share.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.as_object().is_none_or(serde_json::Map::is_empty)
    }

    /// Returns the highest role of a user with these `names`.
    pub(crate) fn highest_role(&self, names: &[String]) -> Option<MemberRole> {
        names.iter().filter_map(|name| self.role(name)).max()
    }

    /// Returns true if the share of `name` has ended.
    pub(crate) fn is_revoked(&self, name: &str) -> bool {
        self.0[name] == REVOKED
    }

    /// Returns the names that have a higher role here than in `other`.
    pub fn above<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        let entries = self.0.as_object().into_iter().flatten();
        entries.filter_map(|(name, value)| (role(value) > role(&other.0[name])).then_some(name))
    }
}

pub(crate) fn role(value: &Value) -> Option<MemberRole> {
    match value.as_str() {
        Some("read") => Some(MemberRole::Read),
        Some("own") => Some(MemberRole::Own),
        Some("write") => Some(MemberRole::Write),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(patterns: &[&str], templates: &[&str]) -> Result<SharedFolders, InvalidShares> {
        let pattern = |text: &&str| FolderPattern::parse(text).expect("the pattern is valid");
        let template = |text: &&str| RightTemplate::parse(text).expect("the template is valid");
        let patterns: Vec<_> = patterns.iter().map(pattern).collect();
        let templates: Vec<_> = templates.iter().map(template).collect();
        SharedFolders::new(&patterns, &templates, &[])
    }

    #[test]
    fn a_pattern_ends_in_a_wildcard_and_a_slash() {
        for text in ["users/*/boards/", "users/*", "b*/", "users/{sub}/*/", ""] {
            assert_eq!(FolderPattern::parse(text), None, "{text}");
        }
    }

    #[test]
    fn somebody_must_be_able_to_write_the_guards() {
        for (pattern, template) in [
            ("users/*/", "users/{sub}/"),
            ("teams/*/boards/*/", "users/{sub}/"),
            ("*/*/boards/*/", "users/{sub}/"),
            ("users/*/boards/*/", "kv:users/{sub}/"),
        ] {
            let error = folders(&[pattern], &[template]).expect_err(pattern);
            assert_eq!(error, InvalidShares::WithoutOwner(pattern.to_owned()));
        }
    }

    #[test]
    fn patterns_do_not_nest() {
        let boards = "users/*/boards/*/";
        for other in [boards, "users/*/*/", "users/ann/boards/7/lists/*/"] {
            let error = folders(&[boards, other], &["users/{sub}/"]).expect_err(other);
            assert!(matches!(error, InvalidShares::Nested(..)), "{other}");
        }
        assert!(folders(&[boards, "users/*/lists/*/"], &["users/{sub}/"]).is_ok());
    }

    #[test]
    fn a_folder_has_the_collections_of_its_templates_and_not_its_guard() {
        let templates = ["maps:users/{sub}/", "kv:users/{sub}/", "sets:teams/{team}/"];
        let all = folders(&["users/*/boards/*/"], &templates).expect("the settings are valid");
        let folder = all.folder_of("users/ann/boards/7/cards/1");
        let folder = folder.expect("the card is in a folder");
        assert_eq!(folder.prefix, "users/ann/boards/7/");
        assert_eq!(folder.owner_prefix, "users/ann/");
        assert_eq!(folder.collections, [Collection::Kv, Collection::Maps]);
        assert!(all.is_guard(&folder.guard));
        assert_eq!(all.folder_of(folder.guard.key()), None);
    }
}
