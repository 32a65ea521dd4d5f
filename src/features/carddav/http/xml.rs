//! Reads the XML of requests, and escapes text for responses.
//!
//! A request is read into a small tree. Its size, depth and number of elements are limited,
//! document types are refused, and no entity is expanded except the five that XML itself has.

use std::error::Error;

use grapevine_service::ServiceError;
use quick_xml::{
    NsReader, XmlVersion,
    escape::{resolve_xml_entity, unescape},
    events::{BytesStart, Event},
    name::ResolveResult,
};

/// The maximum number of elements in a request. A program that asks for more cards at once gets an
/// error.
pub(super) const MAX_ELEMENTS: usize = 50_000;
/// The maximum number of elements that name no card: properties and filters. Each one causes work
/// for every card.
const MAX_OTHER_ELEMENTS: usize = 200;
const MAX_DEPTH: usize = 12;
/// The maximum length of a tag with its attributes, in bytes.
const MAX_TAG_BYTES: usize = 2_048;

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Space {
    /// `DAV:`
    Dav,
    /// `urn:ietf:params:xml:ns:carddav`
    CardDav,
    /// `http://calendarserver.org/ns/`
    CalendarServer,
    /// Any other one.
    Other(String),
}

/// The name of an element, without its prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Name {
    pub(super) space: Space,
    pub(super) local: String,
}

/// An element with everything in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Element {
    pub(super) name: Name,
    attributes: Vec<(String, String)>,
    pub(super) children: Vec<Element>,
    pub(super) text: String,
}

impl Name {
    /// Returns the name as it is written in a response, in the first and in the last tag of an
    /// element.
    pub(super) fn tags(&self) -> [String; 2] {
        let local = &self.local;
        match &self.space {
            Space::Dav => [local.clone(), local.clone()],
            Space::CardDav => [format!("C:{local}"), format!("C:{local}")],
            Space::CalendarServer => [format!("S:{local}"), format!("S:{local}")],
            Space::Other(space) => {
                let space = escaped(space).replace('"', "&quot;");
                // Without a prefix, because a namespace that has one cannot be empty.
                [format!("{local} xmlns=\"{space}\""), local.clone()]
            }
        }
    }
}

impl Element {
    /// Reads the body of a request; `None` if it is empty.
    pub(super) fn read(body: &[u8]) -> Result<Option<Self>, ServiceError> {
        if body.trim_ascii().is_empty() {
            return Ok(None);
        }
        let read = read(body).map_err(|problem| {
            let detail = format!("the body is not XML that this node can read: {problem}");
            ServiceError::malformed("body", detail)
        });
        read.map(Some)
    }

    /// Returns the children with this name.
    pub(super) fn all<'a>(
        &'a self,
        space: &'a Space,
        local: &'a str,
    ) -> impl Iterator<Item = &'a Self> {
        let children = self.children.iter();
        children.filter(move |child| child.name.space == *space && child.name.local == local)
    }

    /// Returns the first child with this name.
    pub(super) fn child(&self, space: &Space, local: &str) -> Option<&Self> {
        let mut children = self.children.iter();
        children.find(|child| child.name.space == *space && child.name.local == local)
    }

    /// Returns an attribute.
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        let mut attributes = self.attributes.iter();
        let found = attributes.find(|(found, _)| found == name);
        found.map(|(_, value)| value.as_str())
    }
}

