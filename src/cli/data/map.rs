//! `grapevine map`: reads and changes maps.

mod cell;
mod column;
mod date;
mod export;
mod format;
mod header;
mod import;
mod json;
mod key;
mod number;
mod parser;
mod reader;
mod schema_types;
mod shape;
mod spool;
mod table;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use grapevine_client::{Client, Condition, Conflict, Fields, MapEntry, MapQuery};
use grapevine_model::check_exact_json;
use serde_json::{Value, json};

use super::{
    delete_prefix::delete_all,
    filter::WhereArgs,
    lifetime::{Expire, LifetimeFlags},
};
use crate::terminal::{
    Column, Confirmation, ListLimit, Output, counted, input, printable, unquoted,
};

/// Read and change maps: JSON records whose fields merge
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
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
        #[command(flatten)]
        lifetime: LifetimeFlags,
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
        #[command(flatten)]
        lifetime: LifetimeFlags,
    },
    /// Increment the number in a field and print its new value; a missing field is 0
    #[command(after_help = "Example:\n  grapevine map incr settings/ada visits")]
    Incr(Count),
    /// Set the lifetime of a map
    #[command(after_help = "Example:\n  grapevine map expire settings/ada 7d")]
    Expire(Expire),
    /// Delete maps; a missing map is not an error
    #[command(after_help = "Examples:\n  grapevine map delete settings/ada\n  \
        grapevine map delete --prefix shops/")]
    Delete(Delete),
    /// List, find or count maps
    #[command(
        after_help = "Examples:\n  grapevine map list settings/\n  grapevine map list settings/ --where theme=dark --where 'visits>5'"
    )]
    List(ListArgs),
    Import(import::Import),
    Export(export::Export),
    /// List conflicts: values that lost against a later change of the same field
    #[command(after_help = "Example:\n  grapevine map conflicts settings/ada")]
    Conflicts {
        /// Only conflicts of this map
        key: Option<String>,
        /// Only conflicts of maps whose keys start with this text
        #[arg(long, conflicts_with = "key")]
        prefix: Option<String>,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Resolve a conflict: use the value that lost
    #[command(after_help = "Example:\n  grapevine map choose settings/ada CONFLICT")]
    Choose(Settle),
    /// Resolve a conflict: keep the current value
    #[command(after_help = "Example:\n  grapevine map dismiss settings/ada CONFLICT")]
    Dismiss(Settle),
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Keys of the maps
    #[arg(required_unless_present = "prefix", value_name = "KEY")]
    keys: Vec<String>,
    /// Delete all maps whose keys start with this text; it counts them and asks first, so a script
    /// also needs --yes
    #[arg(long, conflicts_with = "keys", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Delete {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let maps = client.maps();
        let Some(prefix) = self.prefix else {
            for key in self.keys {
                maps.delete(&key).await?;
                output.deleted("key", &key)?;
            }
            return Ok(());
        };
        // Only a person who is asked needs the number.
        let which = if self.confirmation.yes {
            "all maps".to_owned()
        } else {
            let count = maps.count(&prefix, &MapQuery::default()).await?;
            if count == 0 {
                eprintln!("grapevine: no map has a key that starts with {prefix:?}");
                return Ok(());
            }
            counted(count, "map", "maps")
        };
        let consequence = format!(
            "this deletes {which} under {prefix:?}. Only `grapevine recover` brings records back, \
             and it needs a backup"
        );
        self.confirmation.require(&consequence).await?;
        delete_all(client, output, "maps", maps.keys(&prefix), |key| key).await
    }
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only keys that start with this text
    #[arg(default_value = "")]
    prefix: String,
    #[command(flatten)]
    filter: WhereArgs,
    /// Only maps that break one of their schemas
    #[arg(long)]
    invalid: bool,
    /// Sort by this indexed field [default: by key]
    #[arg(long, value_name = "FIELD")]
    order: Option<String>,
    /// Reverse the order
    #[arg(long)]
    descending: bool,
    /// Print only the number of maps
    #[arg(long, conflicts_with = "limit")]
    count: bool,
    #[command(flatten)]
    limit: ListLimit,
}

