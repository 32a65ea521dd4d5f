//! Preconditions: a write takes effect only if the entity is as its writer last saw it.

use std::fmt::Debug;

use grapevine_crdt::raw::Fence;
use serde::{Deserialize, Serialize};

use crate::{ServiceError, Tag};

impl Tag {
    /// The tag of a value, computed from its JSON.
    pub fn from_json(value: &impl Serialize) -> Result<Self, ServiceError> {
        Ok(Self::from_content(&crate::to_api::json(value)?))
    }
}

/// The tags that a precondition names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tags {
    /// Any tag: the entity exists.
    Any,
    /// One of these tags, without their quotes.
    Listed(Vec<String>),
}

impl Tags {
    /// Returns true if one of the tags is `current`.
    fn contain(&self, current: Option<&Tag>) -> bool {
        let (Self::Listed(tags), Some(current)) = (self, current) else {
            return current.is_some();
        };
        tags.iter().any(|tag| tag == current.text())
    }
}

/// The preconditions of an operation (RFC 9110, section 13).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preconditions {
    /// The entity must have one of these tags.
    pub if_match: Option<Tags>,
    /// The entity must have none of these tags.
    pub if_none_match: Option<Tags>,
    /// The client holds this lease, and no later holder has written.
    pub lease: Option<Fence>,
}

impl Preconditions {
    /// The precondition that the entity has `tag`.
    #[must_use]
    pub fn matching(tag: &Tag) -> Self {
        Self {
            if_match: Some(Tags::Listed(vec![tag.text().to_owned()])),
            ..Self::default()
        }
    }

    /// Returns true for `If-Match: *` without `If-None-Match`.
    pub(crate) const fn requires_only_existence(&self) -> bool {
        matches!(self.if_match, Some(Tags::Any)) && self.if_none_match.is_none()
    }

    /// Checks the preconditions of a write. `current` returns the tag of the stored entity, or
    /// `None` if there is none. It is called only if a precondition needs the tag.
    pub fn check_write(
        &self,
        current: impl FnOnce() -> Result<Option<Tag>, ServiceError>,
    ) -> Result<(), ServiceError> {
        if self.if_match.is_none() && self.if_none_match.is_none() {
            return Ok(());
        }
        let current = current()?;
        if self.is_unchanged(current.as_ref()) {
            return Err(failed("If-None-Match", current));
        }
        self.check_match(current.as_ref())
    }

    /// Checks that the entity has one of the tags that it must have.
    pub fn check_match(&self, current: Option<&Tag>) -> Result<(), ServiceError> {
        match &self.if_match {
            Some(tags) if !tags.contain(current) => Err(failed("If-Match", current.cloned())),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns true if the entity has a tag that it must not have. A reader that sent the tag has
    /// the entity already.
    #[must_use]
    pub fn is_unchanged(&self, current: Option<&Tag>) -> bool {
        let tags = self.if_none_match.as_ref();
        tags.is_some_and(|tags| tags.contain(current))
    }
}

fn failed(condition: &'static str, current: Option<Tag>) -> ServiceError {
    let condition = condition.to_owned();
    ServiceError::PreconditionFailed { condition, current }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_needs_the_current_tag() {
        let check = |current: Option<&str>| {
            let condition = Preconditions::matching(&Tag::new("a".to_owned()));
            condition.check_write(|| Ok(current.map(|text| Tag::new(text.to_owned()))))
        };
        let results = [Some("a"), Some("b"), None].map(|current| check(current).is_ok());
        assert_eq!(results, [true, false, false]);
    }

    #[test]
    fn any_tag_in_if_none_match_allows_only_a_creation() {
        let absent = Preconditions {
            if_match: None,
            if_none_match: Some(Tags::Any),
            lease: None,
        };
        assert!(absent.check_write(|| Ok(None)).is_ok());
        let current = Tag::new("a".to_owned());
        assert!(absent.check_write(|| Ok(Some(current))).is_err());
    }
}
