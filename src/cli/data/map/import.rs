//! `grapevine map import`: stores each record of a file as a map.
//!
//! The key of a record follows from the file alone, so a second import replaces the same maps.

use std::{collections::HashMap, io, mem, path::PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use grapevine_client::{Client, ClientError, Condition, Fields, MAX_BATCH, WriteResult};
use grapevine_model::{Collection, EntityId, map::escape_fields, short_hash};
use serde_json::{Value, json};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{
    format::{Format, KEY_COLUMN, cell_text},
    reader::RecordReader,
};
use crate::terminal::{Output, counted, input::Input, printable, progress};

/// A batch ends when its rows have this size in the file.
const BATCH_BYTES: usize = 512 * 1_024;

/// Store each record of a CSV or JSON file as a map
///
/// A record replaces the map with its key, so a second import makes no duplicates. The output names
/// each refused row. The other rows are stored, and the exit code is then 1.
///
/// In CSV, an empty cell is a missing field. A column has numbers, booleans, arrays or objects if
/// all its cells are such JSON, and otherwise text. So a postcode 01067 stays a text.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine map import shops.csv --prefix shops/ --key id")]
pub(crate) struct Import {
    /// File to read; `-` is standard input
    file: PathBuf,
    /// Text before each key, such as shops/
    #[arg(long, default_value = "")]
    prefix: String,
    /// Column or field with the rest of the key [default: `_id`, or else a hash of the record]
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// File format [default: from the file extension, or else from the content]
    #[arg(long)]
    format: Option<Format>,
    /// Read this CSV column as text, also if it has only numbers; may be repeated
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
}

struct Record {
    key: String,
    fields: Fields,
}

/// The number of each row, with its record or the reason why it has none.
type Batch = Vec<(u64, anyhow::Result<Record>)>;

impl Import {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let input = Input::new(&self.file, |stream| {
            io::copy(stream, &mut io::sink())?;
            Ok(())
        });
        let reader = RecordReader {
            input: input.await?,
            format: self.format.or(Format::from_extension(&self.file)),
            key_column: self.key.clone(),
            text_columns: self.text,
        };
        let keys = KeyAssigner {
            prefix: self.prefix,
            column: self.key,
            uses: HashMap::new(),
        };
        let (sender, mut batches) = mpsc::channel(1);
        let reading = spawn_blocking(move || read_batches(&reader, keys, &sender));
        let bar = progress::counting("importing");
        let mut refused = 0_u64;
        while let Some(batch) = batches.recv().await {
            let refusals = store(client, &batch).await.with_context(|| {
                format!(
                    "the import stopped at row {}; it is safe to run it again",
                    batch[0].0
                )
            })?;
            for (row, reason) in refusals {
                refused += 1;
                let text = format!("row {row}: {}", printable(&reason));
                bar.suspend(|| {
                    output.emit_text(&json!({ "row": row, "reason": reason }), &text)?;
                    output.flush()
                })?;
            }
            bar.inc(batch.len() as u64);
        }
        let imported = bar.position() - refused;
        bar.finish_and_clear();
        let text = format!(
            "{} imported, {refused} refused",
            counted(imported, "record", "records")
        );
        output.emit_text(&json!({ "imported": imported, "refused": refused }), &text)?;
        output.flush()?;
        reading.await??;
        ensure!(
            refused == 0,
            "{} refused",
            counted(refused, "row was", "rows were")
        );
        Ok(())
    }
}

fn read_batches(
    reader: &RecordReader,
    mut keys: KeyAssigner,
    sender: &mpsc::Sender<Batch>,
) -> anyhow::Result<()> {
    let mut batch = Batch::new();
    let mut bytes = 0;
    let result = reader.read(&mut |row| {
        batch.push((
            row.number,
            row.fields.and_then(|fields| keys.assign(fields)),
        ));
        bytes += row.bytes;
        if batch.len() == MAX_BATCH || bytes >= BATCH_BYTES {
            bytes = 0;
            sender.blocking_send(mem::take(&mut batch))?;
        }
        Ok(())
    });
    if !batch.is_empty() {
        sender.blocking_send(batch)?;
    }
    result.with_context(|| format!("cannot read {}", reader.input.name))
}

/// Stores the records of a batch. Returns the refused rows, with their reasons.
async fn store(client: &Client, batch: &Batch) -> Result<Vec<(u64, String)>, ClientError> {
    let writes: Vec<Value> = batch
        .iter()
        .filter_map(|(_, record)| record.as_ref().ok())
        .map(|Record { key, fields }| {
            json!({
                "collection": "maps", "op": "put", "key": key, "fields": fields,
            })
        })
        .collect();
    let results = match client.batch(&writes).await {
        Err(error) if has_status(&error, &[400, 413, 422]) => Vec::new(),
        results => results?,
    };
    let mut are_done = results.iter().map(WriteResult::is_done);
    let mut refusals = Vec::new();
    for (row, record) in batch {
        match record {
            Err(error) => refusals.push((*row, format!("{error:#}"))),
            Ok(_) if are_done.next() == Some(true) => {}
            // The cause may be another row, or the size of the batch. So it is sent again alone.
            Ok(Record { key, fields }) => {
                match client.maps().put(key, fields, None, &Condition::None).await {
                    Err(error) if has_status(&error, &[400, 403, 409, 413, 422]) => {
                        refusals.push((*row, format!("{key}: {error}")));
                    }
                    result => drop(result?),
                }
            }
        }
    }
    Ok(refusals)
}

fn has_status(error: &ClientError, statuses: &[u16]) -> bool {
    error
        .problem()
        .is_some_and(|problem| statuses.contains(&problem.status))
}

/// Gives each record a key that no other record of the file has.
struct KeyAssigner {
    prefix: String,
    column: Option<String>,
    /// The number of rows with each key, by its hash.
    uses: HashMap<u128, u64>,
}

impl KeyAssigner {
    fn assign(&mut self, mut fields: Fields) -> anyhow::Result<Record> {
        let column = self.column.as_deref().unwrap_or(KEY_COLUMN);
        let value = if column == KEY_COLUMN {
            fields.remove(column)
        } else {
            fields.get(column).cloned()
        };
        let id = match value {
            Some(Value::String(text)) if !text.is_empty() => text,
            Some(Value::Number(number)) => number.to_string(),
            // Equal rows are different records, such as two sales of the same thing.
            None if self.column.is_none() => {
                // A new row can change the type of a column, which must not change the keys.
                let texts: Vec<_> = fields
                    .iter()
                    .map(|(name, value)| (name, cell_text(value)))
                    .collect();
                let hash = short_hash(&serde_json::to_vec(&texts)?);
                format!("{hash:032x}-{}", self.count_use(hash))
            }
            _ => bail!("the key {column} must be a text or a number, and not empty"),
        };
        let key = format!("{}{id}", self.prefix);
        EntityId::new(Collection::Maps, key.as_str())?;
        ensure!(
            self.count_use(short_hash(key.as_bytes())) == 1,
            "an earlier row has the key {key}"
        );
        Ok(Record {
            key,
            fields: escape_fields(fields),
        })
    }

    fn count_use(&mut self, hash: u128) -> u64 {
        let uses = self.uses.entry(hash).or_default();
        *uses += 1;
        *uses
    }
}
