//! `grapevine kv`: reads and writes key-values.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use anyhow::bail;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use grapevine_client::{Client, Condition, KeyEntry, Tagged, Value};
use serde_json::json;

use super::{
    delete_prefix::delete_all,
    lifetime::{Expire, LifetimeFlags},
};
use crate::terminal::{Column, Confirmation, ListLimit, Output, input, printable};

const TEXT: &str = "text/plain; charset=utf-8";
const BYTES: &str = "application/octet-stream";

/// Maximum number of characters of a value in a table.
const MAX_CELL_CHARS: usize = 100;

/// Read and write key-values
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Print the value of a key
    #[command(after_help = "Example:\n  grapevine kv get greetings/en")]
    Get {
        /// Key
        key: String,
    },
    /// Store a value under a key
    ///
    /// `--if-absent` is not a lock: if the network between two nodes is down, a client of each node
    /// can store its own value. For locks, use `grapevine lock`.
    #[command(after_help = "Examples:\n  grapevine kv put greetings/en hello\n  \
            grapevine kv put logo --file logo.png --content-type image/png\n  \
            date | grapevine kv put now --ttl 60")]
    Put(Put),
    /// Increment the number under a key and print its new value; a missing key is 0
    #[command(
        after_help = "Examples:\n  grapevine kv incr stock/apples\n  grapevine kv incr stock/apples -3"
    )]
    Incr(Count),
    /// Set the lifetime of a key
    #[command(after_help = "Example:\n  grapevine kv expire greetings/en 2h")]
    Expire(Expire),
    /// Delete keys; a missing key is not an error
    #[command(
        after_help = "Examples:\n  grapevine kv delete greetings/en greetings/vi\n  \
            grapevine kv delete --prefix greetings/"
    )]
    Delete {
        /// Keys to delete
        #[arg(required_unless_present = "prefix", value_name = "KEY")]
        keys: Vec<String>,
        /// Delete all keys that start with this text; a script also needs --yes
        #[arg(long, conflicts_with = "keys", value_parser = NonEmptyStringValueParser::new())]
        prefix: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// List keys
    #[command(after_help = "Example:\n  grapevine kv list greetings/")]
    List {
        /// Only keys that start with this text
        #[arg(default_value = "")]
        prefix: String,
        /// Show the values too; the table has their first 100 characters, --json has them whole
        #[arg(long)]
        values: bool,
        #[command(flatten)]
        limit: ListLimit,
    },
}

/// The command does not retry, and exit code 4 means that the result is unknown.
#[derive(Debug, Args)]
pub(crate) struct Count {
    /// Key
    key: String,
    /// Amount; a negative one counts down
    #[arg(default_value_t = 1, value_parser = super::amount::for_number)]
    by: i64,
    #[command(flatten)]
    lifetime: LifetimeFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Key
    key: String,
    /// Value; `-` or no value reads standard input
    value: Option<String>,
    /// Store the content of this file
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Media type [default: text/plain for VALUE, else application/octet-stream]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    /// Store the value only if the node has none for this key
    #[arg(long, conflicts_with = "if_match")]
    if_absent: bool,
    /// Store the value only if the old one still has this tag; `kv get --json` prints it as `etag`
    #[arg(long, value_name = "TAG")]
    if_match: Option<String>,
}

const KEY_COLUMNS: &[Column<KeyEntry>] = &[
    ("KEY", |entry| entry.key.clone()),
    ("BYTES", |entry| entry.size.to_string()),
    ("TYPE", |entry| entry.content_type.clone()),
    ("UPDATED", |entry| entry.updated_at.clone()),
];

const VALUE_COLUMNS: &[Column<KeyEntry>] = &[
    ("KEY", |entry| entry.key.clone()),
    ("BYTES", |entry| entry.size.to_string()),
    ("VALUE", |entry| {
        let text = entry.text.as_deref().unwrap_or("(binary)");
        format!("{text:.MAX_CELL_CHARS$}")
    }),
];

