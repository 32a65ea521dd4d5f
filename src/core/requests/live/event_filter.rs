//! Applies the field filters of one listener to the events that all listeners share.
//!
//! A map that matches is sent whole. A map that may have matched before is sent as `left`, with
//! only its key. Any other map is left out.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;
use grapevine_api::Change;
use grapevine_model::{Collection, map::FieldFilter};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use crate::{ChangeItem, Filter, PreviousState};

/// The filters of a stream, of which at least one compares fields.
pub(super) struct EventFilter {
    filters: Vec<Filter>,
    /// The fields at the top of a map that the filters compare.
    names: BTreeSet<String>,
    /// True if the client continues from a position, which may be that of another node.
    is_resumed: bool,
}

#[derive(Deserialize)]
struct MapEvent<'a> {
    deleted: bool,
    #[serde(borrow)]
    value: Option<MapValue<'a>>,
}

#[derive(Deserialize)]
struct MapValue<'a> {
    #[serde(borrow)]
    fields: BTreeMap<String, &'a RawValue>,
}

/// A map in an event.
enum MapState {
    Deleted,
    /// Only the fields that the filters compare.
    Fields(Value),
    /// For example, the map is too large for an event.
    Unknown,
}

impl MapState {
    fn may_match(&self, filter: &Filter, key: &str) -> bool {
        match self {
            Self::Deleted => false,
            Self::Fields(fields) => filter.fields_of(key).all(|part| part.matches_json(fields)),
            Self::Unknown => true,
        }
    }
}

impl EventFilter {
    /// Returns `None` if the keys alone decide.
    pub(super) fn new(filters: &[Filter], is_resumed: bool) -> Option<Self> {
        let parts = filters.iter().flat_map(|filter| &filter.fields);
        let names = parts.flat_map(|(_, part)| part.field_names());
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        (!names.is_empty()).then(|| Self {
            filters: filters.to_vec(),
            names,
            is_resumed,
        })
    }

    /// Returns `items` as this listener gets them.
    pub(super) fn apply_all(&self, items: &[ChangeItem]) -> Vec<ChangeItem> {
        items.iter().filter_map(|item| self.apply(item)).collect()
    }

    fn apply(&self, item: &ChangeItem) -> Option<ChangeItem> {
        if item.id.collection() != Collection::Maps {
            return Some(item.clone());
        }
        let key = item.id.key();
        let current = LazyCell::new(|| self.parse(&item.json));
        // A resumed client may come from another node, and may have seen a state that this node
        // has skipped. The previous state of that client is then unknown.
        let previous = LazyCell::new(|| match &item.previous {
            PreviousState::Event { json, skips_states } if !(*skips_states && self.is_resumed) => {
                self.parse(json)
            }
            PreviousState::Event { .. } | PreviousState::SameExcept(_) | PreviousState::Unknown => {
                MapState::Unknown
            }
        });
        let may_have_matched = |filter: &Filter| {
            if let PreviousState::SameExcept(written) = &item.previous
                && matches!(*current, MapState::Fields(_))
            {
                // The map does not match now. So it can have matched before only if a field that
                // the filter compares has changed.
                let mut names = filter.fields_of(key).flat_map(FieldFilter::field_names);
                return names.any(|name| written.iter().any(|other| other == name));
            }
            previous.may_match(filter, key)
        };
        let mut matches = BTreeMap::new();
        for (index, filter) in self.filters.iter().enumerate() {
            if !filter.has_map(key) {
                continue;
            }
            if filter.fields_of(key).next().is_none() || current.may_match(filter, key) {
                matches.insert(index.to_string(), true);
            } else if may_have_matched(filter) {
                matches.insert(index.to_string(), false);
            }
        }
        // Without an entry, the map matches no filter and matched none before, so it is left out.
        let has_match = *matches.values().max()?;
        let mut item = item.clone();
        if !has_match && !matches!(*current, MapState::Deleted) {
            item.json = json!(Change::<Value>::left(key)).to_string().into();
        }
        if self.filters.len() > 1 {
            item.json = with_matches(&item.json, &matches);
        }
        Some(item)
    }

    fn parse(&self, json: &[u8]) -> MapState {
        match serde_json::from_slice(json) {
            Ok(MapEvent { deleted: true, .. }) => MapState::Deleted,
            Ok(MapEvent {
                value: Some(map), ..
            }) => map
                .fields
                .into_iter()
                .filter(|(name, _)| self.names.contains(name))
                .map(|(name, raw)| Some((name, serde_json::from_str::<Value>(raw.get()).ok()?)))
                .collect::<Option<Value>>()
                .map_or(MapState::Unknown, MapState::Fields),
            Ok(_) | Err(_) => MapState::Unknown,
        }
    }
}

/// Appends the member [`Change::matches`] to an event.
fn with_matches(event: &[u8], matches: &BTreeMap<String, bool>) -> Bytes {
    let start = event.strip_suffix(b"}").unwrap_or(event);
    let end = format!(",\"matches\":{}}}", json!(matches));
    [start, end.as_bytes()].concat().into()
}
