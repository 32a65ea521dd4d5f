//! Writes responses about several resources (RFC 4918, section 13).

use super::{
    path::BOOK,
    selection::{PropertySelection, Which},
    xml::{Name, Space, escaped},
};

/// The namespaces of a response, as attributes of its first element.
pub(super) const NAMESPACES: &str = " xmlns=\"DAV:\" xmlns:C=\"urn:ietf:params:xml:ns:carddav\" \
                                     xmlns:S=\"http://calendarserver.org/ns/\"";
/// The same without those that only some responses need.
const DAV_ALONE: &str = " xmlns=\"DAV:\"";
pub(super) const END: &str = "</multistatus>";

/// Returns the beginning.
pub(super) fn begin() -> String {
    format!("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<multistatus{NAMESPACES}>")
}

/// Returns the beginning of a response about cards. It declares only the namespaces of the
/// properties that are asked for, because the response to a program that has everything should be
/// small.
pub(super) fn begin_cards(selection: &PropertySelection) -> String {
    let is_dav = |name: &Name| name.space == Space::Dav;
    match &selection.which {
        Which::Named(names) if names.iter().all(is_dav) => begin().replace(NAMESPACES, DAV_ALONE),
        Which::Named(_) | Which::All | Which::Names => begin(),
    }
}

/// Returns a property of the standard, such as `C:address-data`.
pub(super) fn name(text: &str) -> Name {
    let (space, local) = match text.split_once(':') {
        Some(("C", local)) => (Space::CardDav, local),
        Some(("S", local)) => (Space::CalendarServer, local),
        _ => (Space::Dav, text),
    };
    let local = local.to_owned();
    Name { space, local }
}

/// Returns the properties of the resource at `path`. `known` are the names of all, and `value`
/// returns the XML of one.
pub(super) fn properties(
    path: &str,
    selection: &PropertySelection,
    known: &[&str],
    value: impl Fn(&Name) -> Option<String>,
) -> String {
    let mut found = String::new();
    let mut missing = String::new();
    let names = match &selection.which {
        Which::Named(names) => names,
        Which::All | Which::Names => &known.iter().map(|known| name(known)).collect(),
    };
    for name in names {
        let [open, close] = name.tags();
        let value = if selection.which == Which::Names {
            Some(String::new())
        } else {
            value(name)
        };
        match value.as_deref() {
            Some("") => found.extend(["<", &open, "/>"]),
            Some(value) => found.extend(["<", &open, ">", value, "</", &close, ">"]),
            None => missing.extend(["<", &open, "/>"]),
        }
    }
    let prefix = &selection.prefix;
    let path = escaped(path);
    let mut text = format!("<response><href>{prefix}{path}</href>");
    // A response needs at least one status.
    if !found.is_empty() || missing.is_empty() || selection.is_minimal {
        text += &propstat(&found, "200 OK");
    }
    if !missing.is_empty() && !selection.is_minimal {
        text += &propstat(&missing, NOT_FOUND);
    }
    text + "</response>"
}

const NOT_FOUND: &str = "404 Not Found";

/// Returns the XML of properties with their common `status`, such as `200 OK`.
pub(super) fn propstat(properties: &str, status: &str) -> String {
    format!("<propstat><prop>{properties}</prop><status>HTTP/1.1 {status}</status></propstat>")
}

/// Returns the response for a resource that does not exist.
pub(super) fn missing(path: &str) -> String {
    let path = escaped(path);
    format!("<response><href>{path}</href><status>HTTP/1.1 {NOT_FOUND}</status></response>")
}

/// Returns the response which says that there are more results than the response has (RFC 6578,
/// section 3.6).
pub(super) fn has_more(prefix: &str) -> String {
    format!(
        "<response><href>{prefix}{BOOK}</href><status>HTTP/1.1 507 Insufficient Storage</status>\
         <error><number-of-matches-within-limits/></error></response>"
    )
}