fn read(body: &[u8]) -> Result<Element, Box<dyn Error>> {
    let text = core::str::from_utf8(body)?;
    let mut reader = NsReader::from_str(text.trim_start_matches('\u{feff}'));
    let mut open: Vec<Element> = Vec::new();
    let mut elements = 0;
    let mut others = 0;
    loop {
        let (space, event) = reader.read_resolved_event()?;
        let ends_element = matches!(event, Event::Empty(_) | Event::End(_));
        match event {
            Event::Start(start) | Event::Empty(start) => {
                elements += 1;
                if elements > MAX_ELEMENTS || open.len() == MAX_DEPTH {
                    return Err(format!(
                        "it has more than {MAX_ELEMENTS} elements, or more than {MAX_DEPTH} inside each other; ask for \
                         fewer cards at once"
                    ).into());
                }
                let element = element(&space, &start)?;
                let names_card = open.len() == 1
                    && element.name.space == Space::Dav
                    && element.name.local == "href";
                others += usize::from(!names_card);
                if others > MAX_OTHER_ELEMENTS {
                    return Err(format!(
                        "it has more than {MAX_OTHER_ELEMENTS} properties and filters"
                    )
                    .into());
                }
                open.push(element);
            }
            Event::Text(text) => add(&mut open, &text.xml10_content()),
            Event::CData(text) => add(&mut open, &text.xml10_content()),
            Event::GeneralRef(entity) => {
                if let Some(character) = entity.resolve_char_ref()? {
                    add(&mut open, character.encode_utf8(&mut [0; 4]));
                } else {
                    let name = &*entity;
                    let unknown = || format!("the entity {name} is unknown");
                    add(&mut open, resolve_xml_entity(name).ok_or_else(unknown)?);
                }
            }
            Event::DocType(_) => return Err("document types are not allowed".into()),
            Event::End(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            Event::Eof => return Err("it ends too early".into()),
        }
        if ends_element && let Some(element) = open.pop() {
            match open.last_mut() {
                Some(parent) => parent.children.push(element),
                None => return Ok(element),
            }
        }
    }
}

fn element(space: &ResolveResult<'_>, start: &BytesStart<'_>) -> Result<Element, Box<dyn Error>> {
    if start.len() > MAX_TAG_BYTES {
        return Err(format!("a tag has more than {MAX_TAG_BYTES} bytes").into());
    }
    let local = start.local_name().as_ref().to_owned();
    let is_name = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    if !local.chars().all(is_name) || local.starts_with(|c: char| !c.is_alphabetic() && c != '_') {
        return Err(format!("{local:?} is not a name").into());
    }
    let space = match space {
        ResolveResult::Bound(space) => unescape(space.as_ref())?.into_owned(),
        ResolveResult::Unbound => String::new(),
        ResolveResult::Unknown(prefix) => {
            return Err(format!("the prefix {prefix} has no namespace").into());
        }
    };
    let mut attributes = Vec::new();
    for attribute in start.attributes().with_checks(false) {
        let attribute = attribute?;
        let value = attribute.normalized_value(XmlVersion::Implicit1_0);
        let value = value?.into_owned();
        attributes.push((attribute.key.local_name().as_ref().to_owned(), value));
    }
    let space = match space.as_str() {
        "DAV:" => Space::Dav,
        "urn:ietf:params:xml:ns:carddav" => Space::CardDav,
        "http://calendarserver.org/ns/" => Space::CalendarServer,
        _ => Space::Other(space),
    };
    Ok(Element {
        name: Name { space, local },
        attributes,
        children: Vec::new(),
        text: String::new(),
    })
}

fn add(open: &mut [Element], text: &str) {
    if let Some(element) = open.last_mut() {
        element.text.push_str(text);
    }
}

/// Returns `text` as XML can hold it. Control characters, which XML has no form for, are left out.
/// So is the `\r` of a line break, because every XML reader removes it.
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len() + text.len() / 16);
    let mut rest = text;
    let special = |c: char| {
        matches!(c, '&' | '<' | '>' | '\u{fffe}' | '\u{ffff}')
            || (c < ' ' && c != '\n' && c != '\t')
    };
    while let Some(index) = rest.find(special) {
        escaped.push_str(&rest[..index]);
        let mut after = rest[index..].chars();
        escaped.push_str(match after.next() {
            Some('&') => "&amp;",
            Some('<') => "&lt;",
            Some('>') => "&gt;",
            _ => "",
        });
        rest = after.as_str();
    }
    escaped.push_str(rest);
    escaped
}

#[cfg(test)]
mod tests {
    use super::super::multistatus::NAMESPACES;
    use super::*;

    #[test]
    fn elements_are_read_with_their_namespaces_and_texts() {
        let xml = "<?xml version=\"1.0\"?><a:one xmlns:a='DAV:' xmlns='urn:ietf:params:xml:ns:carddav'>\
                   <two name=\"x&lt;\"/><a:href> /a&amp;b&#x41;<![CDATA[<c>]]></a:href></a:one>";
        let root = Element::read(xml.as_bytes())
            .expect("it is XML")
            .expect("an element");
        assert_eq!(
            (&root.name.space, root.name.local.as_str()),
            (&Space::Dav, "one")
        );
        let two = root.child(&Space::CardDav, "two").expect("a child");
        assert_eq!(two.attribute("name"), Some("x<"));
        let href = root.child(&Space::Dav, "href").expect("a child");
        assert_eq!(href.text.trim(), "/a&bA<c>");
    }

    #[test]
    fn a_name_is_read_as_it_was_written() {
        let other = |space: &str| Space::Other(space.to_owned());
        let spaces = [Space::Dav, Space::CardDav, Space::CalendarServer];
        for space in spaces.into_iter().chain([other("a:\"&b"), other("")]) {
            let local = "x".to_owned();
            let name = Name { space, local };
            let [open, close] = name.tags();
            let xml = format!("<a{NAMESPACES}><{open}></{close}></a>");
            let root = Element::read(xml.as_bytes()).expect(&xml).expect(&xml);
            assert_eq!(root.children[0].name, name, "{xml}");
        }
    }

    #[test]
    fn harmful_xml_is_refused() {
        let deep = "<a>".repeat(100_000);
        let many = format!("<a>{}</a>", "<b/>".repeat(MAX_ELEMENTS));
        let wide = format!("<a {}/>", "b='' ".repeat(1_000));
        let bomb = "<!DOCTYPE a [<!ENTITY b \"bbbb\"><!ENTITY c \"&b;&b;\">]><a>&c;</a>";
        for xml in [
            "<a>",
            "a",
            "<a></b>",
            "<a>&b;</a>",
            "<b:a/>",
            "<a b='&c;'/>",
            "\u{1}",
            "<a><b</a>",
            bomb,
            &deep,
            &many,
            &wide,
        ] {
            let read = Element::read(xml.as_bytes());
            assert!(
                matches!(read, Err(ServiceError::Malformed { .. })),
                "{read:?}"
            );
        }
        assert!(Element::read(b"<a>\xff</a>").is_err());
        assert_eq!(Element::read(b" \n").expect("nothing is no error"), None);
    }

    #[test]
    fn any_text_can_be_put_into_xml() {
        let text = "a<b>&\r\n\u{b}\u{0}\u{ffff}c\t";
        let xml = format!("<a>{}</a>", escaped(text));
        assert_eq!(xml, "<a>a&lt;b&gt;&amp;\nc\t</a>");
    }
}
