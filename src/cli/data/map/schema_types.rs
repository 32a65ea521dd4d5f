//! The types that the stored schemas give to the columns of a table.

use grapevine_client::Client;
use grapevine_model::KeyPattern;
use serde_json::Value;

use super::cell::CellType;

/// Maximum number of references and alternatives that lead to a type.
const MAX_DEPTH: usize = 8;

pub(super) struct Schema {
    pub(super) prefix: KeyPattern,
    root: Value,
}

impl Schema {
    /// Returns all schemas, or `None` if the access token may not read them.
    pub(super) async fn list(client: &Client) -> anyhow::Result<Option<Vec<Self>>> {
        let entries = match client.schemas().list().take(usize::MAX).await {
            Err(error) if error.problem().is_some_and(|problem| problem.status == 403) => {
                return Ok(None);
            }
            entries => entries?,
        };
        let schemas = entries.iter().filter_map(|entry| {
            Some(Self {
                prefix: KeyPattern::new(&entry.prefix)?,
                root: serde_json::from_str(entry.schema.get()).ok()?,
            })
        });
        Ok(Some(schemas.collect()))
    }

    /// Returns the names of the fields that the schema describes.
    pub(super) fn field_names(&self) -> impl Iterator<Item = &str> {
        let parts = self.parts(&self.root, 0).into_iter();
        let properties = parts.filter_map(|part| part["properties"].as_object());
        properties.flat_map(|fields| fields.keys().map(String::as_str))
    }

    /// Returns `None` unless the schema allows exactly one type for the field, apart from null.
    pub(super) fn field_type(&self, name: &str) -> Option<CellType> {
        let parts = self.parts(&self.root, 0);
        let mut properties = parts.iter().map(|part| &part["properties"][name]);
        properties.find_map(|property| self.value_type(property, 0))
    }

    fn value_type(&self, schema: &Value, depth: usize) -> Option<CellType> {
        let parts = self.parts(schema, depth);
        if parts.iter().any(|part| part["format"] == "date") {
            return Some(CellType::Date);
        }
        parts.into_iter().find_map(|part| {
            let names = items(&part["type"]).iter().filter(|name| *name != "null");
            let values = items(&part["enum"]).iter().chain([&part["const"]]);
            let choices = items(&part["anyOf"]).iter().chain(items(&part["oneOf"]));
            let choices = choices.filter(|choice| choice["type"] != "null");
            common_type(names.map(named_type))
                .or_else(|| common_type(values.filter_map(type_of).map(Some)))
                .or_else(|| common_type(choices.map(|choice| self.value_type(choice, depth + 1))))
        })
    }

    /// Returns `schema`, and the schemas that it includes with `$ref` or `allOf`.
    fn parts<'a>(&'a self, schema: &'a Value, depth: usize) -> Vec<&'a Value> {
        if depth > MAX_DEPTH {
            return Vec::new();
        }
        let pointer = schema["$ref"]
            .as_str()
            .and_then(|url| url.strip_prefix('#'));
        let target = pointer.and_then(|pointer| self.root.pointer(pointer));
        let included = target.into_iter().chain(items(&schema["allOf"]));
        let included = included.flat_map(|part| self.parts(part, depth + 1));
        [schema].into_iter().chain(included).collect()
    }
}

/// Reads a keyword that has one item, a list, or nothing.
fn items(keyword: &Value) -> &[Value] {
    match keyword {
        Value::Null => &[],
        Value::Array(items) => items,
        item => std::slice::from_ref(item),
    }
}

fn named_type(name: &Value) -> Option<CellType> {
    match name.as_str()? {
        "string" => Some(CellType::Text),
        "number" | "integer" => Some(CellType::Number),
        "boolean" => Some(CellType::Boolean),
        "array" | "object" => Some(CellType::Json),
        _ => None,
    }
}

fn type_of(value: &Value) -> Option<CellType> {
    match value {
        Value::Null => None,
        Value::String(_) => Some(CellType::Text),
        Value::Number(_) => Some(CellType::Number),
        Value::Bool(_) => Some(CellType::Boolean),
        Value::Array(_) | Value::Object(_) => Some(CellType::Json),
    }
}

fn common_type(mut types: impl Iterator<Item = Option<CellType>>) -> Option<CellType> {
    let first = types.next()??;
    types.all(|other| other == Some(first)).then_some(first)
}
