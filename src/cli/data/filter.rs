//! The flag `--where`.

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Args;
use grapevine_client::{Operator, Where};
use grapevine_model::check_exact_json;
use serde_json::Value;

/// A sign comes before the shorter signs that it begins with.
const SIGNS: [(&str, Operator); 7] = [
    ("!=", Operator::Ne),
    ("<=", Operator::Lte),
    (">=", Operator::Gte),
    ("==", Operator::Eq),
    ("=", Operator::Eq),
    ("<", Operator::Lt),
    (">", Operator::Gt),
];

type Comparison = (String, Operator, Value);

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct WhereArgs {
    /// Only maps with such a field, as in 'status=open' or 'floor>=2'; may be repeated. The signs
    /// are = != < <= > >=. Quote a text that looks like a number, as in 'zip="10115"'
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

fn parse(text: &str) -> Result<Comparison, String> {
    let signs = SIGNS
        .iter()
        .filter_map(|(sign, operator)| Some((text.split_once(sign)?, *operator)));
    let ((field, value), operator) = signs
        .min_by_key(|((field, _), _)| field.len())
        .filter(|((field, _), _)| !field.trim().is_empty())
        .ok_or("write a field, a sign and a value, such as 'status=open' or 'floor>=2'")?;
    let json = serde_json::from_str::<Value>(value).ok();
    let scalar = json.filter(|json| {
        !json.is_array() && !json.is_object() && check_exact_json(value.as_bytes()).is_ok()
    });
    let value = scalar.unwrap_or_else(|| value.trim().into());
    Ok((field.trim().to_owned(), operator, value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_sign_splits_a_comparison_and_a_value_is_json_or_text() {
        for (text, operator, value) in [
            ("a=x<=y", Operator::Eq, json!("x<=y")),
            ("a >= 2", Operator::Gte, json!(2)),
            ("a<2027-01-01", Operator::Lt, json!("2027-01-01")),
            ("a!=null", Operator::Ne, json!(null)),
            (r#"a=="2""#, Operator::Eq, json!("2")),
        ] {
            assert_eq!(parse(text), Ok(("a".to_owned(), operator, value)));
        }
        assert!(parse("a").is_err() && parse("=1").is_err());
    }
}
