//! Query parameters. Each must be known, given at most once, and valid UTF-8.
//!
//! One struct both parses and describes the parameters of an operation. The handler takes an
//! `ApiRequest` of this struct, and names the struct in the `params` of its description.

use std::time::Duration;

use axum::{extract::Query, http::Uri};
use grapevine_api::ApiDuration;
use grapevine_service::{MAX_PAGE_LIMIT, PageRequest, ServiceError};
use serde::{
    Deserialize,
    de::{DeserializeOwned, value::MapDeserializer},
};
use serde_json::{Map, Value};
use utoipa::IntoParams;

use super::cursor::{self, ListKind};
use crate::problem::Problem;

/// Decoding puts this character in place of bytes that are not UTF-8.
const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;
/// The same character as a client writes it in a URL.
const REPLACEMENT_ESCAPED: &str = "%EF%BF%BD";
/// Maximum size of a decoded cursor. The longest is that of a conflict, with a key and the name
/// of a field. These are 4,096 characters: half of the request line that nginx accepts by default.
const MAX_CURSOR_BYTES: usize = 2_046;
/// The number of items of a page if the request has no `limit`.
const DEFAULT_PAGE_LIMIT: usize = 100;

/// Parses the query of `uri`. Every field of `Q` is deserialized from a string.
pub(super) fn parse<Q: DeserializeOwned>(uri: &Uri) -> Result<Q, Problem> {
    let parameters = MapDeserializer::new(decode(uri)?.into_iter());
    serde_path_to_error::deserialize(parameters).map_err(|error| {
        let detail = error.inner().to_string();
        let detail = detail.replacen("unknown field", "unknown parameter", 1);
        let detail = detail.replace("there are no fields", "this operation has none");
        Problem::malformed(&error.path().to_string(), detail)
    })
}

fn decode(uri: &Uri) -> Result<Vec<(String, Value)>, Problem> {
    let Some(raw) = uri.query().map(str::to_ascii_uppercase) else {
        return Ok(Vec::new());
    };
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|rejection| Problem::malformed("query", rejection.body_text()))?;
    let is_literal = raw.contains(REPLACEMENT_ESCAPED) || raw.contains(REPLACEMENT);
    let mut parameters = Map::new();
    for (name, value) in pairs {
        if value.contains(REPLACEMENT) && !is_literal {
            return Err(Problem::malformed(&name, "the value is not valid UTF-8"));
        }
        if parameters.contains_key(&name) {
            return Err(Problem::malformed(&name, "the parameter is given twice"));
        }
        parameters.insert(name, value.into());
    }
    Ok(parameters.into_iter().collect())
}

/// The query of an operation without parameters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

/// The query of a list.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PageQuery {
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    pub limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    pub cursor: Cursor,
}

impl PageQuery {
    /// Requests the page of the list `kind`.
    pub fn page(&self, kind: ListKind) -> Result<PageRequest, ServiceError> {
        self.cursor.page(kind, self.limit.0)
    }
}

/// The query of a list of keys.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PrefixQuery {
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "gr")]
    prefix: String,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

impl PrefixQuery {
    /// Requests the page of the list `kind`.
    pub fn page(&self, kind: ListKind) -> Result<PageRequest, ServiceError> {
        Ok(PageRequest {
            prefix: self.prefix.clone(),
            ..self.cursor.page(kind, self.limit.0)?
        })
    }
}

/// The query of a list of keys whose items can have their values.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ValuesQuery {
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "gr")]
    prefix: String,
    /// With `true`, the items have their values.
    #[param(value_type = Option<bool>, example = true)]
    values: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

impl ValuesQuery {
    /// Requests the page of the list `kind`. Also returns true if its items have their values.
    pub(crate) fn page(&self, kind: ListKind) -> Result<(PageRequest, bool), Problem> {
        let request = PageRequest {
            prefix: self.prefix.clone(),
            ..self.cursor.page(kind, self.limit.0)?
        };
        Ok((request, flag("values", self.values.as_deref())?))
    }
}

/// The parameter `limit`: from 1 to [`MAX_PAGE_LIMIT`].
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub struct Limit(pub usize);

impl Default for Limit {
    fn default() -> Self {
        Self(DEFAULT_PAGE_LIMIT)
    }
}

impl TryFrom<String> for Limit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.parse() {
            Ok(limit @ 1..=MAX_PAGE_LIMIT) => Ok(Self(limit)),
            _ => Err(format!(
                "limit must be a whole number from 1 to {MAX_PAGE_LIMIT}"
            )),
        }
    }
}

/// The parameter `cursor`. The first page has none.
#[derive(Default, Deserialize)]
pub struct Cursor(pub Option<String>);

impl Cursor {
    /// Decodes the cursor of a list that is sorted by bytes.
    pub fn decode(&self, kind: ListKind) -> Result<Option<Vec<u8>>, ServiceError> {
        let decode = |text| {
            cursor::read(kind, text, MAX_CURSOR_BYTES).ok_or_else(ServiceError::foreign_cursor)
        };
        self.0.as_deref().map(decode).transpose()
    }

    /// Requests the next `limit` items of a list that is sorted by text keys.
    pub fn page(&self, kind: ListKind, limit: usize) -> Result<PageRequest, ServiceError> {
        let decode = |text| {
            cursor::read_text(kind, text, MAX_CURSOR_BYTES).ok_or_else(ServiceError::foreign_cursor)
        };
        Ok(PageRequest {
            prefix: String::new(),
            after: self.0.as_deref().map(decode).transpose()?,
            limit,
        })
    }
}

/// The parameter `wait`: seconds, or a duration such as `500ms`, `10s` or `1m`.
#[derive(Default, Deserialize)]
pub(crate) struct Wait(Option<String>);

impl Wait {
    pub(crate) fn at_most(&self, max: Duration) -> Result<Option<Duration>, Problem> {
        match self.0.as_deref().map(str::parse) {
            None => Ok(None),
            Some(Ok(ApiDuration(duration))) if duration <= max => Ok(Some(duration)),
            Some(_) => Err(Problem::malformed(
                "wait",
                format!("wait must be seconds, or a duration such as 500ms or 1m, at most {max:?}"),
            )),
        }
    }
}

/// Parses a parameter that is `true` or `false`. The default is false.
pub fn flag(name: &str, text: Option<&str>) -> Result<bool, Problem> {
    let parsed = text.map_or(Ok(false), str::parse);
    parsed.map_err(|_| Problem::malformed(name, format!("{name} must be true or false")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_utf8_are_refused_and_not_replaced() {
        let read = |uri: &'static str| parse::<PrefixQuery>(&Uri::from_static(uri));
        assert!(read("/?prefix=%ff").is_err());
        let query = read("/?prefix=%EF%BF%BD").expect("the client wrote the character itself");
        assert_eq!(query.prefix, "\u{fffd}");
        assert!(read("/?prefix=a&prefix=b").is_err());
        assert!(read("/?other=1").is_err());
    }
}
