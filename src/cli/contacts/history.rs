//! `grapevine contacts history` and `undo`: lists the changes of a contact, and undoes the last
//! one.

use grapevine_client::{ChangeKind, Client, Condition, ContactChange, FieldChange};
use serde_json::{Value, json};

use super::{
    lookup::any_id_of,
    text::{described, field_name, photo_summary, writer},
};
use crate::terminal::{Column, Output, printable};

/// One line for each change, with the old and new values of its fields.
pub(super) const COLUMNS: &[Column<ContactChange>] = &[
    ("AT", |entry| entry.at.clone()),
    ("BY", |entry| {
        writer(
            entry.node.as_deref().or(Some(&entry.replica)),
            entry.author.as_deref(),
        )
    }),
    ("CHANGE", |entry| text(&json!(entry.change))),
    ("FIELDS", |entry| {
        let fields: Vec<String> = entry.fields.iter().map(change_text).collect();
        fields.join("; ")
    }),
];

fn change_text(change: &FieldChange) -> String {
    let name = field_name(&change.field, change.element.as_deref());
    let before = text(&change.before);
    let after = text(&change.after);
    format!("{name}: {before} -> {after}")
}

/// Returns the value of a field as one line.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => printable(text),
        other => photo_summary(other).unwrap_or_else(|| printable(&other.to_string())),
    }
}

/// Undoes the last change and prints the contact.
pub(crate) async fn undo(client: &Client, output: &mut Output, id: &str) -> anyhow::Result<()> {
    let id = &any_id_of(client, id).await?;
    if let Some(contact) = client.contacts().undo(id, &Condition::None).await? {
        return output.emit(&contact.value, described);
    }
    // A group is not returned either.
    let last = client.contacts().history(id).next().await?;
    let is_deleted = last.is_none_or(|entry| entry.change == ChangeKind::Removed);
    output.emit(&json!({ "id": id, "deleted": is_deleted }), |_| {
        if is_deleted {
            format!("{} is deleted again", printable(id))
        } else {
            format!("the last change of the group {} is undone", printable(id))
        }
    })
}
