//! A schema that is ready to check records.

use std::{borrow::Cow, fmt};

use boon::{CompileError, Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use grapevine_api::SchemaError;
use grapevine_model::{InvalidSchema, RecordSchema};
use serde_json::Value;

use super::{cost, errors, keywords};

/// The library needs a URL for each schema.
const BASE_URL: &str = "schema:/record";
/// The keywords that concern only the fields that they name. Our own ones do too.
const NAMED_FIELD_KEYWORDS: [&str; 11] = [
    "type",
    "properties",
    "required",
    "$schema",
    "$id",
    "$defs",
    "definitions",
    "$comment",
    "title",
    "description",
    "examples",
];

/// A valid schema with its validator.
pub struct CompiledSchema {
    /// The parts of the schema that the store needs, such as its indexes.
    pub definition: RecordSchema,
    json: Value,
    validator: Schemas,
    root: SchemaIndex,
}

impl CompiledSchema {
    /// Compiles the JSON Schema `text` for the records under `prefix`.
    pub fn new(prefix: &str, text: &str) -> Result<Self, InvalidSchema> {
        let definition = RecordSchema::parse(prefix, text)?;
        let json: Value =
            serde_json::from_str(text).map_err(|error| InvalidSchema(error.to_string()))?;
        keywords::check(&json)?;
        let mut compiler = Compiler::new();
        // The default loader reads files. This one knows no scheme, so it loads nothing.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.enable_format_assertions();
        let mut validator = Schemas::new();
        compiler
            .add_resource(BASE_URL, json.clone())
            .map_err(explain)?;
        let root = compiler
            .compile(BASE_URL, &mut validator)
            .map_err(explain)?;
        Ok(Self {
            definition,
            json,
            validator,
            root,
        })
    }

    /// Returns the fields that this schema names, unless it also has a rule for others.
    pub(super) fn named_fields(&self) -> Option<impl Iterator<Item = &str>> {
        let mut keywords = self.json.as_object()?.keys();
        let properties = self.json["properties"].as_object().into_iter().flatten();
        let required = self.json["required"].as_array().into_iter().flatten();
        let names = properties
            .map(|(name, _)| name.as_str())
            .chain(required.filter_map(Value::as_str));
        keywords
            .all(|keyword| keyword.starts_with("x-") || NAMED_FIELD_KEYWORDS.contains(&&**keyword))
            .then_some(names)
    }

    /// Returns the errors of `record` by all `schemas`, sorted.
    pub(super) fn errors_by_all(schemas: &[&Self], record: &Value) -> Vec<SchemaError> {
        let mut errors: Vec<_> = schemas
            .iter()
            .flat_map(|schema| schema.errors(record))
            .collect();
        errors.sort();
        errors.dedup();
        errors
    }

    /// Returns the errors of `record`, sorted. An absent read-only field counts as its default.
    #[must_use]
    pub fn errors(&self, record: &Value) -> Vec<SchemaError> {
        let mut record = Cow::Borrowed(record);
        for (name, default) in &self.definition.defaults {
            if record.is_object() && record.get(name).is_none() {
                record.to_mut()[name] = default.clone();
            }
        }
        let record = &*record;
        if !cost::is_bounded(&self.json, &self.json, record) {
            return vec![errors::incomplete()];
        }
        match self.validator.validate(record, self.root) {
            Ok(()) => Vec::new(),
            Err(error) => errors::flatten(&error),
        }
    }
}

impl fmt::Debug for CompiledSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.definition, f)
    }
}

fn explain(error: CompileError) -> InvalidSchema {
    let reason = match error {
        CompileError::ValidationError { src, .. } => {
            let first = errors::flatten(&src).into_iter().next();
            match first {
                Some(error) if error.path.is_empty() => format!("a part {}", error.reason),
                Some(error) => error.to_string(),
                None => src.to_string(),
            }
        }
        // The library reports a pattern that is too large as its own bug.
        CompileError::Bug(source) => format!("a part cannot be compiled: {source}"),
        other => format!("{other:#}").replace(BASE_URL, ""),
    };
    InvalidSchema(format!("in the schema, {reason}"))
}
