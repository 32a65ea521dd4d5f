//! The texts in which the commands show contacts.

use comfy_table::Table;
use grapevine_client::{Contact, Photo, TrashEntry};
use serde_json::Value;

use crate::terminal::{counted, or_dash, printable, render_table};

/// The parts of entries, names and photos, in the order in which people read them.
const VALUE_PARTS: &[&str] = &[
    "number",
    "address",
    "url",
    "po_box",
    "extended",
    "street",
    "locality",
    "region",
    "postal_code",
    "country",
    "prefix",
    "given",
    "additional",
    "family",
    "suffix",
    "uri",
    "problem",
];

/// Returns a contact as text, one line for each field that it has.
pub(super) fn described(contact: &Contact) -> String {
    let mut rows: Vec<(&str, String)> = vec![("name", printable(&contact.name))];
    if let Some(parts) = &contact.name_parts {
        for (part, text) in [
            ("prefix", &parts.prefix),
            ("given name", &parts.given),
            ("additional", &parts.additional),
            ("family name", &parts.family),
            ("suffix", &parts.suffix),
        ] {
            rows.extend(text.as_deref().map(|text| (part, printable(text))));
        }
    }
    for phone in &contact.phones {
        let mut text = labelled(&phone.number, phone.label.as_deref());
        // A number that starts with `+` has its country code already.
        let is_plain = !phone.number.trim_start().starts_with('+');
        if let Some(e164) = phone.e164.as_deref().filter(|_| is_plain) {
            text = format!("{text}: {}", printable(e164));
        }
        rows.push(("phone", text));
    }
    for email in &contact.emails {
        rows.push(("e-mail", labelled(&email.address, email.label.as_deref())));
    }
    for url in &contact.urls {
        rows.push(("url", labelled(&url.url, url.label.as_deref())));
    }
    for address in &contact.addresses {
        let parts = [
            &address.po_box,
            &address.extended,
            &address.street,
            &address.locality,
            &address.region,
            &address.postal_code,
            &address.country,
        ];
        let parts: Vec<&str> = parts.into_iter().flatten().map(String::as_str).collect();
        let text = parts.join(", ").replace(['\r', '\n'], " ");
        rows.push(("postal address", labelled(&text, address.label.as_deref())));
    }
    for (name, value) in [
        ("nickname", &contact.nickname),
        ("organization", &contact.organization),
        ("department", &contact.department),
        ("title", &contact.title),
        ("birthday", &contact.birthday),
        ("address", &contact.address),
        ("note", &contact.note),
    ] {
        let lines = |value: &str| value.lines().map(printable).collect::<Vec<_>>().join("\n");
        rows.extend(value.as_deref().map(|value| (name, lines(value))));
    }
    if !contact.groups.is_empty() {
        rows.push(("groups", printable(&contact.groups.join(", "))));
    }
    if let Some(photo) = &contact.photo {
        rows.push(("photo", photo_text(photo, &contact.id)));
    }
    if contact.revived {
        let why = "yes: it was edited on one node while it was deleted on another";
        rows.push(("revived", why.to_owned()));
    }
    if contact.conflicts > 0 {
        let how = format!(
            "{} (grapevine contacts conflicts {})",
            contact.conflicts,
            printable(&contact.id)
        );
        rows.push(("conflicts", how));
    }
    rows.push(("updated", contact.updated_at.clone()));
    let rows = rows.iter().map(|(name, value)| [*name, value]);
    render_table(Table::new().set_header(["id", &contact.id]).add_rows(rows))
}

/// Describes a photo for people: its type and size, or its address.
pub(super) fn photo_text(photo: &Photo, id: &str) -> String {
    match photo {
        Photo::Unreadable { problem } => format!("cannot be read: {}", printable(problem)),
        Photo::Elsewhere { uri } => format!("at {}", printable(uri)),
        Photo::Stored {
            media_type, bytes, ..
        } => {
            let size = sized(media_type, *bytes as u64);
            format!("{size} (grapevine contacts photo get {})", printable(id))
        }
    }
}

/// Describes the photo in a conflict or a history, without its bytes. Returns `None` if `value` is
/// not a photo.
pub(super) fn photo_summary(value: &Value) -> Option<String> {
    let media_type = value.get("media_type")?.as_str()?;
    Some(sized(media_type, value.get("bytes")?.as_u64()?))
}

fn sized(media_type: &str, bytes: u64) -> String {
    let size = counted(bytes, "byte", "bytes");
    format!("{}, {size}", printable(media_type))
}

/// Returns the node of a write, with its access token if it had one.
pub(super) fn writer(node: Option<&str>, author: Option<&str>) -> String {
    let node = or_dash(node);
    author.map_or_else(|| node.clone(), |author| format!("{author} on {node}"))
}

/// Returns the name of a field of the API for people.
pub(super) fn field_name(field: &str) -> &str {
    match field {
        "phones" => "phone",
        "emails" => "e-mail",
        "urls" => "url",
        "addresses" => "postal address",
        "groups" => "group",
        "name_parts" => "name parts",
        other => other,
    }
}

/// Returns the value of a field as one line, such as `+44 20 7946 0000 (work)`.
pub(super) fn value_text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => printable(text),
        Value::Object(_) => photo_summary(value).unwrap_or_else(|| {
            let parts = VALUE_PARTS.iter().filter_map(|part| value[part].as_str());
            labelled(
                &parts.collect::<Vec<_>>().join(", "),
                value["label"].as_str(),
            )
        }),
        other => printable(&other.to_string()),
    }
}

fn labelled(text: &str, label: Option<&str>) -> String {
    match label {
        Some(label) => format!("{} ({})", printable(text), printable(label)),
        None => printable(text),
    }
}

/// Returns a text that tells entries with the same name apart.
pub(super) fn note(entry: &TrashEntry) -> String {
    match (&entry.contact, &entry.merged_into) {
        (None, _) => "group".to_owned(),
        (Some(_), Some(id)) => format!("merged into {id}"),
        (Some(contact), None) => {
            let phone = contact.phones.first().map(|phone| &phone.number);
            let email = contact.emails.first().map(|email| &email.address);
            let detail = contact.organization.as_ref().or(email).or(phone);
            detail.map_or("-", String::as_str).to_owned()
        }
    }
}
