//! Bounds the time, the memory and the stack that the check of one record takes.
//!
//! With a recursive schema, a small record can take exponential time, and the library cannot be
//! interrupted. So we first count the steps of the worst case, in which all alternatives apply.
//! The count is the same on every node.

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

/// The steps that even the smallest record may take. A step applies one subschema to one value.
const MIN_STEPS: usize = 5_000;
const STEPS_PER_VALUE: usize = 256;
const MAX_STEPS: usize = 250_000;
/// Maximum number of nested subschemas that apply at once.
const MAX_DEPTH: usize = 100;
/// This many comparisons, or bytes of a text, count as one step.
const COMPARISONS_PER_STEP: usize = 32;

/// Returns the part of `root` that a reference such as `#/$defs/address` names.
pub(super) fn resolve<'a>(root: &'a Value, reference: &str) -> Option<&'a Value> {
    let pointer = percent_decode_str(reference.strip_prefix('#')?)
        .decode_utf8()
        .ok()?;
    root.pointer(&pointer)
}

/// Returns true if checking `value` against `schema`, a part of `root`, stays within the limits.
pub(super) fn is_bounded(root: &Value, schema: &Value, value: &Value) -> bool {
    let steps = size(value)
        .saturating_mul(STEPS_PER_VALUE)
        .clamp(MIN_STEPS, MAX_STEPS);
    Budget { root, steps }.apply(schema, value, 0).is_some()
}

/// Returns the number of values in `value`. A long text counts as several.
fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text_size(text),
        Value::Array(items) => items.iter().map(size).sum::<usize>(),
        Value::Object(members) => members
            .iter()
            .map(|(name, member)| text_size(name) + size(member))
            .sum::<usize>(),
        _ => 0,
    }
}

const fn text_size(text: &str) -> usize {
    text.len() / COMPARISONS_PER_STEP
}

/// The steps that are left. Each method returns `None` at a limit.
struct Budget<'a> {
    root: &'a Value,
    steps: usize,
}

impl Budget<'_> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps = self.steps.checked_sub(steps)?;
        Some(())
    }

    /// Counts a subschema, or a list of them.
    fn apply(&mut self, schema: &Value, value: &Value, depth: usize) -> Option<()> {
        if let Value::Array(schemas) = schema {
            return schemas
                .iter()
                .try_for_each(|schema| self.apply(schema, value, depth));
        }
        if depth > MAX_DEPTH {
            return None;
        }
        let width = match value {
            Value::String(text) => text_size(text),
            Value::Array(items) => items.len(),
            Value::Object(members) => members.keys().map(|name| 1 + text_size(name)).sum(),
            _ => 0,
        };
        // Each error has a copy of its path, so a deep step costs more.
        self.spend(1 + (depth + width) / 8)?;
        for (keyword, argument) in schema.as_object().into_iter().flatten() {
            self.keyword(keyword, argument, value, depth + 1)?;
        }
        Some(())
    }

    fn keyword(
        &mut self,
        keyword: &str,
        argument: &Value,
        value: &Value,
        depth: usize,
    ) -> Option<()> {
        match (keyword, value) {
            ("$ref", _) => {
                let target = argument.as_str().and_then(|text| resolve(self.root, text));
                target.map_or(Some(()), |target| self.apply(target, value, depth))
            }
            ("allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else", _) => {
                self.apply(argument, value, depth)
            }
            ("enum" | "const" | "required" | "dependentRequired", _) => {
                self.spend(size(argument) / COMPARISONS_PER_STEP)
            }
            ("pattern" | "format", Value::String(text)) => self.spend(text_size(text)),
            (_, Value::Array(items)) => self.array_keyword(keyword, argument, items, depth),
            ("dependencies" | "dependentSchemas", Value::Object(_)) => {
                let mut schemas = argument.as_object()?.values();
                schemas.try_for_each(|schema| self.apply(schema, value, depth))
            }
            (_, Value::Object(members)) => self.object_keyword(keyword, argument, members, depth),
            _ => Some(()),
        }
    }

    fn array_keyword(
        &mut self,
        keyword: &str,
        argument: &Value,
        items: &[Value],
        depth: usize,
    ) -> Option<()> {
        match (keyword, argument) {
            ("items" | "prefixItems", Value::Array(schemas)) => {
                let mut pairs = schemas.iter().zip(items);
                pairs.try_for_each(|(schema, item)| self.apply(schema, item, depth))
            }
            ("items" | "additionalItems" | "unevaluatedItems" | "contains", _) => items
                .iter()
                .try_for_each(|item| self.apply(argument, item, depth)),
            // Except for strings, a client can choose items with equal hashes. Then the library
            // compares all pairs.
            ("uniqueItems", Value::Bool(true)) => {
                let collisions = items.iter().filter(|item| !item.is_string()).count();
                let total: usize = items.iter().map(size).sum();
                self.spend(total.saturating_mul(1 + collisions / COMPARISONS_PER_STEP))
            }
            _ => Some(()),
        }
    }

    fn object_keyword(
        &mut self,
        keyword: &str,
        argument: &Value,
        members: &Map<String, Value>,
        depth: usize,
    ) -> Option<()> {
        let mut members = members.iter();
        match keyword {
            "properties" => members
                .filter_map(|(name, member)| Some((argument.get(name)?, member)))
                .try_for_each(|(schema, member)| self.apply(schema, member, depth)),
            "additionalProperties" | "unevaluatedProperties" => {
                members.try_for_each(|(_, member)| self.apply(argument, member, depth))
            }
            "patternProperties" => members.try_for_each(|(name, member)| {
                argument.as_object()?.values().try_for_each(|schema| {
                    self.spend(text_size(name))?;
                    self.apply(schema, member, depth)
                })
            }),
            "propertyNames" => members
                .try_for_each(|(name, _)| self.apply(argument, &Value::from(name.as_str()), depth)),
            _ => Some(()),
        }
    }
}
