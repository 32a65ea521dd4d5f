//! Filters of maps.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use serde_json::{Value, json};

/// The way in which a field is compared. Only `Ne` holds for a value of another type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operator {
    /// Equal. A missing field equals null.
    Eq,
    /// Not equal.
    Ne,
    /// Less.
    Lt,
    /// Less or equal.
    Lte,
    /// Greater.
    Gt,
    /// Greater or equal.
    Gte,
    /// Equal to one of the values in a list.
    In,
    /// The field is an array that has the value.
    Contains,
}

/// Comparisons of fields with values, which must all hold. It displays as the parameter `where`.
///
/// ```
/// use grapevine_api::{Operator, Where};
///
/// let upstairs = Where::default().and("site.floor", Operator::Gte, 2);
/// assert_eq!(upstairs.to_string(), r#"{"site.floor":{"gte":2}}"#);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Where(BTreeMap<String, BTreeMap<Operator, Value>>);

impl Where {
    /// Adds a comparison with a string, a number, a boolean or null; for `In`, with a list of
    /// them. It replaces an earlier one with the same field and operator. Dots in `field` lead into
    /// objects.
    #[must_use]
    pub fn and(mut self, field: &str, operator: Operator, value: impl Into<Value>) -> Self {
        let comparisons = self.0.entry(field.to_owned()).or_default();
        comparisons.insert(operator, value.into());
        self
    }
}

impl fmt::Display for Where {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", json!(self.0))
    }
}
