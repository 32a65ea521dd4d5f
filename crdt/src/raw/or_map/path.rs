//! A path names a field of a map, or a member of a nested object in it.

use std::{borrow::Cow, fmt};

/// A field, and the members that lead from it to a nested value.
///
/// In the order of paths, all paths below one follow it directly.
///
/// ```
/// use grapevine_crdt::raw::Path;
///
/// let path = Path::from("checks").join("brakes");
/// assert!(path.names().eq(["checks", "brakes"]));
/// assert_eq!(path.to_string(), "6:checks6:brakes");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path<'a> {
    pub(super) field: &'a str,
    /// Each name follows its length and a colon, because a name may contain any character.
    pub(super) members: Cow<'a, str>,
}

impl<'a> From<&'a str> for Path<'a> {
    fn from(field: &'a str) -> Self {
        Self::new(field, "")
    }
}

impl<'a> Path<'a> {
    pub(super) const fn new(field: &'a str, members: &'a str) -> Self {
        let members = Cow::Borrowed(members);
        Self { field, members }
    }

    /// Returns the path of a member of the object at this path.
    #[must_use]
    pub fn join(&self, member: &str) -> Self {
        Self {
            field: self.field,
            members: format!("{}{}:{member}", self.members, member.len()).into(),
        }
    }

    /// Returns the name of the field at the top.
    #[must_use]
    pub const fn field(&self) -> &'a str {
        self.field
    }

    /// Returns true if this is a field at the top.
    #[must_use]
    pub fn is_field(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the name of the field, and then those of the members.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.field).chain(names(&self.members))
    }

    /// Returns the objects that this path leads through, each with the name of the next member.
    pub(super) fn steps(&self) -> impl Iterator<Item = (Self, &str)> {
        let mut object = Self::from(self.field);
        names(&self.members).map(move |name| {
            let member = object.join(name);
            (std::mem::replace(&mut object, member), name)
        })
    }

    /// Returns true if this is `other`, or a path below it.
    #[must_use]
    pub fn starts_with(&self, other: &Path<'_>) -> bool {
        self.field == other.field && self.members.starts_with(&*other.members)
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}:{}{}",
            self.field.len(),
            self.field,
            self.members
        )
    }
}

/// Reads the path at the start of `text`. Returns its field and its encoded members.
pub(super) fn parse(text: &str) -> Option<(&str, &str)> {
    let (field, members) = split_name(text)?;
    Some((field, members.strip_suffix(skip(members))?))
}

/// Returns what follows the encoded names at the start of `text`.
pub(super) fn skip(mut text: &str) -> &str {
    while let Some((_, rest)) = split_name(text) {
        text = rest;
    }
    text
}

/// Returns the names in encoded members.
pub(super) fn names(mut members: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (name, rest) = split_name(members)?;
        members = rest;
        Some(name)
    })
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let (length, rest) = text.split_once(':')?;
    rest.split_at_checked(length.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn path(names: &[String]) -> Path<'_> {
        let field = Path::from(&*names[0]);
        names[1..].iter().fold(field, |path, name| path.join(name))
    }

    proptest! {
        #[test]
        fn names_with_any_characters_stay_apart(
            one in vec("[01:=é]{0,2}", 1..4),
            other in vec("[01:=é]{0,2}", 1..3),
        ) {
            let key = format!("{}=1", path(&one));
            let (field, members) = parse(&key).expect("the key has a path");
            prop_assert!(Path::new(field, members).names().eq(&one));
            prop_assert_eq!(path(&one).starts_with(&path(&other)), one.starts_with(&other));
        }
    }
}