impl Action {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        match self {
            Self::Get { key } => get(client, output, &key).await?,
            Self::Put(put) => put.run(client, output).await?,
            Self::Incr(Count { key, by, lifetime }) => {
                let client = lifetime.apply(client);
                let number = client.kv().add(&key, by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Self::Expire(expire) => {
                client.kv().expire(&expire.key, expire.ttl).await?;
                expire.report(output)?;
            }
            Self::Delete {
                prefix: Some(prefix),
                confirmation,
                ..
            } => {
                let consequence = format!("this deletes all keys that start with {prefix:?}");
                confirmation.require(&consequence).await?;
                let entries = client.kv().list(&prefix);
                delete_all(client, output, "kv", entries, |entry| entry.key).await?;
            }
            Self::Delete { keys, .. } => {
                for key in keys {
                    client.kv().delete(&key).await?;
                    output.deleted("key", &key)?;
                }
            }
            Self::List {
                prefix,
                limit,
                values,
            } => {
                let (entries, columns) = if values {
                    (client.kv().list_values(&prefix), VALUE_COLUMNS)
                } else {
                    (client.kv().list(&prefix), KEY_COLUMNS)
                };
                limit.print(output, entries, columns).await?;
            }
        }
        Ok(())
    }
}

async fn get(client: &Client, output: &mut Output, key: &str) -> anyhow::Result<()> {
    let Some(Tagged { value, tag, .. }) = client.kv().get(key).await? else {
        bail!("the key {} does not exist", printable(key));
    };
    if !output.is_json() {
        output.bytes(&value.bytes)?;
        if io::stdout().is_terminal() && !value.bytes.ends_with(b"\n") {
            output.bytes(b"\n")?;
        }
        return Ok(());
    }
    let mut result = json!({ "key": key, "size": value.bytes.len(), "etag": tag });
    add_value(&mut result, value);
    output.json_line(&result)
}

impl Put {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let condition = condition(self.if_match, self.if_absent);
        let (bytes, default) = match (self.value, self.file) {
            (_, Some(file)) => (input::read(&file).await?, BYTES),
            (Some(text), None) if text != "-" => (text.into_bytes(), TEXT),
            (_, None) => (piped_value().await?, BYTES),
        };
        let content_type = self.content_type.as_deref().unwrap_or(default);
        let client = self.lifetime.apply(client);
        let tag = client
            .kv()
            .put_if(&self.key, content_type, bytes, &condition)
            .await?;
        if output.is_json() {
            output.json_line(&json!({ "key": self.key, "etag": tag }))?;
        }
        Ok(())
    }
}

/// Reads a value from standard input. An empty input is probably a mistake, such as a failed
/// command in the pipe.
async fn piped_value() -> anyhow::Result<Vec<u8>> {
    if io::stdin().is_terminal() {
        bail!("there is no value; write it after the key, or name a file with --file");
    }
    let bytes = input::read(Path::new("-")).await?;
    if bytes.is_empty() {
        bail!("standard input is empty; to store an empty value, write \"\" after the key");
    }
    Ok(bytes)
}

/// Adds a value to a JSON object: its media type, and `text` or `base64`.
fn add_value(object: &mut serde_json::Value, value: Value) {
    object["content_type"] = value.content_type.into();
    match std::str::from_utf8(&value.bytes) {
        Ok(text) => object["text"] = text.into(),
        Err(_) => object["base64"] = BASE64_STANDARD.encode(&value.bytes).into(),
    }
}

/// Returns the condition for the flags `--if-match` and `--if-absent`.
pub(crate) fn condition(if_match: Option<String>, if_absent: bool) -> Condition {
    match if_match {
        Some(tag) => Condition::Unchanged(tag),
        None if if_absent => Condition::Absent,
        None => Condition::None,
    }
}
