//! Reads the filter of an `addressbook-query` (RFC 6352, section 10.5).

use grapevine_contacts::cards::{
    CardFilter, MatchKind, ParameterFilter, PropertyFilter, TextMatch,
};

use super::{
    response::Refusal,
    xml::{Element, Space},
};

/// Reads the filter in `query`. Without one, all cards are asked for.
pub(super) fn filter(query: &Element) -> Result<CardFilter, Refusal> {
    let Some(filter) = query.child(&Space::CardDav, "filter") else {
        return Ok(CardFilter::default());
    };
    let properties = filter.all(&Space::CardDav, "prop-filter").map(property);
    Ok(CardFilter {
        needs_all: needs_all(filter),
        properties: properties.collect::<Result<_, _>>()?,
    })
}

fn property(filter: &Element) -> Result<PropertyFilter, Refusal> {
    let texts = filter.all(&Space::CardDav, "text-match").map(text);
    let parameters = filter.all(&Space::CardDav, "param-filter").map(parameter);
    Ok(PropertyFilter {
        name: name(filter)?,
        is_missing: is_missing(filter),
        needs_all: needs_all(filter),
        texts: texts.collect::<Result<_, _>>()?,
        parameters: parameters.collect::<Result<_, _>>()?,
    })
}

fn parameter(filter: &Element) -> Result<ParameterFilter, Refusal> {
    let text_match = filter.child(&Space::CardDav, "text-match");
    Ok(ParameterFilter {
        name: name(filter)?,
        is_missing: is_missing(filter),
        text: text_match.map(text).transpose()?,
    })
}

fn text(text_match: &Element) -> Result<TextMatch, Refusal> {
    let kind = match text_match.attribute("match-type") {
        None | Some("contains") => MatchKind::Contains,
        Some("equals") => MatchKind::Equals,
        Some("starts-with") => MatchKind::StartsWith,
        Some("ends-with") => MatchKind::EndsWith,
        Some(other) => return Err(unsupported(&format!("match-type {other}"))),
    };
    Ok(TextMatch {
        text: text_match.text.to_lowercase(),
        kind,
        negate: text_match.attribute("negate-condition") == Some("yes"),
    })
}

fn name(filter: &Element) -> Result<String, Refusal> {
    let name = filter.attribute("name").map(str::to_ascii_uppercase);
    name.ok_or_else(|| unsupported("a filter without the attribute name"))
}

fn is_missing(filter: &Element) -> bool {
    filter.child(&Space::CardDav, "is-not-defined").is_some()
}

fn needs_all(filter: &Element) -> bool {
    filter.attribute("test") == Some("allof")
}

fn unsupported(what: &str) -> Refusal {
    Refusal::forbidden("C:supported-filter", &format!("{what} is not supported"))
}
