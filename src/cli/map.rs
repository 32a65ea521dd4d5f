//! `grapevine map`: reads and changes maps.

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use grapevine_client::{Client, Condition, Fields, LostField, MapEntry};
use grapevine_model::check_exact_json;
use serde_json::Value;

use super::terminal::{Column, ListLimit, Output, input, printable, unquoted};

/// Read and change maps: JSON objects whose fields merge one by one
#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Print a map, or one of its fields
    #[command(
        after_help = "Examples:\n  grapevine map get settings/ada\n  grapevine map get settings/ada theme"
    )]
    Get {
        /// Key
        key: String,
        /// Field
        field: Option<String>,
    },
    /// Store a map; it replaces all fields
    #[command(
        after_help = "Example:\n  grapevine map put settings/ada '{\"theme\": \"dark\", \"visits\": 7}'"
    )]
    Put {
        /// Key
        key: String,
        /// Fields as a JSON object; `-` is standard input
        fields: String,
        /// Time to live in seconds [default: no limit]
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3_153_600_000))]
        ttl: Option<u64>,
    },
    /// Change some fields of a map; null deletes a field
    #[command(
        after_help = "Example:\n  grapevine map patch settings/ada '{\"theme\": \"light\", \"draft\": null}'"
    )]
    Patch {
        /// Key
        key: String,
        /// Changes as a JSON object (a merge patch); `-` is standard input
        changes: String,
    },
    /// Increment the number in a field and print its new value; a missing field is 0
    #[command(after_help = "Example:\n  grapevine map incr settings/ada visits")]
    Incr(Count),
    /// Decrement the number in a field and print its new value
    #[command(after_help = "Example:\n  grapevine map decr settings/ada credits 5")]
    Decr(Count),
    /// Delete maps
    #[command(after_help = "Example:\n  grapevine map delete settings/ada")]
    Delete {
        /// Keys of the maps
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
    /// List maps
    #[command(after_help = "Example:\n  grapevine map list settings/")]
    List {
        /// Only keys that start with this text
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// List the values that lost against a later change of the same field; to settle one, set the
    /// field again
    #[command(after_help = "Example:\n  grapevine map conflicts settings/ada")]
    Conflicts {
        /// Key
        key: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Count {
    /// Key
    key: String,
    /// Field
    field: String,
    /// Amount
    #[arg(default_value_t = 1, value_parser = clap::value_parser!(i64).range(1..))]
    by: i64,
}

impl Action {
    /// Runs the command.
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let maps = client.maps();
        let print = |fields: &Fields| Value::Object(fields.clone()).to_string();
        match self {
            Self::Get { key, field } => {
                let Some(map) = maps.get(&key).await? else {
                    bail!("the map {} does not exist", printable(&key));
                };
                match field {
                    None => output.emit(&map.value, print)?,
                    Some(field) => {
                        let value = map.value.get(&field);
                        let value = value
                            .with_context(|| format!("there is no field {}", printable(&field)))?;
                        output.emit(value, unquoted)?;
                    }
                }
            }
            Self::Put { key, fields, ttl } => {
                let fields = object(fields).await?;
                let stored = maps.put(&key, &fields, ttl, &Condition::None).await?;
                output.emit(&stored.value, print)?;
            }
            Self::Patch { key, changes } => {
                let changes = object(changes).await?;
                let stored = maps.patch(&key, &changes, &Condition::None).await?;
                output.emit(&stored.value, print)?;
            }
            Self::Incr(Count { key, field, by }) => {
                let number = maps.add(&key, &field, by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Self::Decr(Count { key, field, by }) => {
                let number = maps.add(&key, &field, -by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Self::Delete { keys } => {
                for key in keys {
                    maps.delete(&key).await?;
                    output.deleted("key", &key)?;
                }
            }
            Self::List { prefix, limit } => {
                let columns: &[Column<MapEntry>] = &[
                    ("KEY", |map| map.key.clone()),
                    ("FIELDS", |map| map.fields.len().to_string()),
                    ("CONFLICTS", |map| map.conflicts.to_string()),
                    ("UPDATED", |map| map.updated_at.clone()),
                ];
                let list = maps.list(&prefix);
                limit.print(output, list, columns).await?;
            }
            Self::Conflicts { key } => {
                let columns: &[Column<LostField>] = &[
                    ("FIELD", |lost| lost.field.clone()),
                    ("LOST VALUE", |lost| lost.value.to_string()),
                    ("AT", |lost| lost.at.clone()),
                ];
                let list = maps.conflicts(&key);
                let limit = ListLimit::default();
                limit.print(output, list, columns).await?;
            }
        }
        Ok(())
    }
}

/// Reads a JSON object from an argument, or from standard input.
async fn object(text: String) -> anyhow::Result<Fields> {
    let bytes = input::argument(text).await?;
    let fields = serde_json::from_slice(&bytes).context("the fields must be a JSON object")?;
    check_exact_json(&bytes)?;
    Ok(fields)
}
