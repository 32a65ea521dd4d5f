//! Turns the library's tree of errors into a bounded list of paths and reasons.
//!
//! A reason never contains the value, so the errors before and after a write can be compared.

use std::collections::BTreeSet;

use boon::{ErrorKind, Type, ValidationError};
use grapevine_api::SchemaError;
use grapevine_model::map::pointer;
use serde_json::{Number, json};

/// Maximum number of errors of one record in a response.
pub const MAX_REPORTED_ERRORS: usize = 20;
/// Maximum size of the paths and reasons of one record.
const MAX_ERROR_BYTES: usize = 256 * 1024;
/// A reason lists the allowed values only up to this number.
const MAX_LISTED_VALUES: usize = 20;
const INCOMPLETE: &str = "is too large or too deeply nested to be checked against its schema";

/// Returns the error of a record whose check has reached a limit.
pub(super) fn incomplete() -> SchemaError {
    SchemaError {
        path: String::new(),
        reason: INCOMPLETE.to_owned(),
    }
}

/// Returns true if the record may have more errors than these.
pub(crate) fn is_incomplete(errors: &[SchemaError]) -> bool {
    errors.iter().any(|error| error.reason == INCOMPLETE)
}

/// Returns the leaves of `error`, sorted.
pub(super) fn flatten(error: &ValidationError<'_, '_>) -> Vec<SchemaError> {
    let mut list = ErrorList {
        errors: BTreeSet::new(),
        free_bytes: MAX_ERROR_BYTES,
    };
    if list.add(error).is_none() {
        list.errors.insert(incomplete());
    }
    list.errors.into_iter().collect()
}

/// Each method returns `None` when the list is full.
struct ErrorList {
    errors: BTreeSet<SchemaError>,
    free_bytes: usize,
}

impl ErrorList {
    fn add(&mut self, error: &ValidationError<'_, '_>) -> Option<()> {
        match &error.kind {
            kind if is_composite(kind) => error.causes.iter().try_for_each(|cause| self.add(cause)),
            _ if is_rounding_error(error) => Some(()),
            ErrorKind::Required { want: missing }
            | ErrorKind::Dependency { missing, .. }
            | ErrorKind::DependentRequired { missing, .. } => missing
                .iter()
                .try_for_each(|name| self.push_member(error, name, "is required")),
            ErrorKind::AdditionalProperties { got } => got
                .iter()
                .try_for_each(|name| self.push_member(error, name, "is not allowed")),
            kind => match intended_alternative(error) {
                Some(cause) => self.add(cause),
                None => self.push(error.instance_location.to_string(), reason(kind)),
            },
        }
    }

    fn push_member(
        &mut self,
        error: &ValidationError<'_, '_>,
        name: &str,
        reason: &str,
    ) -> Option<()> {
        self.push(
            error.instance_location.to_string() + &pointer(name),
            reason.to_owned(),
        )
    }

    fn push(&mut self, path: String, reason: String) -> Option<()> {
        self.free_bytes = self.free_bytes.checked_sub(path.len() + reason.len())?;
        self.errors.insert(SchemaError { path, reason });
        Some(())
    }
}

const fn is_composite(kind: &ErrorKind<'_, '_>) -> bool {
    matches!(
        kind,
        ErrorKind::Group
            | ErrorKind::Schema { .. }
            | ErrorKind::Reference { .. }
            | ErrorKind::AllOf
    )
}

/// Returns the only alternative that allows the type of the value, as in "an address or null".
fn intended_alternative<'a, 's, 'v>(
    error: &'a ValidationError<'s, 'v>,
) -> Option<&'a ValidationError<'s, 'v>> {
    if !matches!(error.kind, ErrorKind::AnyOf | ErrorKind::OneOf(None)) {
        return None;
    }
    let depth = error.instance_location.tokens.len();
    let mut candidates = error.causes.iter().filter(|cause| {
        !matches!(cause.kind, ErrorKind::Type { .. })
            || cause.instance_location.tokens.len() > depth
    });
    let first = candidates.next()?;
    candidates.next().is_none().then_some(first)
}

