//! `grapevine schema`: manages the JSON Schemas of maps, and tries them on the stored records.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use grapevine_client::{Client, SchemaEntry};
use serde_json::{Value, json, value::RawValue};

use crate::terminal::{Column, Output, counted, input, or_dash, printable, table};

/// Set the rules and the indexes of the maps under a prefix
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Store a JSON Schema on all nodes
    ///
    /// It needs the role `admin`. Stored records do not change, even if they break the schema.
    #[command(
        after_help = "Examples:\n  grapevine schema put acme/orders/ order.json\n  \
        grapevine schema put 'teams/*/orders/' order.json --check"
    )]
    Put(Put),
    /// Print a schema
    #[command(after_help = "Example:\n  grapevine schema get acme/orders/")]
    Get {
        /// Prefix, exactly as `list` shows it
        prefix: String,
    },
    /// List the prefixes that have a schema, with their indexes
    #[command(after_help = "Example:\n  grapevine schema list")]
    List,
    /// Delete a schema and its indexes; the records stay
    #[command(after_help = "Example:\n  grapevine schema delete acme/orders/")]
    Delete {
        /// Prefix, exactly as `list` shows it
        prefix: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Prefix of the keys; a `*` stands for one segment
    prefix: String,
    /// File with the JSON Schema; `-` is standard input
    file: PathBuf,
    /// List the records that would be invalid, and store the schema only if there are none
    #[arg(long)]
    check: bool,
    /// Like --check, but never store the schema
    #[arg(long)]
    dry_run: bool,
}

impl Action {
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let schemas = client.schemas();
        match self {
            Self::Put(put) => put.run(client, output).await,
            Self::Get { prefix } => {
                let schema = schemas
                    .get(&prefix)
                    .await?
                    .with_context(|| no_schema(&prefix))?;
                // The output escapes control characters, which is no valid JSON outside a string.
                let text = schema.get().replace('\t', "  ").replace('\r', "");
                output.emit_text(&serde_json::from_str::<Value>(&text)?, &text)
            }
            Self::List => {
                let entries = schemas.list().take(usize::MAX).await?;
                if !output.is_json() {
                    return output.line(&table(&entries, COLUMNS));
                }
                // The stored text can have several lines.
                entries
                    .iter()
                    .try_for_each(|entry| output.json_line(&serde_json::to_value(entry)?))
            }
            Self::Delete { prefix } => {
                ensure!(schemas.delete(&prefix).await?, no_schema(&prefix));
                output.deleted("prefix", &prefix)
            }
        }
    }
}

impl Put {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let prefix = &self.prefix;
        let schema: Box<RawValue> = serde_json::from_slice(&input::read(&self.file).await?)
            .context("the schema is not valid JSON")?;
        if self.check || self.dry_run {
            check(client, prefix, &schema, output).await?;
            let start = prefix.split('*').next().unwrap_or_default();
            if client.maps().list(start).next().await?.is_none() {
                eprintln!("grapevine: warning: there is no record under {prefix} to check");
            }
        }
        let text = if self.dry_run {
            format!("all records under {prefix} are valid; the schema was not stored")
        } else {
            client.schemas().put(prefix, &schema).await?;
            format!("stored the schema of {prefix}")
        };
        output.emit_text(&json!({"prefix": prefix, "stored": !self.dry_run}), &text)
    }
}

/// Prints the records that break `schema`, and fails if there are any.
async fn check(
    client: &Client,
    prefix: &str,
    schema: &RawValue,
    output: &mut Output,
) -> anyhow::Result<()> {
    let mut records = client.schemas().check(prefix, &schema)?;
    let mut count = 0_u64;
    while let Some(record) = records.next().await? {
        count += 1;
        output.emit(&record, |record| {
            let errors: Vec<_> = record.errors.iter().map(ToString::to_string).collect();
            printable(&format!("{}: {}", record.key, errors.join("; ")))
        })?;
    }
    output.flush()?;
    ensure!(
        count == 0,
        "{} would be invalid; the schema was not stored",
        counted(count, "record", "records")
    );
    Ok(())
}

fn no_schema(prefix: &str) -> String {
    format!("there is no schema for {}", printable(prefix))
}

const COLUMNS: &[Column<SchemaEntry>] = &[
    ("PREFIX", |entry| entry.prefix.clone()),
    ("INDEXES", |entry| {
        let fields = entry.indexes.iter().map(|index| {
            let state = if index.ready { "" } else { " (building)" };
            format!("{}{state}", index.field)
        });
        or_dash(fields.reduce(|list, field| list + ", " + &field))
    }),
];
