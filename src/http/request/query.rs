//! Query parameters. Each must be known, given at most once, and valid UTF-8.

use std::{collections::BTreeMap, str::FromStr, time::Duration};

use axum::{extract::Query, http::Uri};

use crate::http::problem::Problem;

/// Decoding puts this character in place of bytes that are not UTF-8.
const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;
/// The same character as a client writes it in a URL.
const REPLACEMENT_ESCAPED: &str = "%EF%BF%BD";

/// The query parameters of a request.
#[derive(Debug, Default)]
pub(in crate::http) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// Reads the query of `uri`. Only `known` parameters are allowed.
    pub(in crate::http) fn read(uri: &Uri, known: &[&str]) -> Result<Self, Problem> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
            .map_err(|rejection| Problem::malformed("query", rejection.body_text()))?;
        let raw = uri.query().unwrap_or_default().to_ascii_uppercase();
        let is_literal = raw.contains(REPLACEMENT_ESCAPED) || raw.contains(REPLACEMENT);
        let mut parameters = BTreeMap::new();
        for (name, value) in pairs {
            if !known.contains(&name.as_str()) {
                let detail = if known.is_empty() {
                    "this operation has no query parameters".to_owned()
                } else {
                    format!(
                        "unknown parameter; this operation has: {}",
                        known.join(", ")
                    )
                };
                return Err(Problem::malformed(&name, detail));
            }
            if value.contains(REPLACEMENT) && !is_literal {
                return Err(Problem::malformed(&name, "the value is not valid UTF-8"));
            }
            if parameters.contains_key(&name) {
                return Err(Problem::malformed(&name, "the parameter is given twice"));
            }
            parameters.insert(name, value);
        }
        Ok(Self(parameters))
    }

    pub(in crate::http) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Reads a whole number within `range`.
    pub(in crate::http) fn number<T>(
        &self,
        name: &str,
        range: std::ops::RangeInclusive<T>,
    ) -> Result<Option<T>, Problem>
    where
        T: FromStr + PartialOrd + std::fmt::Display,
    {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        text.parse()
            .ok()
            .filter(|number| range.contains(number))
            .map(Some)
            .ok_or_else(|| {
                let (least, most) = (range.start(), range.end());
                let detail = format!("{name} must be a whole number from {least} to {most}");
                Problem::malformed(name, detail)
            })
    }

    /// Reads a duration such as `500ms`, `10s` or `1m`, of at most `most`.
    pub(in crate::http) fn duration(
        &self,
        name: &str,
        most: Duration,
    ) -> Result<Option<Duration>, Problem> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        humantime::parse_duration(text)
            .ok()
            .filter(|duration| *duration <= most)
            .map(Some)
            .ok_or_else(|| {
                let detail =
                    format!("{name} must be a duration such as 500ms, 10s or 1m, at most {most:?}");
                Problem::malformed(name, detail)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_utf8_are_refused_and_not_replaced() {
        let read = |uri: &'static str| Parameters::read(&Uri::from_static(uri), &["prefix"]);
        assert!(read("/?prefix=%ff").is_err());
        let parameters = read("/?prefix=%EF%BF%BD").expect("the client wrote the character itself");
        assert_eq!(parameters.text("prefix"), Some("\u{fffd}"));
        assert!(read("/?prefix=a&prefix=b").is_err());
        assert!(read("/?limit=1").is_err());
    }
}