/// The library divides doubles without a tolerance, so 19.99 would be no multiple of 0.01.
fn is_rounding_error(error: &ValidationError<'_, '_>) -> bool {
    match &error.kind {
        ErrorKind::MultipleOf { got, want } => want.is_f64() && is_multiple(got, want),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => error.causes.iter().any(is_rounding_error),
        kind => is_composite(kind) && error.causes.iter().all(is_rounding_error),
    }
}

fn is_multiple(number: &Number, unit: &Number) -> bool {
    number
        .as_f64()
        .zip(unit.as_f64())
        .is_some_and(|(number, unit)| {
            let quotient = number / unit;
            (quotient - quotient.round()).abs() <= quotient.abs() * 2.0 * f64::EPSILON
        })
}

fn reason(kind: &ErrorKind<'_, '_>) -> String {
    match kind {
        ErrorKind::FalseSchema => "is not allowed".to_owned(),
        ErrorKind::Type { want, .. } => {
            let names: Vec<_> = want.iter().map(type_name).collect();
            format!("must be {}", names.join(" or "))
        }
        ErrorKind::Enum { want } if want.len() > MAX_LISTED_VALUES => {
            format!("must be one of the {} allowed values", want.len())
        }
        ErrorKind::Enum { want } => {
            let values: Vec<_> = want.iter().map(ToString::to_string).collect();
            format!("must be one of {}", values.join(", "))
        }
        ErrorKind::Const { want } => format!("must be {want}"),
        ErrorKind::Format {
            want: "regex", err, ..
        } => {
            // The lines before the last one repeat the pattern.
            let text = err.to_string();
            format!(
                "must be a valid pattern ({})",
                text.lines().last().unwrap_or_default()
            )
        }
        ErrorKind::Format { want, .. } => format!("must have the format {want}"),
        ErrorKind::Pattern { want, .. } => format!("must match the pattern {want}"),
        ErrorKind::PropertyName { prop } => format!("must not have a field named {}", json!(prop)),
        ErrorKind::MinProperties { want, .. } => count("least", *want, "field"),
        ErrorKind::MaxProperties { want, .. } => count("most", *want, "field"),
        ErrorKind::MinItems { want, .. } => count("least", *want, "item"),
        ErrorKind::MaxItems { want, .. } => count("most", *want, "item"),
        ErrorKind::MinLength { want, .. } => count("least", *want, "character"),
        ErrorKind::MaxLength { want, .. } => count("most", *want, "character"),
        ErrorKind::Contains => count("least", 1, "matching item"),
        ErrorKind::MinContains { want, .. } => count("least", *want, "matching item"),
        ErrorKind::MaxContains { want, .. } => count("most", *want, "matching item"),
        ErrorKind::UniqueItems { .. } => "must not have equal items".to_owned(),
        ErrorKind::AdditionalItems { .. } => "has too many items".to_owned(),
        ErrorKind::Minimum { want, .. } => format!("must be at least {want}"),
        ErrorKind::Maximum { want, .. } => format!("must be at most {want}"),
        ErrorKind::ExclusiveMinimum { want, .. } => format!("must be greater than {want}"),
        ErrorKind::ExclusiveMaximum { want, .. } => format!("must be less than {want}"),
        ErrorKind::MultipleOf { want, .. } => format!("must be a multiple of {want}"),
        ErrorKind::Not => "has a value that the schema excludes".to_owned(),
        ErrorKind::AnyOf => "must match one of the schema's alternatives".to_owned(),
        ErrorKind::OneOf(_) => "must match exactly one of the schema's alternatives".to_owned(),
        _ => "does not match the schema".to_owned(),
    }
}

fn count(bound: &str, number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("must have at {bound} {number} {noun}{plural}")
}

const fn type_name(kind: Type) -> &'static str {
    match kind {
        Type::Null => "null",
        Type::Boolean => "a boolean",
        Type::Number => "a number",
        Type::Integer => "an integer",
        Type::String => "a string",
        Type::Array => "an array",
        Type::Object => "an object",
    }
}
