//! Explains why a JSON text does not fit a type, to people who know JSON but not Rust.
//!
//! It rewords the messages of serde, because `serde_json::Error` keeps only their text. An error
//! type of our own would need its own `Deserializer`, and would still get the expected type only
//! as text. The test has each form of message, so it fails if a release of serde changes one.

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
        let error = error.inner();
        let text = error.to_string();
        let position = format!(" at line {} column {}", error.line(), error.column());
        let text = text.strip_suffix(&position).unwrap_or(&text);
        match wrong_member(text) {
            Some((name, detail)) if path.is_empty() => Self::new(name, detail),
            // The path of an unknown field already has its name.
            Some((name, detail)) if text.starts_with("unknown") && path.ends_with(name) => {
                Self::new(path, detail)
            }
            Some((name, detail)) => Self::new(format!("{path}.{name}"), detail),
            None if path.is_empty() => Self::new("body", wrong_value(text)),
            None => Self::new(path, wrong_value(text)),
        }
    }
}

/// Returns the name and the problem of a member that is missing, repeated or unknown.
fn wrong_member(message: &str) -> Option<(&str, String)> {
    let (problem, rest) = message.split_once(" field `")?;
    let detail = match problem {
        "missing" => "is missing".to_owned(),
        "duplicate" => "occurs twice in one object".to_owned(),
        "unknown" => {
            let known = rest.split_once("expected ");
            let known = known.map_or("none", |(_, known)| known.trim_start_matches("one of "));
            format!("is not a known field; the fields are: {known}")
        }
        _ => return None,
    };
    Some((rest.split('`').next()?, detail))
}

/// Rewords a message such as `invalid type: null, expected u64`.
fn wrong_value(message: &str) -> String {
    // The first part can quote a user's text.
    let (wrong, expected) = message.rsplit_once(", expected ").unwrap_or((message, ""));
    let expected = match expected {
        "" if wrong.starts_with("must ") => return wrong.to_owned(),
        "" => return format!("is not valid: {wrong}"),
        "u64" | "u32" | "u16" | "i64" | "a JSON number" => "a whole number",
        "a sequence" => "a list",
        _ if expected == "a map" || expected.starts_with("struct ") => "an object",
        _ => expected,
    };
    // Serde also accepts a list for a struct. If the list is too short, the error is
    // `invalid length`.
    let found = if wrong.starts_with("invalid length") {
        "a list"
    } else {
        wrong.split_once(": ").map_or(wrong, |(_, found)| found)
    };
    format!("must be {expected}, not {found}")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Tree {
        id: u64,
        grid: Option<Box<Self>>,
        items: Option<Vec<Self>>,
    }

    #[test]
    fn each_message_of_serde_is_reworded() {
        for (json, message) in [
            (r#"{"items": [{}]}"#, "items[0].id is missing"),
            (r#"{"grid": {}}"#, "grid.id is missing"),
            (
                r#"{"id": "a, expected b"}"#,
                r#"id must be a whole number, not string "a, expected b""#,
            ),
            (r#"{"id": 1, "id": 1}"#, "id occurs twice in one object"),
            (
                r#"{"x": 1}"#,
                "x is not a known field; the fields are: `id`, `grid`, `items`",
            ),
            (r#"{"id": null}"#, "id must be a whole number, not null"),
            (
                r#"{"id": -1}"#,
                "id must be a whole number, not integer `-1`",
            ),
            (r#"{"items": 1}"#, "items must be a list, not integer `1`"),
            ("[]", "body must be an object, not a list"),
        ] {
            let mut json = serde_json::Deserializer::from_str(json);
            let tree = serde_path_to_error::deserialize::<_, Tree>(&mut json);
            let error = InvalidField::from(tree.expect_err(message));
            assert_eq!(error.to_string(), message);
        }
    }
}
