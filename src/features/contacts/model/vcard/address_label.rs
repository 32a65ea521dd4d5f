//! Postal addresses that a card has only as a formatted text: in the property `LABEL` up to vCard
//! 3.0, and in the parameter `LABEL` of an empty `ADR` in vCard 4.0 (RFC 6350, appendix A.2).

use super::{
    fields::{WHOLE_ADDRESS, label},
    head::split_line,
    property::Property,
    text::{begins, escaped, split_unquoted, unescaped},
    version::CardVersion,
};
use crate::fields::{element::ElementDraft, raw_property::RawProperty};

/// The name of the property and of the parameter.
pub(crate) const LABEL: &str = "LABEL";
/// The field that holds the text.
pub(crate) const FIELD: &str = "address";

/// Returns true if the address of a contact was read from this line as a formatted text.
pub(crate) fn is_source(raw: &RawProperty) -> bool {
    raw.field.as_deref() == Some(FIELD) && !begins(&raw.line, WHOLE_ADDRESS)
}

/// Returns true if `raw` is such a line, and an import would take it for one of `addresses`.
pub(crate) fn is_shadowed(raw: &RawProperty, addresses: &[ElementDraft]) -> bool {
    let property = is_source(raw).then(|| Property::read(&raw.line));
    let property = property.flatten();
    property.is_some_and(|property| repeats(label(&property, &[]).0.as_deref(), addresses))
}

/// Returns true if a text with this label, such as `home`, is the formatted form of one of
/// `addresses`.
pub(crate) fn repeats(label: Option<&str>, addresses: &[ElementDraft]) -> bool {
    addresses.iter().any(|address| {
        let (Some(own), Some(other)) = (label, &address.label) else {
            return true;
        };
        own.split(' ')
            .any(|word| other.split(' ').any(|other_word| other_word == word))
    })
}

/// Returns the text in the parameter `LABEL` of a line.
pub(crate) fn parameter_text(line: &str) -> Option<String> {
    let (head, _) = split_line(line)?;
    let value = split_unquoted(head, ';')
        .skip(1)
        .find_map(parameter_value)?;
    // RFC 6868 escapes with `^`, and the example in RFC 6350 with a backslash.
    let pieces = value.trim_matches('"').split("^^");
    let pieces = pieces.map(|piece| piece.replace("^n", "\\n").replace("^'", "\""));
    Some(unescaped(&pieces.collect::<Vec<_>>().join("^")))
}

fn parameter_value(parameter: &str) -> Option<&str> {
    let (name, value) = parameter.split_once('=')?;
    name.trim().eq_ignore_ascii_case(LABEL).then_some(value)
}

/// Converts a `line` with such an address to the form of `version`; `None` if it has this form.
pub(crate) fn converted(line: &str, version: CardVersion) -> Option<String> {
    let (head, value) = split_line(line)?;
    let mut parts = split_unquoted(head, ';');
    let name = parts.next()?;
    let (group, name) = name.split_at(name.rfind('.').map_or(0, |dot| dot + 1));
    let others = parts.filter(|part| parameter_value(part).is_none());
    let others: String = others.flat_map(|part| [";", part]).collect();
    let line = match (version, name.trim().eq_ignore_ascii_case(LABEL)) {
        (CardVersion::V3, false) => {
            format!("{group}{LABEL}{others}:{}", escaped(&parameter_text(line)?))
        }
        (CardVersion::V4, true) => {
            let text = unescaped(value).replace('\\', "\\\\");
            let text = text
                .replace('^', "^^")
                .replace('"', "^'")
                .replace('\n', "\\n");
            format!("{group}ADR{others};{LABEL}=\"{text}\":;;;;;;")
        }
        (CardVersion::V3, true) | (CardVersion::V4, false) => return None,
    };
    split_line(&line).is_some().then_some(line)
}
