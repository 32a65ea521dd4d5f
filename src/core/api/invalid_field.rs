//! Explains why a JSON text does not fit a type, to people who know JSON but not Rust.

/// The field of a JSON text that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {detail}")]
pub struct InvalidField {
    /// The path of the field, such as `phones[2].number`; `body` for the whole text.
    pub field: String,
    /// The problem, as a text that continues the name of the field:
    /// `must be a string, not integer 1`.
    pub detail: String,
}

impl From<serde_path_to_error::Error<serde_json::Error>> for InvalidField {
    fn from(error: serde_path_to_error::Error<serde_json::Error>) -> Self {
        let path = error.path().to_string();
        let path = if path == "." { "" } else { &path };
        let text = error.inner().to_string();
        let text = text
            .rsplit_once(" at line ")
            .map_or(&*text, |(text, _)| text);
        let named = |rest: &str, detail: String| {
            let name = rest.split('`').next().unwrap_or_default();
            let field = match path {
                "" => name.to_owned(),
                path if path.ends_with(name) => path.to_owned(),
                path => format!("{path}.{name}"),
            };
            Self { field, detail }
        };
        if let Some(rest) = text.strip_prefix("missing field `") {
            return named(rest, "is missing".to_owned());
        }
        if let Some(rest) = text.strip_prefix("duplicate field `") {
            return named(rest, "occurs twice in one object".to_owned());
        }
        if let Some(rest) = text.strip_prefix("unknown field `") {
            let known = rest
                .split_once("expected ")
                .map_or("none", |(_, known)| known);
            let known = known.trim_start_matches("one of ");
            return named(
                rest,
                format!("is not a known field; the fields are: {known}"),
            );
        }
        let (wrong, expected) = text.split_once(", expected ").unwrap_or((text, ""));
        // Serde also accepts a list for a struct. If the list is too short, the error is
        // `invalid length`.
        let found = if wrong.starts_with("invalid length") {
            "a list"
        } else {
            wrong.split_once(": ").map_or(wrong, |(_, found)| found)
        };
        let detail = match expected {
            "" if wrong.starts_with("must ") => wrong.to_owned(),
            "" => format!("is not valid: {wrong}"),
            "u64" | "u32" | "u16" | "i64" | "a JSON number" => {
                format!("must be a whole number, not {found}")
            }
            "a sequence" => format!("must be a list, not {found}"),
            "a map" => format!("must be an object, not {found}"),
            expected if expected.starts_with("struct ") => {
                format!("must be an object, not {found}")
            }
            expected => format!("must be {expected}, not {found}"),
        };
        let field = if path.is_empty() { "body" } else { path };
        Self::new(field, detail)
    }
}

impl InvalidField {
    /// Creates the error for `field`. `detail` says what the field must be.
    pub fn new(field: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            detail: detail.into(),
        }
    }
}
