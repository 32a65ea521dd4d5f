//! `grapevine contacts imports` and `undo-import`: list the imports of a node, and undo one.

use anyhow::ensure;
use grapevine_client::{Client, ImportInfo, KeptContact};

use crate::terminal::{Column, Output, counted, or_dash, table};

pub(super) const COLUMNS: &[Column<ImportInfo>] = &[
    ("ID", |import| import.id.clone()),
    ("FILE", |import| or_dash(import.name.as_ref())),
    ("AT", |import| import.at.clone()),
    ("CREATED", |import| import.created.to_string()),
    ("UPDATED", |import| import.updated.to_string()),
];

const CONTACT_COLUMNS: &[Column<KeptContact>] = &[
    ("ID", |contact| contact.id.clone()),
    ("NAME", |contact| contact.name.clone()),
    ("FIELDS", |contact| contact.fields.join(", ")),
];

pub(super) async fn undo(client: &Client, output: &mut Output, id: &str) -> anyhow::Result<()> {
    let report = client.contacts().undo_import(id).await?;
    output.emit(&report, |report| {
        let mut parts = vec![format!(
            "{} moved to the trash, {} reverted",
            report.deleted, report.reverted
        )];
        for (title, contacts) in [
            ("These later edits were kept", &report.kept),
            ("These contacts could not be reverted", &report.failed),
        ] {
            if !contacts.is_empty() {
                parts.push(format!("{title}:\n{}", table(contacts, CONTACT_COLUMNS)));
            }
        }
        if report.contacts_left_out > 0 {
            parts.push(format!("and {} more", report.contacts_left_out));
        }
        parts.join("\n\n")
    })?;
    output.flush()?;
    ensure!(
        report.failed.is_empty(),
        "the history lacks the old values of {}; `grapevine recover` can get them from a backup",
        counted(report.failed.len(), "contact", "contacts")
    );
    Ok(())
}
