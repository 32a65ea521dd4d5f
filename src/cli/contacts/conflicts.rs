//! `grapevine contacts conflicts`: lists conflicts with names and values, and finds the one that a
//! person wants to resolve.

use std::collections::BTreeSet;

use anyhow::bail;
use clap::Args;
use grapevine_client::{Client, Conflict, FieldVersion};
use grapevine_contacts::is_same_text;

use super::{
    lookup::{MAX_COMPARED, id_of},
    text::{field_name, value_text, writer},
};
use crate::terminal::{Column, ListLimit, Output, or_dash, printable, table};

/// A conflict with the name of its contact.
struct ConflictRow {
    name: String,
    conflict: Conflict,
}

const COLUMNS: &[Column<ConflictRow>] = &[
    ("CONTACT", |row| row.name.clone()),
    ("FIELD", |row| field_name(&row.conflict.field).to_owned()),
    ("SHOWN", |row| version_text(&row.conflict.shown)),
    ("LOST", |row| version_text(&row.conflict.lost)),
    ("BY", |row| {
        let lost = &row.conflict.lost;
        writer(lost.node.as_deref(), lost.author.as_deref())
    }),
    ("AT", |row| or_dash(row.conflict.lost.at.as_ref())),
];

/// The columns that tell the conflicts of one contact apart.
const CHOICE_COLUMNS: &[Column<Conflict>] = &[
    ("FIELD", |conflict| field_name(&conflict.field).to_owned()),
    ("LOST", |conflict| version_text(&conflict.lost)),
    ("ID", |conflict| conflict.id.clone()),
];

#[derive(Debug, Args)]
pub(crate) struct Settle {
    /// Id of the contact, or its name if the name is unique
    id: String,
    /// Field, lost value or id of the conflict [default: the only conflict of the contact]
    conflict: Option<String>,
}

impl Settle {
    /// Returns the one conflict that the arguments name.
    pub(super) async fn find(&self, client: &Client) -> anyhow::Result<Conflict> {
        let id = contact_id(client, &self.id).await?;
        let mut conflicts = client.contacts().conflicts_of(&id).take(usize::MAX).await?;
        let name = printable(&self.id);
        if conflicts.is_empty() {
            bail!("{name} has no conflicts");
        }
        let choices = table(&conflicts, CHOICE_COLUMNS);
        if let Some(text) = &self.conflict {
            conflicts.retain(|conflict| {
                let lost = version_text(&conflict.lost);
                let field = conflict.field.as_str();
                [field, field_name(field), &lost, &conflict.id].contains(&text.as_str())
            });
        }
        let problem = match conflicts.len() {
            0 => "no such conflict",
            1 => return Ok(conflicts.remove(0)),
            _ => "several conflicts",
        };
        bail!("{name} has {problem}; give the field, the lost value or the id of one:\n{choices}")
    }
}

/// Prints the conflicts of one contact, or of all.
pub(super) async fn list(
    client: &Client,
    output: &mut Output,
    contact: Option<String>,
    limit: ListLimit,
) -> anyhow::Result<()> {
    let list = match contact {
        Some(name) => client
            .contacts()
            .conflicts_of(&contact_id(client, &name).await?),
        None => client.contacts().conflicts(),
    };
    let to_row = |conflict: Conflict| async move {
        let name = contact_name(client, &conflict.key).await?;
        anyhow::Ok(ConflictRow { name, conflict })
    };
    limit.print_with(output, list, COLUMNS, to_row).await
}

/// Like [`id_of`]. If that fails, the name may still be unique among the contacts with conflicts.
/// This also works with an access token that may not search.
async fn contact_id(client: &Client, name: &str) -> anyhow::Result<String> {
    let error = match id_of(client, name).await {
        Ok(id) => return Ok(id),
        Err(error) => error,
    };
    let conflicts = client.contacts().conflicts().take(MAX_COMPARED).await?;
    if conflicts.len() == MAX_COMPARED {
        return Err(error);
    }
    let ids: BTreeSet<_> = conflicts.into_iter().map(|conflict| conflict.key).collect();
    let mut matches = Vec::new();
    for id in ids {
        if is_same_text(&contact_name(client, &id).await?, name) {
            matches.push(id);
        }
    }
    matches.pop().filter(|_| matches.is_empty()).ok_or(error)
}

/// Returns the name of a contact, or its id if somebody has just deleted it.
async fn contact_name(client: &Client, id: &str) -> anyhow::Result<String> {
    match client.contacts().get(id).await {
        Ok(contact) => Ok(contact.value.name),
        Err(error) if error.is_not_found() => Ok(id.to_owned()),
        Err(error) => Err(error.into()),
    }
}

fn version_text(version: &FieldVersion) -> String {
    if version.deleted {
        "(deleted)".to_owned()
    } else {
        value_text(&version.value)
    }
}
