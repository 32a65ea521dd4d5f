//! `grapevine contacts imports` and `undo-import`: list imports, and undo one.

use grapevine_client::{Client, ImportInfo, KeptContact};

use crate::terminal::{Column, Output, or_dash, table};

pub(super) const COLUMNS: &[Column<ImportInfo>] = &[
    ("ID", |import| import.id.clone()),
    ("FILE", |import| or_dash(import.name.as_ref())),
    ("AT", |import| import.at.clone()),
    ("CONTACTS", |import| import.created.to_string()),
];

const CONTACT_COLUMNS: &[Column<KeptContact>] = &[
    ("ID", |contact| contact.id.clone()),
    ("NAME", |contact| contact.name.clone()),
];

pub(super) async fn undo(client: &Client, output: &mut Output, id: &str) -> anyhow::Result<()> {
    let report = client.contacts().undo_import(id).await?;
    output.emit(&report, |report| {
        let mut parts = vec![format!("{} moved to the trash", report.deleted)];
        if !report.kept.is_empty() {
            let retained = table(&report.kept, CONTACT_COLUMNS);
            parts.push(format!(
                "Kept, because they were changed since the import:\n{retained}"
            ));
        }
        if report.contacts_left_out > 0 {
            parts.push(format!("and {} more", report.contacts_left_out));
        }
        parts.join("\n\n")
    })?;
    Ok(())
}
