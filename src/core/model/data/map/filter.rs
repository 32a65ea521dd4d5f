//! Filters: comparisons of fields with values, which must all hold.
//!
//! A filter means the same in the local copy of the JavaScript client. Both are tested with the
//! cases in `clients/javascript/tests/filter_cases.json`.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map as Object, Value};

use super::{
    Map,
    term::{index_term, is_shared_term, term},
};
use crate::data::exact_json::check_exact_json;

const MAX_COMPARISONS: usize = 32;
const MAX_FILTER_BYTES: usize = 8 * 1_024;

/// The reason why a filter is refused. The text follows the word `where`. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFilter(String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Operator {
    Eq,
    Ne,
    Lt,
    Lte,
    Gt,
    Gte,
    In,
    Contains,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Comparison {
    path: String,
    operator: Operator,
    /// Only `in` can have another number of values than one.
    values: Vec<Value>,
    /// The terms of the whole values, sorted.
    terms: Vec<Vec<u8>>,
}

impl Comparison {
    fn new(path: &str, operator: &str, value: &Value) -> Result<Self, InvalidFilter> {
        let operator = match operator {
            "eq" => Operator::Eq,
            "ne" => Operator::Ne,
            "lt" => Operator::Lt,
            "lte" => Operator::Lte,
            "gt" => Operator::Gt,
            "gte" => Operator::Gte,
            "in" => Operator::In,
            "contains" => Operator::Contains,
            _ => {
                return Err(InvalidFilter(format!(
                    "has no operator {operator}: use eq, ne, lt, lte, gt, gte, in or contains, \
                     or the path \"{path}.{operator}\" for a nested field"
                )));
            }
        };
        let values = if operator == Operator::In {
            let detail = || InvalidFilter(format!("needs a list for the operator in of {path}"));
            value.as_array().ok_or_else(detail)?.clone()
        } else {
            vec![value.clone()]
        };
        if values
            .iter()
            .any(|value| value.is_array() || value.is_object())
        {
            return Err(InvalidFilter(format!(
                "needs a string, a number, a boolean or null for {path}; for one of several \
                 values, use {{\"in\": [...]}}"
            )));
        }
        let mut terms: Vec<_> = values.iter().map(|value| term(value, usize::MAX)).collect();
        terms.sort_unstable();
        Ok(Self {
            path: path.to_owned(),
            operator,
            values,
            terms,
        })
    }

    /// Only `ne` holds for a value of another type.
    fn holds(&self, actual: &Value) -> bool {
        // The rest of a string that is longer than the filter cannot change the result.
        let is_listed = |value| {
            self.terms
                .binary_search(&term(value, MAX_FILTER_BYTES))
                .is_ok()
        };
        let has_order = |is_expected: fn(Ordering) -> bool| {
            let bound = &self.terms[0];
            let actual = term(actual, bound.len());
            actual[0] == bound[0] && is_expected(actual.cmp(bound))
        };
        match self.operator {
            Operator::Eq => has_order(Ordering::is_eq),
            Operator::Ne => !has_order(Ordering::is_eq),
            Operator::Lt => has_order(Ordering::is_lt),
            Operator::Lte => has_order(Ordering::is_le),
            Operator::Gt => has_order(Ordering::is_gt),
            Operator::Gte => has_order(Ordering::is_ge),
            Operator::In => is_listed(actual),
            Operator::Contains => actual.as_array().into_iter().flatten().any(is_listed),
        }
    }

    fn index_range(&self) -> Option<Range<Vec<u8>>> {
        let before = index_term(self.values.first()?);
        let after = [&before[..], &[u8::MAX]].concat();
        let type_start = vec![before[0]];
        let type_end = vec![before[0] + 1];
        Some(match self.operator {
            Operator::Ne | Operator::In | Operator::Contains => return None,
            Operator::Eq => before..after,
            Operator::Lt if !is_shared_term(&before) => type_start..before,
            Operator::Gt if !is_shared_term(&before) => after..type_end,
            Operator::Lt | Operator::Lte => type_start..after,
            Operator::Gt | Operator::Gte => before..type_end,
        })
    }
}

/// A filter of maps, such as `{"status": "open", "site.floor": {"gte": 2}}`. The default matches
/// every map. It is serialized as its text.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FieldFilter {
    text: String,
    comparisons: Vec<Comparison>,
}

