//! The properties that a request asks for.

use axum::http::HeaderMap;
use grapevine_contacts::CardVersion;

use super::xml::{Element, Name, Space};

/// The properties that a request asks for.
#[derive(Clone, Debug)]
pub(super) struct PropertySelection {
    pub(super) which: Which,
    /// The path under which a proxy serves this node. Each `href` begins with it.
    pub(super) prefix: String,
    /// The version of vCard for cards.
    pub(super) version: CardVersion,
    /// True if the client wants no names of missing properties (RFC 8144).
    pub(super) is_minimal: bool,
}

/// Which properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Which {
    /// All, except those that take much time or space.
    All,
    /// Only the names of all.
    Names,
    /// These.
    Named(Vec<Name>),
}

impl PropertySelection {
    /// Reads the elements `prop`, `allprop` or `propname` in `body`. Without any of them, all
    /// properties are asked for.
    pub(super) fn read(body: Option<&Element>, headers: &HeaderMap) -> Self {
        let child = |name| body.and_then(|body| body.child(&Space::Dav, name));
        let named = child("prop").map(|prop| prop.children.as_slice());
        let mut cards = named
            .into_iter()
            .flatten()
            .filter(|element| is_card(&element.name));
        let is_four = cards.any(|element| element.attribute("version") == Some("4.0"));
        let has = |name: &str, text: &str| {
            let values = headers.get_all(name).iter();
            let mut values = values.filter_map(|value| value.to_str().ok());
            values.any(|value| value.to_ascii_lowercase().contains(text))
        };
        Self {
            prefix: grapevine_http::path_prefix(headers).to_owned(),
            which: match named {
                Some(named) => Which::Named(each_once(named)),
                None if child("propname").is_some() => Which::Names,
                None => Which::All,
            },
            version: if is_four {
                CardVersion::V4
            } else {
                CardVersion::V3
            },
            // Older programs of Apple send `Brief`.
            is_minimal: has("prefer", "return=minimal") || has("brief", "t"),
        }
    }
}

/// Returns the names of `properties`. A name that is repeated must not repeat its value in the
/// response.
fn each_once(properties: &[Element]) -> Vec<Name> {
    let mut names = Vec::new();
    for Element { name, .. } in properties {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    names
}

fn is_card(name: &Name) -> bool {
    name.space == Space::CardDav && name.local == "address-data"
}
