//! `grapevine contacts history` and `undo`: lists the changes of a contact, and undoes the last
//! one.

use grapevine_client::{ChangeKind, Client, Condition};
use serde_json::{Value, json};

use super::text::{described, photo_summary, writer};
use crate::terminal::{
    list_limit::{self, ListLimit},
    output::{Output, printable},
};

/// Prints one line for each change, with the old and new values of its fields.
pub(crate) async fn list(
    client: &Client,
    output: &mut Output,
    id: &str,
    limit: &ListLimit,
) -> anyhow::Result<()> {
    let header = ["AT", "BY", "CHANGE", "FIELDS"];
    let changes = client.contacts().history(id);
    list_limit::print(output, changes, limit, header, |change| {
        let fields = change.fields.iter().map(|field| {
            let name = match &field.element {
                Some(element) => format!("{}/{element}", field.field),
                None => field.field.clone(),
            };
            let (before, after) = (text(&field.before), text(&field.after));
            format!("{}: {before} -> {after}", printable(&name))
        });
        let by = change.node.as_deref().unwrap_or(&change.replica);
        [
            change.at.clone(),
            writer(by, change.author.as_deref()),
            text(&json!(change.change)),
            fields.collect::<Vec<_>>().join("; "),
        ]
    })
    .await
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
    if let Some(contact) = client.contacts().undo(id, &Condition::None).await? {
        return output.emit(&contact.value, described);
    }
    // A group is not returned either.
    let last = client.contacts().history(id).next().await?;
    let is_deleted = last.is_none_or(|it| it.change == ChangeKind::Removed);
    output.emit(&json!({ "id": id, "deleted": is_deleted }), |_| {
        if is_deleted {
            format!("{} is deleted again", printable(id))
        } else {
            format!("the last change of the group {} is undone", printable(id))
        }
    })
}
