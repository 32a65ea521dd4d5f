//! The flag `--where`.

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Args;
use grapevine_client::{Operator, Where};
use grapevine_model::check_exact_json;
use serde_json::Value;

/// A sign comes before the shorter signs that it begins with.
const SIGNS: [(&str, Operator); 10] = [
    ("in ", Operator::In),
    ("contains ", Operator::Contains),
    ("<>", Operator::Ne),
    ("!=", Operator::Ne),
    ("<=", Operator::Lte),
    (">=", Operator::Gte),
    ("==", Operator::Eq),
    ("=", Operator::Eq),
    ("<", Operator::Lt),
    (">", Operator::Gt),
];

const UNCLEAR_VALUE: &str = "put the value in quotes if it is a text. For several comparisons, \
    repeat --where; for several values, write 'team in red,blue'";

const EMPTY_PART: &str = "the path has an empty part. A dot leads into an object, as in \
    site.floor, so a filter cannot name a field that has a dot in its name";

type Comparison = (String, Operator, Value);

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct WhereArgs {
    /// Only maps with such a field, as in 'status=open', 'team in red,blue' or 'tags contains red';
    /// may be repeated. The signs are = != < <= > >=. Quote a name with spaces, and a text that
    /// looks like a number, as in 'zip="10115"'
    #[arg(long = "where", value_name = "COMPARISON", value_parser = parse)]
    comparisons: Vec<Comparison>,
}

impl WhereArgs {
    /// Returns `None` without the flag.
    pub(crate) fn filter(&self) -> anyhow::Result<Option<Where>> {
        let mut filter = Where::default();
        let mut used = BTreeSet::new();
        for (field, operator, value) in &self.comparisons {
            ensure!(
                used.insert((field, operator)),
                "--where compares {field} twice with the same sign; use each sign once"
            );
            filter = filter.and(field, *operator, value.clone());
        }
        Ok((!used.is_empty()).then_some(filter))
    }
}

/// Refuses what may be the syntax of another language, because it would silently match nothing.
fn parse(text: &str) -> Result<Comparison, String> {
    let usage = "write a field, a sign and a value, such as 'status=open', 'floor>=2', \
                 'team in red,blue' or 'tags contains red'; quote a field with spaces or signs";
    let text = text.trim();
    let is_in_name = |letter: char| !letter.is_whitespace() && !"=<>!~^*'\"(".contains(letter);
    let (field, rest) = split_quoted(text).unwrap_or_else(|| {
        let rest = text.trim_start_matches(is_in_name);
        (text[..text.len() - rest.len()].to_owned(), rest)
    });
    let rest = rest.trim_start();
    let (sign, operator) = SIGNS
        .into_iter()
        .find(|(sign, _)| rest.to_ascii_lowercase().starts_with(sign))
        .filter(|_| !field.is_empty())
        .ok_or(usage)?;
    if field.split('.').any(str::is_empty) {
        return Err(EMPTY_PART.to_owned());
    }
    let rest = rest[sign.len()..].trim();
    if operator != Operator::In {
        return Ok((field, operator, parse_values(rest, &[])?.remove(0)));
    }
    if rest.contains(' ') && !rest.contains([',', '\'', '"']) {
        return Err(UNCLEAR_VALUE.to_owned());
    }
    let list = rest
        .strip_prefix(['(', '['])
        .and_then(|list| list.strip_suffix([')', ']']));
    Ok((
        field,
        operator,
        parse_values(list.unwrap_or(rest), &[','])?.into(),
    ))
}

/// Parses one value, or several with `separators` between them.
fn parse_values(mut text: &str, separators: &[char]) -> Result<Vec<Value>, String> {
    let mut values = Vec::new();
    loop {
        text = text.trim();
        let rest = if let Some((value, rest)) = split_quoted(text) {
            values.push(value.into());
            rest.trim()
        } else {
            let (value, rest) = text.split_at(text.find(separators).unwrap_or(text.len()));
            values.push(parse_unquoted(value.trim())?);
            rest
        };
        if rest.is_empty() {
            return Ok(values);
        }
        text = rest.strip_prefix(separators).ok_or(UNCLEAR_VALUE)?;
    }
}

fn parse_unquoted(text: &str) -> Result<Value, String> {
    let is_conjunction = |word: &str| ["and", "or", "&&"].contains(&word.to_lowercase().as_str());
    if text.is_empty()
        || text.starts_with(['\'', '"', '`', '“', '‘', '~', '!', '(', '[', '{'])
        || text.contains(['=', '<', '>', '|', '*'])
        || text.split(' ').skip(1).any(is_conjunction)
    {
        return Err(UNCLEAR_VALUE.to_owned());
    }
    let json = serde_json::from_str(text).ok();
    Ok(json
        .filter(|_| check_exact_json(text.as_bytes()).is_ok())
        .unwrap_or_else(|| text.into()))
}

/// Splits a JSON string, or a text in single quotes, from the start of `text`.
fn split_quoted(text: &str) -> Option<(String, &str)> {
    if let Some(rest) = text.strip_prefix('\'') {
        let (quoted, rest) = rest.split_once('\'')?;
        return Some((quoted.to_owned(), rest));
    }
    let mut strings = serde_json::Deserializer::from_str(text).into_iter();
    Some((strings.next()?.ok()?, &text[strings.byte_offset()..]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_comparison_has_a_field_a_sign_and_a_value() {
        for (text, operator, value) in [
            ("a='x<=y'", Operator::Eq, json!("x<=y")),
            ("a >= 2", Operator::Gte, json!(2)),
            ("a<2027-01-01", Operator::Lt, json!("2027-01-01")),
            ("a!=null", Operator::Ne, json!(null)),
            (r#"a=="2""#, Operator::Eq, json!("2")),
            (r#""a"='Japan'"#, Operator::Eq, json!("Japan")),
            ("a<>Japan", Operator::Ne, json!("Japan")),
            ("a=O'Neil in Rome", Operator::Eq, json!("O'Neil in Rome")),
            ("a in red, 2", Operator::In, json!(["red", 2])),
            ("a IN ('x,y', 'z')", Operator::In, json!(["x,y", "z"])),
            (r#"a in ["x",null]"#, Operator::In, json!(["x", null])),
            ("a contains red", Operator::Contains, json!("red")),
        ] {
            assert_eq!(parse(text), Ok(("a".to_owned(), operator, value)));
        }
    }

    #[test]
    fn the_syntax_of_other_languages_is_refused() {
        for text in [
            "a",
            "=1",
            "a=",
            "a=>1",
            "a===1",
            "a=~x",
            "a~=x",
            "a='x",
            "a=[1]",
            "a=x*",
            "a=x or y",
            "a=1,b=2",
            "a='x' AND b='y'",
            "a not in x",
            "not a=1",
            "a like x",
            "a in x y",
            "No.=1",
            "'a..b'=1",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
