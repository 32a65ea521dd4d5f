//! A prefix of keys in which `*` stands for one segment, such as `teams/*/orders/`.

use serde::{Deserialize, Serialize};

/// A prefix of keys. Each segment `*/` matches any text up to the next `/`, also an empty one.
/// A last segment `*` matches the rest of a key that has no further `/`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyPattern(String);

impl KeyPattern {
    /// Returns `None` if `text` is empty, or has a `*` that is not a whole segment.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        let mut segments = text.split_inclusive('/');
        let is_valid =
            segments.all(|segment| matches!(segment, "*/" | "*") || !segment.contains('*'));
        (is_valid && !text.is_empty()).then(|| Self(text.to_owned()))
    }

    /// Returns the pattern with its wildcards.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the text before the first wildcard. All matching keys begin with it.
    #[must_use]
    pub fn literal_prefix(&self) -> &str {
        self.0.split('*').next().unwrap_or_default()
    }

    /// Returns the beginning of `key` that matches, such as `teams/red/orders/`.
    #[must_use]
    pub fn prefix_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let mut literals = self.0.split('*');
        let mut rest = key.strip_prefix(literals.next()?)?;
        for literal in literals {
            // Only the last literal can be empty.
            if literal.is_empty() {
                return (!rest.contains('/')).then_some(key);
            }
            rest = rest[rest.find('/')?..].strip_prefix(literal)?;
        }
        Some(&key[..key.len() - rest.len()])
    }

    /// Returns true if the pattern ends in `*`, and so matches only the keys of one level.
    #[must_use]
    pub fn is_one_level(&self) -> bool {
        self.0.ends_with('*')
    }

    /// Returns true if `key` matches.
    #[must_use]
    pub fn matches(&self, key: &str) -> bool {
        self.prefix_of(key).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_exactly_one_segment() {
        let pattern = KeyPattern::new("t/*/o/").expect("it is valid");
        assert_eq!(pattern.prefix_of("t/red/o/1/2"), Some("t/red/o/"));
        assert!(pattern.matches("t//o/"));
        for key in ["t/o/1", "t/a/b/o/1", "t/red/o", "t/red", "x/t/a/o/"] {
            assert!(!pattern.matches(key), "{key}");
        }
    }
}
