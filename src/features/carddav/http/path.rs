//! The paths of the address book.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The path below which everything is.
pub(crate) const ROOT: &str = "/dav/";
/// The path by which programs find the address book (RFC 6764).
pub(crate) const WELL_KNOWN: &str = "/.well-known/carddav";

pub(super) const PRINCIPAL: &str = "/dav/principal/";
pub(super) const BOOK: &str = "/dav/contacts/";

/// All characters except those that programs leave as they are.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'@');

/// The resource that a path names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// `/`, where some programs begin their search.
    Server,
    Root,
    Principal,
    Book,
    /// A card, by its name.
    Card(String),
}

impl Resource {
    pub(super) fn from_path(path: &str) -> Option<Self> {
        let collection = format!("{}/", path.trim_end_matches('/'));
        match collection.as_str() {
            "/" => return Some(Self::Server),
            ROOT => return Some(Self::Root),
            PRINCIPAL => return Some(Self::Principal),
            BOOK => return Some(Self::Book),
            _ => {}
        }
        let name = path.strip_prefix(BOOK)?;
        let name = percent_decode_str(name).decode_utf8().ok()?;
        (!path[BOOK.len()..].contains('/')).then(|| Self::Card(name.into_owned()))
    }

    /// Returns the resource of a `href` in a request: a path, or a whole URL.
    pub(super) fn from_href(href: &str, prefix: &str) -> Option<Self> {
        let href = href.trim();
        let path = href.split_once("://").map_or(href, |(_, rest)| {
            rest.find('/').map_or("", |start| &rest[start..])
        });
        Self::from_path(path.strip_prefix(prefix)?)
    }

    /// Returns the path.
    pub(super) fn path(&self) -> String {
        match self {
            Self::Server => "/".to_owned(),
            Self::Root => ROOT.to_owned(),
            Self::Principal => PRINCIPAL.to_owned(),
            Self::Book => BOOK.to_owned(),
            Self::Card(name) => path_of_card(name),
        }
    }
}

/// Returns the path of the card `name`.
pub(super) fn path_of_card(name: &str) -> String {
    format!("{BOOK}{}", utf8_percent_encode(name, ENCODED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_is_found_by_its_path() {
        for name in ["a.vcf", "é/%41 b@c~.vcf", ".."] {
            let card = Some(Resource::Card(name.to_owned()));
            let path = path_of_card(name);
            assert_eq!(Resource::from_path(&path), card);
            assert_eq!(Resource::from_href(&format!("https://a:1{path}"), ""), card);
        }
        assert_eq!(Resource::from_path("/dav/contacts"), Some(Resource::Book));
        assert_eq!(Resource::from_path("/"), Some(Resource::Server));
        for other in ["/dav/contacts/a/b", "/dav/x", "/x", "/dav/contacts/%ff"] {
            assert_eq!(Resource::from_path(other), None, "{other}");
        }
    }
}
