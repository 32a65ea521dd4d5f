//! `grapevine map`: reads and changes maps.

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use grapevine_client::{Condition, Fields};
use grapevine_model::check_exact_json;
use serde_json::Value;

use super::{
    kv,
    nodes::{LeaseArgs, NodeArgs},
    terminal::{
        list_limit::{self, ListLimit},
        output::printable,
    },
};

/// Read and change maps: JSON objects whose fields merge one by one
#[derive(Debug, Args)]
pub(super) struct MapCommand {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(flatten)]
    lease: LeaseArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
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
struct Count {
    /// Key
    key: String,
    /// Field
    field: String,
    /// Amount
    #[arg(default_value_t = 1, value_parser = clap::value_parser!(i64).range(1..))]
    by: i64,
}

impl MapCommand {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.lease.client(&self.nodes)?;
        let maps = client.maps();
        let mut output = self.nodes.output();
        let print = |fields: &Fields| Value::Object(fields.clone()).to_string();
        match self.action {
            Action::Get { key, field } => {
                let Some(map) = maps.get(&key).await? else {
                    bail!("the map {} does not exist", printable(&key));
                };
                match field {
                    None => output.emit(&map.value, print)?,
                    Some(field) => {
                        let value = map.value.get(&field);
                        let value = value
                            .with_context(|| format!("there is no field {}", printable(&field)))?;
                        output.emit(value, |value| match value {
                            Value::String(text) => text.clone(),
                            other => other.to_string(),
                        })?;
                    }
                }
            }
            Action::Put { key, fields, ttl } => {
                let fields = object(fields).await?;
                let stored = maps.put(&key, &fields, ttl, &Condition::None).await?;
                output.emit(&stored.value, print)?;
            }
            Action::Patch { key, changes } => {
                let changes = object(changes).await?;
                let stored = maps.patch(&key, &changes, &Condition::None).await?;
                output.emit(&stored.value, print)?;
            }
            Action::Incr(Count { key, field, by }) => {
                let number = maps.add(&key, &field, by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Action::Decr(Count { key, field, by }) => {
                let number = maps.add(&key, &field, -by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Action::Delete { keys } => {
                for key in keys {
                    maps.delete(&key).await?;
                    output.deleted("key", &key)?;
                }
            }
            Action::List { prefix, limit } => {
                let header = ["KEY", "FIELDS", "CONFLICTS", "UPDATED"];
                list_limit::print(&mut output, maps.list(&prefix), &limit, header, |map| {
                    [
                        printable(&map.key),
                        map.fields.len().to_string(),
                        map.conflicts.to_string(),
                        map.updated_at.clone(),
                    ]
                })
                .await?;
            }
            Action::Conflicts { key } => {
                let header = ["FIELD", "LOST VALUE", "AT"];
                let limit = ListLimit::default();
                list_limit::print(&mut output, maps.conflicts(&key), &limit, header, |lost| {
                    [
                        printable(&lost.field),
                        printable(&lost.value.to_string()),
                        lost.at.clone(),
                    ]
                })
                .await?;
            }
        }
        output.flush()
    }
}

/// Reads a JSON object from an argument, or from standard input.
async fn object(text: String) -> anyhow::Result<Fields> {
    let bytes = if text == "-" {
        kv::read("-".as_ref()).await?
    } else {
        text.into_bytes()
    };
    let fields = serde_json::from_slice(&bytes).context("the fields must be a JSON object")?;
    check_exact_json(&bytes)?;
    Ok(fields)
}
