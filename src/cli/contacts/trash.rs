//! `grapevine contacts trash` and `restore`: list deleted contacts and groups, and bring them back.

use std::time::{Duration, SystemTime};

use clap::Args;
use grapevine_client::{Client, RestoreResult, TrashEntry};
use grapevine_contacts::contact_key;
use grapevine_util::clock::{SystemClock, WallClock as _};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::{
    lookup::find_deleted,
    text::{described, note, writer},
};
use crate::terminal::{Column, ListLimit, Output, counted, progress};

/// List or search deleted contacts and groups, the latest deletion first
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine contacts trash holm\n  grapevine contacts trash --since 2h"
)]
pub(crate) struct Trash {
    /// Words to find, as in `contacts search`
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// Only deletions since this time, such as 2025-06-01T12:00:00Z, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<SystemTime>,
    #[command(flatten)]
    limit: ListLimit,
}

/// Restore a deleted contact or group, or all that was deleted since a time
///
/// Contacts come back with their photos and groups. This works on every node, for as long as
/// deletions are remembered. --since leaves out contacts that were merged into others.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine contacts restore \"Ida Holm\"\n  \
    grapevine contacts restore --since 2h"
)]
#[group(required = true, multiple = false)]
pub(crate) struct Restore {
    /// Id of the contact or group, or its name if the name is unique in the trash
    id: Option<String>,
    /// Restore all deletions since this time, such as 2025-06-01T12:00:00Z, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<SystemTime>,
}

impl Trash {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let entries = client.trash().list(Some(&self.words.join(" ")), self.since);
        let columns: &[Column<TrashEntry>] = &[
            ("ID", |entry| entry.id.clone()),
            ("NAME", |entry| entry.name.clone()),
            ("DELETED", |entry| entry.deleted_at.clone()),
            ("BY", |entry| {
                writer(entry.node.as_deref(), entry.author.as_deref())
            }),
            ("NOTE", note),
        ];
        self.limit.print(output, entries, columns).await?;
        if !output.is_json() {
            output.flush()?;
            let retention = client.trash().retention().await?;
            let retention = match retention.as_secs() {
                seconds @ ..86_400 => counted(seconds, "second", "seconds"),
                seconds => counted(seconds / 86_400, "day", "days"),
            };
            eprintln!("grapevine: deletions can be restored for {retention}");
        }
        Ok(())
    }
}

impl Restore {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        if let Some(since) = self.since {
            let bar = progress::counting("restoring");
            let progress = |total: &RestoreResult| bar.set_position(total.contacts + total.groups);
            let result = client.trash().restore_since(since, progress).await;
            bar.finish_and_clear();
            return output.emit(&result?, summary);
        }
        let named = self.id.unwrap_or_default();
        if let Ok(id) = contact_key(&named) {
            match client.contacts().restore(&id).await {
                Ok(contact) => return output.emit(&contact.value, described),
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let id = find_deleted(client, &named).await?.unwrap_or(named);
        let result = client.trash().restore(vec![id.clone()]).await?;
        if result.groups > 0 {
            return output.emit(&result, summary);
        }
        output.emit(&client.contacts().get(&id).await?.value, described)
    }
}

fn summary(result: &RestoreResult) -> String {
    let contacts = counted(result.contacts, "contact", "contacts");
    let groups = counted(result.groups, "group", "groups");
    format!("restored {contacts} and {groups}")
}

/// Parses a time (RFC 3339), a date in UTC, or a duration before now.
fn parse_since(text: &str) -> Result<SystemTime, &'static str> {
    let time = OffsetDateTime::parse(text, &Rfc3339)
        .or_else(|_| OffsetDateTime::parse(&format!("{text}T00:00:00Z"), &Rfc3339));
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(SystemClock.unix_ms());
    let ago = || now.checked_sub(humantime::parse_duration(text).ok()?);
    let since = time.ok().map(SystemTime::from).or_else(ago);
    since.ok_or("give a time such as 2025-06-01T12:00:00Z, a date, or a duration such as 2h")
}