impl ListArgs {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let filter = self.filter.filter()?;
        let shows_values = filter.is_some() || self.order.is_some();
        let query = MapQuery {
            filter: filter.unwrap_or_default(),
            invalid: self.invalid,
            order: self.order,
            descending: self.descending,
        };
        if self.count {
            let count = client.maps().count(&self.prefix, &query).await?;
            return output.emit(&json!({ "count": count }), |_| count.to_string());
        }
        let mut columns: Vec<Column<MapEntry>> = vec![
            ("KEY", |map| map.key.clone()),
            ("FIELDS", |map| map.fields.len().to_string()),
            ("CONFLICTS", |map| map.conflicts.to_string()),
            ("UPDATED", |map| map.updated_at.clone()),
        ];
        if self.invalid {
            columns.push(("ERRORS", |map| {
                let errors = map.errors.iter().map(ToString::to_string);
                errors.collect::<Vec<_>>().join("; ")
            }));
        } else if shows_values {
            columns.push(("VALUE", |map| json!(map.fields).to_string()));
        }
        let list = client.maps().find(&self.prefix, &query);
        self.limit.print(output, list, &columns).await
    }
}

#[derive(Debug, Args)]
pub(crate) struct Settle {
    /// Key
    key: String,
    /// Id of the conflict, from `map conflicts`
    conflict: String,
}

#[derive(Debug, Args)]
pub(crate) struct Count {
    /// Key
    key: String,
    /// Field
    field: String,
    /// Amount; a negative one counts down
    #[arg(default_value_t = 1, value_parser = super::amount::for_number)]
    by: i64,
    #[command(flatten)]
    lifetime: LifetimeFlags,
}

impl Count {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let client = self.lifetime.apply(client);
        let number = client.maps().add(&self.key, &self.field, self.by).await?;
        output.emit(&number, |number| number.value.to_string())
    }
}

const CONFLICT_COLUMNS: &[Column<Conflict>] = &[
    ("KEY", |conflict| conflict.key.clone()),
    ("CONFLICT", |conflict| conflict.id.clone()),
    ("PATH", |conflict| {
        // The escapes of a JSON pointer (RFC 6901).
        let names = conflict
            .path
            .iter()
            .map(|name| name.replace('~', "~0").replace('/', "~1"));
        names.collect::<Vec<_>>().join("/")
    }),
    ("LOST", |conflict| conflict.lost.value.to_string()),
    ("SHOWN", |conflict| {
        if conflict.shown.deleted {
            "(deleted)".to_owned()
        } else {
            conflict.shown.value.to_string()
        }
    }),
    ("AT", |conflict| {
        conflict.lost.at.clone().unwrap_or_default()
    }),
];

impl Action {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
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
            Self::Put {
                key,
                fields,
                lifetime,
            } => {
                let client = lifetime.apply(client);
                let fields = object(fields).await?;
                let stored = client
                    .maps()
                    .put(&key, &fields, None, &Condition::None)
                    .await?;
                output.emit(&stored.value, print)?;
            }
            Self::Patch {
                key,
                changes,
                lifetime,
            } => {
                let client = lifetime.apply(client);
                let changes = object(changes).await?;
                let stored = client
                    .maps()
                    .patch(&key, &changes, &Condition::None)
                    .await?;
                output.emit(&stored.value, print)?;
            }
            Self::Incr(count) => count.run(client, output).await?,
            Self::Expire(expire) => {
                maps.expire(&expire.key, expire.ttl).await?;
                expire.report(output)?;
            }
            Self::Delete(delete) => delete.run(client, output).await?,
            Self::List(list) => list.run(client, output).await?,
            Self::Import(import) => import.run(client, output).await?,
            Self::Export(export) => export.run(client).await?,
            Self::Conflicts { key, prefix, limit } => {
                let list = match key {
                    Some(key) => maps.conflicts(&key),
                    None => maps.all_conflicts(&prefix.unwrap_or_default()),
                };
                limit.print(output, list, CONFLICT_COLUMNS).await?;
            }
            Self::Choose(Settle { key, conflict }) => {
                output.emit(&maps.choose(&key, &conflict).await?.value, print)?;
            }
            Self::Dismiss(Settle { key, conflict }) => {
                output.emit(&maps.dismiss(&key, &conflict).await?.value, print)?;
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
