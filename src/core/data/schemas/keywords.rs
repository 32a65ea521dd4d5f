//! Refuses the keywords whose cost has no bound, and our own keywords where they have no effect.
//!
//! A `$ref` can turn any object of the document into a schema, so all objects are checked.

use boon::Draft;
use grapevine_model::InvalidSchema;
use serde_json::Value;

use super::cost;

/// Maximum nesting of the JSON. The library compiles by recursion.
const MAX_DEPTH: usize = 32;

pub(super) fn check(schema: &Value) -> Result<(), InvalidSchema> {
    check_value(schema, schema, &mut Vec::new())
}

fn check_value(root: &Value, value: &Value, path: &mut Vec<String>) -> Result<(), InvalidSchema> {
    if let Some(reason) = refusal(root, value, path) {
        let path = path.join("/");
        return Err(InvalidSchema(format!("in the schema, /{path} {reason}")));
    }
    let members = value.as_object().into_iter().flatten();
    let items = value.as_array().into_iter().flatten().enumerate();
    let children = members
        .map(|(name, member)| (name.clone(), member))
        .chain(items.map(|(index, item)| (index.to_string(), item)));
    for (name, child) in children {
        path.push(name);
        check_value(root, child, path)?;
        path.pop();
    }
    Ok(())
}

fn refusal(root: &Value, value: &Value, path: &[String]) -> Option<&'static str> {
    let (keyword, parent) = path.split_last()?;
    let is_field = matches!(parent, [first, _] if first == "properties");
    Some(match (keyword.as_str(), value) {
        _ if path.len() > MAX_DEPTH => "is nested too deeply",
        ("$ref", Value::String(reference)) => match cost::resolve(root, reference) {
            None => "must name a part of this schema, such as #/$defs/address",
            Some(target) if cost::is_bounded(root, target, &Value::Null) => return None,
            Some(_) => "leads to a cycle of references, or to too many",
        },
        ("$dynamicRef" | "$recursiveRef", Value::String(_)) => "is not supported; use $ref",
        // It would change the meaning of the references below it.
        ("$id", Value::String(id)) if !parent.is_empty() && !id.starts_with('#') => {
            "is allowed only at the top"
        }
        ("$schema", Value::String(url))
            if matches!(Draft::from_url(url), None | Some(Draft::V4)) =>
        {
            "must name the draft 2020-12, 2019-09, 7 or 6"
        }
        ("format", Value::String(name)) if name == "regex" || name.starts_with("idn-") => {
            "is not supported; use a pattern"
        }
        ("readOnly", Value::Bool(true)) | ("x-stamp", Value::String(_)) if !is_field => {
            "is allowed only on a top-level field, directly under /properties"
        }
        ("x-indexes" | "x-deletable" | "x-immutable", _) if !parent.is_empty() => {
            "is allowed only at the top"
        }
        ("x-index" | "x-indices" | "indexes", Value::Array(_)) if parent.is_empty() => {
            "is unknown; write x-indexes"
        }
        ("readonly" | "read_only", _) if is_field => "is unknown; write readOnly",
        _ => return None,
    })
}
