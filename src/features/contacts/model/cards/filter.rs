//! Filters for cards (RFC 6352, section 10.5): which properties a card must have, with which
//! values.

use crate::vcard::{
    head::split_line,
    text::{split_unquoted, unescaped},
};

/// How a text is compared. Upper and lower case are the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MatchKind {
    /// The whole value.
    Equals,
    /// A part of the value.
    #[default]
    Contains,
    /// The beginning of the value.
    StartsWith,
    /// The end of the value.
    EndsWith,
}

/// A text that a value must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextMatch {
    /// The text, in lower case.
    pub text: String,
    /// How it is compared.
    pub kind: MatchKind,
    /// Whether the value must not have it.
    pub negate: bool,
}

/// The condition for one parameter, such as `TYPE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParameterFilter {
    /// The name, in upper case.
    pub name: String,
    /// Whether the parameter must be missing.
    pub is_missing: bool,
    /// The text that it must have.
    pub text: Option<TextMatch>,
}

/// The condition for one property, such as `EMAIL`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PropertyFilter {
    /// The name, in upper case.
    pub name: String,
    /// Whether the property must be missing.
    pub is_missing: bool,
    /// Whether all conditions must hold, or any of them.
    pub needs_all: bool,
    /// The texts that its value must have.
    pub texts: Vec<TextMatch>,
    /// The conditions for its parameters.
    pub parameters: Vec<ParameterFilter>,
}

/// The condition for a card. Without properties, it takes all cards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CardFilter {
    /// Whether all conditions must hold, or any of them.
    pub needs_all: bool,
    /// The conditions for its properties.
    pub properties: Vec<PropertyFilter>,
}

impl CardFilter {
    /// Returns true if the filter matches the card with this text.
    #[must_use]
    pub fn matches(&self, card: &str) -> bool {
        if self.properties.is_empty() {
            return true;
        }
        let card = card.replace("\r\n ", "");
        let lines: Vec<(String, &str, &str)> = card.lines().filter_map(parts).collect();
        let matches = |filter: &PropertyFilter| {
            let mut named = lines.iter().filter(|(name, ..)| *name == filter.name);
            if filter.is_missing {
                return named.next().is_none();
            }
            named.any(|(_, parameters, value)| filter.matches(parameters, value))
        };
        holds(self.needs_all, self.properties.iter().map(matches))
    }
}

impl PropertyFilter {
    fn matches(&self, parameters: &str, value: &str) -> bool {
        if self.texts.is_empty() && self.parameters.is_empty() {
            return true;
        }
        let value = unescaped(value);
        let texts = self.texts.iter().map(|text| text.matches(&value));
        let parameters = self
            .parameters
            .iter()
            .map(|filter| filter.matches(parameters));
        holds(self.needs_all, texts.chain(parameters))
    }
}

impl ParameterFilter {
    fn matches(&self, parameters: &str) -> bool {
        let values = split_unquoted(parameters, ';').filter_map(|parameter| {
            let (name, value) = parameter.split_once('=')?;
            name.eq_ignore_ascii_case(&self.name)
                .then(|| value.trim_matches('"'))
        });
        let mut values = values.flat_map(|value| value.split(',')).peekable();
        if self.is_missing || values.peek().is_none() {
            return self.is_missing == values.peek().is_none();
        }
        let text = self.text.as_ref();
        text.is_none_or(|text| values.any(|value| text.matches(value)))
    }
}

impl TextMatch {
    fn matches(&self, value: &str) -> bool {
        let value = value.to_lowercase();
        let found = match self.kind {
            MatchKind::Equals => value == self.text,
            MatchKind::Contains => value.contains(&self.text),
            MatchKind::StartsWith => value.starts_with(&self.text),
            MatchKind::EndsWith => value.ends_with(&self.text),
        };
        found != self.negate
    }
}

fn holds(all: bool, mut conditions: impl Iterator<Item = bool>) -> bool {
    if all {
        conditions.all(|holds| holds)
    } else {
        conditions.any(|holds| holds)
    }
}

/// Splits a line into the name of its property, its parameters and its value.
fn parts(line: &str) -> Option<(String, &str, &str)> {
    let (head, value) = split_line(line)?;
    let (name, parameters) = head.split_once(';').unwrap_or((head, ""));
    let name = name.rsplit('.').next()?;
    Some((name.to_ascii_uppercase(), parameters, value))
}
