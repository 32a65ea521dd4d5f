//! `grapevine kv`: reads and writes key-values.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use grapevine_client::{Client, Condition, MAX_BATCH, Tagged, Value};
use serde_json::json;
use tokio::task::spawn_blocking;

use super::{
    nodes::{LeaseArgs, NodeArgs},
    terminal::{
        list_limit::{self, ListLimit},
        output::{Output, counted, printable},
        prompt::Confirmation,
    },
};

const TEXT: &str = "text/plain; charset=utf-8";
const BYTES: &str = "application/octet-stream";
/// Maximum number of bytes that are read from a file or standard input. The limit of a node is
/// lower.
const MAX_READ_BYTES: u64 = 64 * 1_024 * 1_024;
/// Maximum number of characters of a value in a table.
const MAX_CELL_CHARS: usize = 100;

/// Read and write key-values
#[derive(Debug, Args)]
pub(super) struct Kv {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(flatten)]
    lease: LeaseArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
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
        after_help = "Examples:\n  grapevine kv incr stock/apples\n  grapevine kv incr stock/apples 12"
    )]
    Incr(Count),
    /// Decrement the number under a key and print its new value
    #[command(after_help = "Example:\n  grapevine kv decr stock/apples 3")]
    Decr(Count),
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
struct Count {
    /// Key
    key: String,
    /// Amount
    #[arg(default_value_t = 1, value_parser = clap::value_parser!(i64).range(1..))]
    by: i64,
}

#[derive(Debug, Args)]
struct Put {
    /// Key
    key: String,
    /// Value; `-` or no value reads standard input
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Store the content of this file
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Media type [default: text/plain for VALUE, else application/octet-stream]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Time to live in seconds [default: no limit]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3_153_600_000))]
    ttl: Option<u64>,
    /// Store the value only if the node has none for this key
    #[arg(long, conflicts_with = "if_match")]
    if_absent: bool,
    /// Store the value only if the old one still has this tag; `kv get --json` prints it as `etag`
    #[arg(long, value_name = "TAG")]
    if_match: Option<String>,
}

impl Kv {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.lease.client(&self.nodes)?;
        let mut output = self.nodes.output();
        match self.action {
            Action::Get { key } => get(&client, &mut output, &key).await?,
            Action::Put(put) => put.run(&client, &mut output).await?,
            Action::Incr(Count { key, by }) => {
                let number = client.kv().add(&key, by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Action::Decr(Count { key, by }) => {
                let number = client.kv().add(&key, -by).await?;
                output.emit(&number, |number| number.value.to_string())?;
            }
            Action::Delete {
                prefix: Some(prefix),
                confirmation,
                ..
            } => {
                let consequence = format!("this deletes all keys that start with {prefix:?}");
                confirmation.require(&consequence).await?;
                delete_prefix(&client, &mut output, &prefix).await?;
            }
            Action::Delete { keys, .. } => {
                for key in keys {
                    client.kv().delete(&key).await?;
                    output.deleted("key", &key)?;
                }
            }
            Action::List {
                prefix,
                limit,
                values: true,
            } => {
                let entries = client.kv().list_values(&prefix);
                let header = ["KEY", "BYTES", "VALUE"];
                list_limit::print(&mut output, entries, &limit, header, |entry| {
                    let text = entry.text.as_deref().unwrap_or("(binary)");
                    let text = printable(&format!("{text:.MAX_CELL_CHARS$}"));
                    [printable(&entry.key), entry.size.to_string(), text]
                })
                .await?;
            }
            Action::List { prefix, limit, .. } => {
                let keys = client.kv().list(&prefix);
                let header = ["KEY", "BYTES", "TYPE", "UPDATED"];
                list_limit::print(&mut output, keys, &limit, header, |entry| {
                    [
                        printable(&entry.key),
                        entry.size.to_string(),
                        printable(&entry.content_type),
                        entry.updated_at.clone(),
                    ]
                })
                .await?;
            }
        }
        output.flush()
    }
}

async fn delete_prefix(client: &Client, output: &mut Output, prefix: &str) -> anyhow::Result<()> {
    let mut list = client.kv().list(prefix);
    let mut count = 0_usize;
    while let entries @ [_, ..] = list.take(MAX_BATCH).await?.as_slice() {
        let deletion = |key: &str| json!({"collection": "kv", "op": "delete", "key": key});
        let writes: Vec<_> = entries.iter().map(|entry| deletion(&entry.key)).collect();
        for (entry, result) in entries.iter().zip(client.batch(&writes).await?) {
            if let Some(problem) = result.problem {
                let (key, detail) = (&entry.key, &problem["detail"]);
                bail!("cannot delete {key:?}: {detail}; other keys may be deleted already");
            }
            output.deleted("key", &entry.key)?;
        }
        count += entries.len();
    }
    eprintln!("grapevine: deleted {}", counted(count, "key", "keys"));
    Ok(())
}

async fn get(client: &Client, output: &mut Output, key: &str) -> anyhow::Result<()> {
    let Some(Tagged { value, tag }) = client.kv().get(key).await? else {
        bail!("the key {} does not exist", printable(key));
    };
    if !output.is_json() {
        output.bytes(&value.bytes)?;
        if io::stdout().is_terminal() && !value.bytes.ends_with(b"\n") {
            output.bytes(b"\n")?;
        }
        return Ok(());
    }
    let Value {
        content_type,
        bytes,
    } = value;
    let mut result = json!({
        "key": key,
        "content_type": content_type,
        "size": bytes.len(),
        "etag": tag,
    });
    match std::str::from_utf8(&bytes) {
        Ok(text) => result["text"] = text.into(),
        Err(_) => result["base64"] = BASE64_STANDARD.encode(&bytes).into(),
    }
    output.json_line(&result)
}

impl Put {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let condition = match self.if_match {
            Some(tag) => Condition::Unchanged(tag),
            None if self.if_absent => Condition::Absent,
            None => Condition::None,
        };
        let (bytes, default) = match (self.value, self.file) {
            (_, Some(file)) => (read(&file).await?, BYTES),
            (Some(text), None) if text != "-" => (text.into_bytes(), TEXT),
            (_, None) => (piped_value().await?, BYTES),
        };
        let content_type = self.content_type.as_deref().unwrap_or(default);
        let kv = client.kv();
        let tag = match self.ttl {
            None => {
                kv.put_if(&self.key, content_type, bytes, &condition)
                    .await?
            }
            Some(ttl_s) => {
                kv.put_for(&self.key, content_type, bytes, ttl_s, &condition)
                    .await?
            }
        };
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
    let bytes = read(Path::new("-")).await?;
    if bytes.is_empty() {
        bail!("standard input is empty; to store an empty value, write \"\" after the key");
    }
    Ok(bytes)
}

/// Reads a whole file, or standard input if `file` is `-`.
pub(super) async fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let source = file.to_owned();
    let reading = spawn_blocking(move || {
        let mut bytes = Vec::new();
        let limit = MAX_READ_BYTES + 1;
        if source.as_os_str() == "-" {
            io::stdin().lock().take(limit).read_to_end(&mut bytes)?;
        } else {
            File::open(source)?.take(limit).read_to_end(&mut bytes)?;
        }
        Ok::<_, io::Error>(bytes)
    });
    let bytes = reading
        .await?
        .with_context(|| format!("cannot read {}", file.display()))?;
    if bytes.len() as u64 > MAX_READ_BYTES {
        bail!(
            "{} is too large: the limit is {MAX_READ_BYTES} bytes",
            file.display()
        );
    }
    Ok(bytes)
}
