//! The group and the parameters of a line whose value was edited after the import. An export writes
//! them with the new value, so a corrected phone number is still the preferred one.

use super::{
    convert::line_in,
    head::split_line,
    property::{NOT_LABELS, decode_custom_type},
    text::{is_one_of, split_unquoted},
    version::CardVersion,
};
use crate::fields::raw_property::RawProperty;

/// Parameters that describe how a value is written.
const OF_ENCODING: [&str; 3] = ["VALUE", "ENCODING", "CHARSET"];
/// Parameters that are only true of the value that the card had.
const OF_VALUE: [&str; 4] = ["SORT-AS", "LABEL", "GEO", "TZ"];

/// The part of a raw line before its value, without the name of the property.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The group of lines, such as `item1`.
    pub(super) group: Option<String>,
    parameters: Vec<String>,
}

impl Origin {
    /// Reads `raw` for a card of `version`. `has_new_value` is false if only the label has changed.
    pub(super) fn new(raw: &RawProperty, version: CardVersion, has_new_value: bool) -> Self {
        let line = line_in(raw, version);
        let (head, _) = split_line(&line).unwrap_or_default();
        let mut parts = split_unquoted(head, ';');
        let group = parts.next().and_then(|name| name.split_once('.'));
        let is_outdated = |parameter: &str| {
            let (name, _) = parameter.split_once('=').unwrap_or((parameter, ""));
            let name = name.trim();
            is_one_of(name, &OF_ENCODING) || (has_new_value && is_one_of(name, &OF_VALUE))
        };
        let parameters = parts.filter(|parameter| !is_outdated(parameter));
        Self {
            group: group.map(|(group, _)| group.to_owned()),
            parameters: parameters.map(str::to_owned).collect(),
        }
    }

    /// Removes the types that make the label. Others, such as `pref`, stay.
    pub(super) fn remove_label(&mut self) {
        let without_label = |parameter: &String| {
            let (name, types) = parameter.split_once('=').unwrap_or(("TYPE", parameter));
            if !name.eq_ignore_ascii_case("TYPE") {
                return decode_custom_type(parameter)
                    .is_none()
                    .then(|| parameter.clone());
            }
            let types = types.trim_matches('"').split(',');
            let types = types.filter(|word| NOT_LABELS.contains(&word.to_lowercase().as_str()));
            let types: Vec<&str> = types.collect();
            (!types.is_empty()).then(|| format!("{name}={}", types.join(",")))
        };
        self.parameters = self.parameters.iter().filter_map(without_label).collect();
    }

    /// Returns the line of the property `name`, which may have parameters, with an escaped value.
    pub(super) fn line(&self, name: &str, value: &str) -> String {
        let mut line = match &self.group {
            Some(group) => format!("{group}.{name}"),
            None => name.to_owned(),
        };
        for parameter in &self.parameters {
            line.extend([";", parameter]);
        }
        format!("{line}:{value}")
    }
}
