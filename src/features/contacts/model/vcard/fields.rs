//! Reads and writes single properties of a card: labels, dates, addresses and names.

use super::{
    head::split_line,
    property::{NOT_LABELS, Property},
    text::{begins, split_unquoted},
    version::CardVersion,
};
use crate::{
    editing::draft::fit_label,
    fields::{
        name_parts::{NameParts, NamePartsExt as _},
        rules::{MAX_LINE_CHARS, TextRule, check_birthday, scalar_rule},
    },
};

/// The beginning of an `N` line that holds a full name without parts, for programs that show only
/// the parts.
pub(crate) const WHOLE_NAME: &str = "N;X-GRAPEVINE-FIELD=name:";
/// The beginning of an `ADR` line that holds an address without parts. Other programs read it as a
/// street.
pub(crate) const WHOLE_ADDRESS: &str = "ADR;X-GRAPEVINE-FIELD=address:";

/// Separates the units of an `ORG` line in the department of a contact.
pub(crate) const UNIT_SEPARATOR: &str = "; ";

/// Returns the components of an `ORG` line: the organization, then the units of the department.
pub(crate) fn organization_parts<'a>(
    organization: Option<&'a str>,
    department: Option<&'a str>,
) -> Vec<&'a str> {
    let mut parts = vec![organization.unwrap_or_default()];
    if let Some(department) = department {
        // An import trims units, and leaves out empty ones.
        let is_unit = |unit: &str| !unit.is_empty() && unit == unit.trim();
        if department.split(UNIT_SEPARATOR).all(is_unit) {
            parts.extend(department.split(UNIT_SEPARATOR));
        } else {
            parts.push(department);
        }
    }
    parts
}

