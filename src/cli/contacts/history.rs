//! `grapevine contacts history` and `undo`: lists the changes of a contact, and undoes the last
//! one.

use grapevine_client::{ChangeKind, Client, Condition, ContactChange, FieldChange};
use serde_json::json;

use super::{
    lookup::any_id_of,
    text::{described, field_name, value_text, writer},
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
    ("CHANGE", |entry| value_text(&json!(entry.change))),
    ("FIELDS", |entry| {
        let fields: Vec<String> = entry.fields.iter().map(change_text).collect();
        fields.join("; ")
    }),
];

fn change_text(change: &FieldChange) -> String {
    let name = field_name(&change.field);
    let before = value_text(&change.before);
    let after = value_text(&change.after);
    format!("{name}: {before} -> {after}")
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