impl FieldFilter {
    /// Parses the JSON text of a filter.
    pub fn parse(text: &str) -> Result<Self, InvalidFilter> {
        let too_large = || {
            InvalidFilter(format!(
                "must have at most {MAX_COMPARISONS} comparisons and {MAX_FILTER_BYTES} bytes"
            ))
        };
        if text.len() > MAX_FILTER_BYTES {
            return Err(too_large());
        }
        let fields: Object<String, Value> = serde_json::from_str(text).map_err(|_| {
            InvalidFilter(r#"must be a JSON object such as {"status": "open"}"#.to_owned())
        })?;
        check_exact_json(text.as_bytes()).map_err(|error| InvalidFilter(error.to_string()))?;
        let mut comparisons = Vec::new();
        for (path, value) in &fields {
            match value {
                Value::Object(operators) if !operators.is_empty() => {
                    for (operator, value) in operators {
                        comparisons.push(Comparison::new(path, operator, value)?);
                    }
                }
                value => comparisons.push(Comparison::new(path, "eq", value)?),
            }
        }
        let text = Value::Object(fields).to_string();
        if comparisons.len() > MAX_COMPARISONS || text.len() > MAX_FILTER_BYTES {
            return Err(too_large());
        }
        Ok(Self { text, comparisons })
    }

    /// Returns the filter as compact JSON.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns true if the filter has no comparisons.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.comparisons.is_empty()
    }

    /// Returns the field at the top of a map that each comparison reads.
    pub fn field_names(&self) -> impl Iterator<Item = &str> {
        let comparisons = self.comparisons.iter();
        comparisons.filter_map(|comparison| comparison.path.split('.').next())
    }

    /// Returns true if all comparisons hold. It decodes only the fields that they name, each once.
    #[must_use]
    pub fn matches(&self, map: &Map<'_>) -> bool {
        let mut fields = BTreeMap::new();
        self.comparisons.iter().all(|comparison| {
            let mut names = comparison.path.split('.');
            let name = names.next().unwrap_or_default();
            let field: &Value = fields.entry(name).or_insert_with(|| map.value_at(name));
            comparison.holds(names.fold(field, |value, name| &value[name]))
        })
    }

    /// Like [`Self::matches`], for the fields of a map as a JSON object.
    #[must_use]
    pub fn matches_json(&self, fields: &Value) -> bool {
        self.comparisons.iter().all(|comparison| {
            let names = comparison.path.split('.');
            comparison.holds(names.fold(fields, |value, name| &value[name]))
        })
    }

    /// Returns each field that the filter compares, once.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        let fields = self
            .comparisons
            .chunk_by(|one, other| one.path == other.path);
        fields.map(|comparisons| comparisons[0].path.as_str())
    }

    /// Returns the terms that a match can have in the index of `path`, if the filter lists them.
    #[must_use]
    pub fn index_terms(&self, path: &str) -> Option<BTreeSet<Vec<u8>>> {
        self.comparisons_of(path)
            .find(|comparison| matches!(comparison.operator, Operator::Eq | Operator::In))
            .map(|comparison| comparison.values.iter().map(index_term).collect())
    }

    /// Returns the term that every match has in the index of `path`, if there is only one.
    #[must_use]
    pub fn only_term(&self, path: &str) -> Option<Vec<u8>> {
        self.index_terms(path)
            .filter(|terms| terms.len() == 1)?
            .pop_first()
    }

    /// Returns the part of the index of `path` that has all matches; `None` for the whole index.
    /// The bounds apply to a term with a key after it. The start may be greater than the end.
    #[must_use]
    pub fn index_range(&self, path: &str) -> Option<Range<Vec<u8>>> {
        self.comparisons_of(path)
            .filter_map(Comparison::index_range)
            .reduce(|one, other| one.start.max(other.start)..one.end.min(other.end))
    }

    fn comparisons_of(&self, path: &str) -> impl Iterator<Item = &Comparison> {
        self.comparisons
            .iter()
            .filter(move |comparison| comparison.path == path)
    }
}

impl Default for FieldFilter {
    fn default() -> Self {
        Self {
            text: "{}".to_owned(),
            comparisons: Vec::new(),
        }
    }
}

impl TryFrom<String> for FieldFilter {
    type Error = InvalidFilter;

    fn try_from(text: String) -> Result<Self, InvalidFilter> {
        Self::parse(&text)
    }
}

impl From<FieldFilter> for String {
    fn from(filter: FieldFilter) -> Self {
        filter.text
    }
}