/// Returns the labels of groups (`item1.X-ABLabel`) with the names of the groups.
pub(crate) fn labels(properties: &[Option<Property<'_>>]) -> Vec<(String, String)> {
    properties
        .iter()
        .flatten()
        .filter(|property| property.name == "X-ABLABEL")
        .filter_map(|property| {
            let label = fit_label(&property.first()?)?;
            Some((property.group.clone()?, label))
        })
        .collect()
}

/// Returns the label of an element, and whether it holds all information of the parameters.
pub(crate) fn label(
    property: &Property<'_>,
    labels: &[(String, String)],
) -> (Option<String>, bool) {
    let (types, all) = property.types();
    let types: Vec<&str> = types.iter().map(String::as_str).collect();
    let text = label_of_types(&types);
    let own = property.group.as_ref().and_then(|group| {
        let mut labels = labels.iter();
        labels.find(|(name, _)| name.eq_ignore_ascii_case(group))
    });
    let text = own.map_or(text, |(_, label)| label.clone());
    let label = fit_label(&text);
    let all = all && !types.iter().any(|word| NOT_LABELS.contains(word));
    let complete = all && label.as_deref().unwrap_or_default() == text;
    (label, complete)
}

/// Returns the label for a list of types. The type `X-Boat` is the label `Boat`.
pub(crate) fn label_of_types(types: &[&str]) -> String {
    let words = types.iter().filter(|word| !NOT_LABELS.contains(word));
    let words = words.map(|word| {
        if begins(word, "x-") {
            &word[2..]
        } else {
            *word
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Apple writes this year if the year is not known.
const NO_YEAR: &str = "1604";
/// The parameter with which Apple marks such a year.
pub(crate) const OMIT_YEAR: &str = "X-APPLE-OMIT-YEAR";

/// Returns the date of a line, in any form that programs write.
pub(crate) fn day_of(line: &str) -> Option<String> {
    let (head, value) = split_line(line)?;
    let omitted = split_unquoted(head, ';').find_map(|parameter| {
        let (name, year) = parameter.split_once('=')?;
        name.eq_ignore_ascii_case(OMIT_YEAR).then_some(year)
    });
    let (day, _) = read_day(value, omitted)?;
    Some(day)
}

/// Reads the date at the beginning of `text`. Returns it in the form that contacts store, and the
/// rest of `text`, which may be a time. If the year is `omitted`, the date has no year.
pub(crate) fn read_day<'a>(text: &'a str, omitted: Option<&str>) -> Option<(String, &'a str)> {
    let text = text.trim();
    let end = text.find(['T', 't', ' ']).unwrap_or(text.len());
    let (date, time) = text.split_at(end);
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (year, month, day) = if let Some(rest) = date.strip_prefix("--") {
        let (month, day) = rest.split_once('-').or(rest.split_at_checked(2))?;
        (NO_YEAR, month, day)
    } else if let Some((year, rest)) = date.split_once('-') {
        let (month, day) = rest.split_once('-')?;
        (year, month, day)
    } else {
        let (year, rest) = date.split_at_checked(4)?;
        let (month, day) = rest.split_at_checked(2)?;
        (year, month, day)
    };
    if ![year, month, day].into_iter().all(is_number) || year.len() != 4 {
        return None;
    }
    let year = if year == NO_YEAR || Some(year) == omitted {
        "-"
    } else {
        year
    };
    let day = format!("{year}-{month:0>2}-{day:0>2}");
    check_birthday(&day).is_ok().then_some((day, time))
}

/// Returns the line of the property `name` with the date `day`, for a card of `version`.
pub(crate) fn day_line(name: &str, day: &str, version: CardVersion) -> String {
    match (version, day.strip_prefix("--")) {
        (CardVersion::V4, _) => format!("{name}:{}", basic_day(day)),
        // vCard 3.0 (RFC 2426) has no date without a year.
        (CardVersion::V3, Some(rest)) => format!("{name};{OMIT_YEAR}={NO_YEAR}:{NO_YEAR}-{rest}"),
        (CardVersion::V3, None) => format!("{name}:{day}"),
    }
}

/// Returns a date in the form of vCard 4.0.
pub(crate) fn basic_day(day: &str) -> String {
    match day.strip_prefix("--") {
        Some(rest) => format!("--{}", rest.replace('-', "")),
        None => day.replace('-', ""),
    }
}

/// Returns the first parts of a structured property. `fit` gets the index and the text of each, and
/// returns the text to store. `None` if one part does not fit. Further parts, which later standards
/// added, are ignored.
pub(crate) fn fit_parts<const PARTS: usize>(
    property: &Property<'_>,
    fit: impl Fn(usize, &str) -> Option<String>,
) -> Option<[Option<String>; PARTS]> {
    let mut parts = [const { None }; PARTS];
    let texts = property.parts().into_iter().enumerate().take(PARTS);
    for (index, text) in texts.filter(|(_, text)| !text.is_empty()) {
        parts[index] = Some(fit(index, &text)?);
    }
    Some(parts)
}

/// Returns the parts of the name in an `N` property.
pub(crate) fn name_parts(property: &Property<'_>) -> Option<NameParts> {
    let rule = TextRule::line(MAX_LINE_CHARS);
    NameParts::from_parts(fit_parts(property, |_, text| rule.fit(text))?)
}

/// Returns a name for a card without `FN`: from `N`, else from another property that identifies it.
pub(crate) fn fallback_name(properties: &[Option<Property<'_>>]) -> Option<String> {
    let named = |name: &'static str| {
        let properties = properties.iter().flatten();
        properties.filter(move |property| property.name == name)
    };
    let parts = named("N").next().and_then(name_parts);
    let others = ["ORG", "NICKNAME", "EMAIL", "TEL"];
    let others = others
        .into_iter()
        .filter_map(|name| named(name).find_map(Property::first));
    let mut candidates = parts
        .map(|parts| parts.composed())
        .into_iter()
        .chain(others);
    candidates.find_map(|text| scalar_rule("name").fit(&text))
}
