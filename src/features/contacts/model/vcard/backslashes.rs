//! In vCard 2.1 a backslash is an ordinary character, as in `S:\Sales`. Only `\;` is an escape.
//!
//! The backslashes of such a card are escaped when it is read. So all other code, and every stored
//! line, follows the rules of vCard 3.0.

use super::{
    head::{Head, split_line},
    property::Property,
    text::from_quoted_printable,
};

/// Escapes the backslashes in a line of vCard 2.1.
pub(super) fn escape(line: &mut String) {
    if line.contains('\\')
        && let Some(escaped) = escaped(line)
    {
        *line = escaped;
    }
}

fn escaped(line: &str) -> Option<String> {
    let name = Property::read(line)?.name;
    // The id of a contact follows from its `UID`, and an export escapes the card of an agent.
    if name == "UID" || line.contains('\n') {
        return None;
    }
    let (head, value) = split_line(line)?;
    let is_encoded = Head::read(head.as_bytes()).quoted_printable
        && from_quoted_printable(value.strip_suffix('=').unwrap_or(value)).is_some();
    let has_parts = ["N", "ADR", "ORG"].contains(&name.as_str());
    let mut pieces = value.split('\\');
    let mut escaped = format!("{head}:{}", pieces.next()?);
    // Some programs escape punctuation in any value. A path such as `C:\a\;D:\b` looks different.
    let has_only_escapes = pieces
        .clone()
        .all(|piece| piece.starts_with([';', ',', ':']));
    for piece in pieces {
        escaped.push_str(
            if has_only_escapes || (has_parts && piece.starts_with(';')) {
                "\\"
            } else if is_encoded {
                "=5C"
            } else {
                "\\\\"
            },
        );
        escaped.push_str(piece);
    }
    Some(escaped)
}
