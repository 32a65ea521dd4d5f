//! The properties of each resource.

use grapevine_contacts::MAX_RAW_PROPERTY_BYTES;

use super::{
    multistatus,
    path::{PRINCIPAL, ROOT, Resource, path_of_card},
    selection::PropertySelection,
    xml::{Name, Space, escaped},
};
use crate::{cards::AddressBook, served_card::ServedCard};

/// The URI of a position, without the position itself (RFC 6578, section 3.2).
pub(super) const SYNC_TOKEN: &str = "urn:grapevine:position:";

const OF_ROOT: [&str; 7] = [
    "resourcetype",
    "displayname",
    "current-user-principal",
    "principal-collection-set",
    "owner",
    "current-user-privilege-set",
    "C:addressbook-home-set",
];
const OF_PRINCIPAL: [&str; 5] = [
    "resourcetype",
    "displayname",
    "current-user-principal",
    "principal-URL",
    "C:addressbook-home-set",
];
const OF_BOOK: [&str; 12] = [
    "resourcetype",
    "displayname",
    "current-user-principal",
    "owner",
    "current-user-privilege-set",
    "supported-report-set",
    "sync-token",
    "S:getctag",
    "C:addressbook-description",
    "C:supported-address-data",
    "C:supported-collation-set",
    "C:max-resource-size",
];
const OF_CARD: [&str; 3] = ["resourcetype", "getetag", "getcontenttype"];

const REPORTS: [&str; 3] = [
    "C:addressbook-multiget",
    "C:addressbook-query",
    "sync-collection",
];

/// Returns the properties of a collection or of the client.
pub(super) fn collection_properties(
    resource: &Resource,
    selection: &PropertySelection,
    book: &AddressBook,
) -> String {
    let known: &[&str] = match resource {
        Resource::Server | Resource::Root => &OF_ROOT,
        Resource::Principal => &OF_PRINCIPAL,
        Resource::Book => &OF_BOOK,
        Resource::Card(_) => &OF_CARD,
    };
    let value = |name: &Name| {
        known
            .iter()
            .find(|property| multistatus::name(property) == *name)?;
        value(resource, name, book, &selection.prefix)
    };
    multistatus::properties(&resource.path(), selection, known, value)
}

fn value(resource: &Resource, name: &Name, book: &AddressBook, prefix: &str) -> Option<String> {
    let href = |path: &str| format!("<href>{prefix}{path}</href>");
    Some(match name.local.as_str() {
        "resourcetype" => match resource {
            Resource::Server | Resource::Root => "<collection/>",
            Resource::Principal => "<collection/><principal/>",
            Resource::Book => "<collection/><C:addressbook/>",
            Resource::Card(_) => "",
        }
        .to_owned(),
        "displayname" => match resource {
            Resource::Principal if !book.holder.is_empty() => escaped(&book.holder),
            Resource::Book => escaped(&book.name),
            _ => "Grapevine".to_owned(),
        },
        "addressbook-description" => "The contacts of this Grapevine cluster".to_owned(),
        "current-user-principal" | "principal-URL" | "owner" => href(PRINCIPAL),
        "principal-collection-set" | "addressbook-home-set" => href(ROOT),
        "current-user-privilege-set" => {
            let read = ["read", "read-current-user-privilege-set"].as_slice();
            let write: &[&str] = match (book.may_write, book.is_unlimited) {
                (true, true) => &[
                    "write",
                    "write-content",
                    "write-properties",
                    "bind",
                    "unbind",
                ],
                (true, false) => &["write-content", "unbind"],
                (false, _) => &[],
            };
            let privileges = [read, write].concat();
            let privileges = privileges
                .iter()
                .map(|privilege| ["<privilege><", *privilege, "/></privilege>"]);
            privileges.flatten().collect()
        }
        "supported-report-set" => REPORTS
            .map(|name| format!("<supported-report><report><{name}/></report></supported-report>"))
            .concat(),
        "sync-token" => format!("{SYNC_TOKEN}{}", book.position),
        "getctag" => book.state.clone(),
        "supported-address-data" => ["3.0", "4.0"]
            .map(|version| {
                format!("<C:address-data-type content-type=\"text/vcard\" version=\"{version}\"/>")
            })
            .concat(),
        "supported-collation-set" => ["i;ascii-casemap", "i;unicode-casemap"]
            .map(|name| format!("<C:supported-collation>{name}</C:supported-collation>"))
            .concat(),
        "max-resource-size" => MAX_RAW_PROPERTY_BYTES.to_string(),
        _ => return None,
    })
}

/// Returns the properties of a card.
pub(super) fn card_properties(
    name: &str,
    selection: &PropertySelection,
    card: &ServedCard<'_>,
) -> String {
    let value = |name: &Name| {
        Some(match (&name.space, name.local.as_str()) {
            (Space::Dav, "resourcetype") => String::new(),
            (Space::Dav, "getetag") => card.tag().to_string(),
            (Space::Dav, "getcontenttype") => "text/vcard; charset=utf-8".to_owned(),
            (Space::Dav, "getcontentlength") => card.text(selection.version).len().to_string(),
            (Space::Dav, "current-user-principal") => {
                format!("<href>{}{PRINCIPAL}</href>", selection.prefix)
            }
            // Lines are not folded here. All programs read long ones, and a photo takes less space.
            (Space::CardDav, "address-data") => {
                escaped(&card.text(selection.version).replace("\r\n ", ""))
            }
            _ => return None,
        })
    };
    multistatus::properties(&path_of_card(name), selection, &OF_CARD, value)
}
