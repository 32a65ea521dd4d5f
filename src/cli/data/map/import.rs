//! `grapevine map import`: stores each record of a file as a map.
//!
//! The key of a record follows from the file alone, so a second import replaces the same maps.

use std::{io, mem, path::PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use grapevine_client::{Client, ClientError, Condition, MAX_BATCH, WriteResult};
use grapevine_model::map::escape_fields;
use serde_json::{Value, json};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{
    cell::CellType,
    column::parse_type_flag,
    date::DayOrder,
    format::{Format, likely_delimiter},
    key::KeyAssigner,
    number::DecimalSign,
    parser::Parser,
    reader::RecordReader,
    schema_types::Schema,
};
use crate::{
    table_file::TableArgs,
    terminal::{Output, counted, input::Input, printable, progress},
};

/// A batch ends when its rows have this size in the file.
const BATCH_BYTES: usize = 512 * 1_024;

/// Store each record of a CSV, JSON or Excel file as a map
///
/// A record replaces the map with its key. A row without a key gets a hash of its content, so a
/// changed row becomes a second record. The output names each refused row. The other rows are
/// stored, and the exit code is then 1.
///
/// In a table, an empty cell is a missing field. The type of a column comes from --type, or else
/// from the schema. Without both, a column has numbers, dates, booleans or JSON if all its cells
/// are such values, and otherwise text. A number never loses digits, so a postcode 01067 stays a
/// text.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine map import shops.csv --prefix shops/ --key id")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Import {
    /// File to read; `-` is standard input
    file: PathBuf,
    /// Text before each key, such as shops/
    #[arg(long, default_value = "")]
    prefix: String,
    /// Column or field with the rest of the key [default: `_id`, or else a hash of the record]
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// File format [default: from the content]
    #[arg(long)]
    format: Option<Format>,
    #[command(flatten)]
    table: TableArgs,
    /// Numbers in a table have a decimal comma, so 1.250 is 1250
    #[arg(long, conflicts_with = "decimal_point")]
    decimal_comma: bool,
    /// Numbers in a table have a decimal point, so 1,250 is 1250
    #[arg(long)]
    decimal_point: bool,
    /// Order of day and month in a date such as 03/04/2020 [default: what other dates prove]
    #[arg(long, value_name = "ORDER")]
    date_order: Option<DayOrder>,
    /// Type of a column: text, number, date, boolean or json, as in zip=text; may be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = parse_type_flag)]
    types: Vec<(String, CellType)>,
    /// Accept a cell in quotes whose lines look like rows of the table
    #[arg(long)]
    multiline: bool,
    /// Store nothing; show the types, and count the records that would be replaced
    #[arg(long)]
    dry_run: bool,
}

#[derive(Default)]
struct Batch {
    /// The number of each row, with the reason why it has no record.
    rows: Vec<(u64, Option<String>)>,
    /// The write of each row that has a record.
    writes: Vec<Value>,
}

impl Import {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let (reader, parser) = self.open(client).await?;
        let mut keys = KeyAssigner::new(self.prefix.clone());
        let (sender, mut batches) = mpsc::channel(1);
        let reading = spawn_blocking(move || {
            read_batches(&reader, &parser, &mut keys, &sender).map(|()| keys)
        });
        let bar = progress::counting(if self.dry_run { "reading" } else { "importing" });
        let mut refused = 0_u64;
        while let Some(batch) = batches.recv().await {
            let refusals = if self.dry_run {
                unreadable_rows(&batch)
            } else {
                store(client, &batch).await.with_context(|| {
                    format!(
                        "the import stopped at row {}; it is safe to run it again",
                        batch.rows[0].0
                    )
                })?
            };
            for (row, reason) in refusals {
                refused += 1;
                let text = format!("row {row}: {}", printable(&reason));
                bar.suspend(|| {
                    output.emit_text(&json!({ "row": row, "reason": reason }), &text)?;
                    output.flush()
                })?;
            }
            bar.inc(batch.rows.len() as u64);
        }
        let imported = bar.position() - refused;
        bar.finish_and_clear();
        let records = counted(imported, "record", "records");
        if self.dry_run {
            let replaced = count_replaced(client, &self.prefix, &reading.await??).await?;
            let text = format!(
                "{records} would be imported, {replaced} replaced, {refused} refused; nothing was \
                 stored"
            );
            let result = json!({
                "imported": imported, "replaced": replaced, "refused": refused, "dry_run": true,
            });
            output.emit_text(&result, &text)?;
            output.flush()?;
        } else {
            let text = format!("{records} imported, {refused} refused");
            output.emit_text(&json!({ "imported": imported, "refused": refused }), &text)?;
            output.flush()?;
            reading.await??;
        }
        ensure!(
            refused == 0,
            "{} refused",
            counted(refused, "row was", "rows were")
        );
        Ok(())
    }

    /// Checks the file, and tells the user how it is read.
    async fn open(&self, client: &Client) -> anyhow::Result<(RecordReader, Parser)> {
        let input = Input::new(&self.file, |stream| {
            io::copy(stream, &mut io::sink())?;
            Ok(())
        });
        let comma = self.decimal_comma.then_some(DecimalSign::Comma);
        let reader = RecordReader {
            file: self.table.open(&self.file, input.await?).await?,
            format: self.format,
            extension: Format::of_extension(&self.file),
            likely_delimiter: likely_delimiter(&self.file),
            decimal_sign: comma.or(self.decimal_point.then_some(DecimalSign::Point)),
            day_order: self.date_order,
            is_multiline: self.multiline,
            prefix: self.prefix.clone(),
            key: self.key.clone(),
            types: self.types.clone(),
            schemas: Schema::list(client).await?,
        };
        let (result, reader) = spawn_blocking(move || (Parser::survey(&reader), reader)).await?;
        let (parser, survey) =
            result.with_context(|| format!("cannot read {}", reader.file.input.name))?;
        for line in survey.into_lines() {
            eprintln!("grapevine: {}", printable(&line));
        }
        Ok((reader, parser))
    }
}

/// Counts the stored maps that have a key of the file.
async fn count_replaced(client: &Client, prefix: &str, keys: &KeyAssigner) -> anyhow::Result<u64> {
    let mut maps = client.maps().keys(prefix);
    let mut count = 0;
    while let Some(key) = maps.next().await? {
        count += u64::from(keys.has_assigned(&key));
    }
    Ok(count)
}

fn unreadable_rows(batch: &Batch) -> Vec<(u64, String)> {
    let rows = batch.rows.iter().cloned();
    rows.filter_map(|(row, reason)| Some((row, reason?)))
        .collect()
}

fn read_batches(
    reader: &RecordReader,
    parser: &Parser,
    keys: &mut KeyAssigner,
    sender: &mpsc::Sender<Batch>,
) -> anyhow::Result<()> {
    let mut batch = Batch::default();
    let mut bytes = 0;
    let result = parser.read(reader, &mut |row| {
        let write = row.record.and_then(|(id, fields)| {
            let mut write = json!({ "collection": "maps", "op": "put", "key": keys.assign(id)? });
            write["fields"] = escape_fields(fields).into();
            Ok(write)
        });
        let reason = write.as_ref().err().map(|error| format!("{error:#}"));
        batch.rows.push((row.number, reason));
        batch.writes.extend(write);
        bytes += row.bytes;
        if batch.rows.len() == MAX_BATCH || bytes >= BATCH_BYTES {
            bytes = 0;
            sender.blocking_send(mem::take(&mut batch))?;
        }
        Ok(())
    });
    if !batch.rows.is_empty() {
        sender.blocking_send(batch)?;
    }
    result.with_context(|| format!("cannot read {}", reader.file.input.name))
}

/// Stores the records of a batch. Returns the refused rows, with their reasons.
async fn store(client: &Client, batch: &Batch) -> Result<Vec<(u64, String)>, ClientError> {
    let results = match client.batch_minimal(&batch.writes).await {
        Err(error) if has_status(&error, &[400, 413, 422]) => Vec::new(),
        results => results?,
    };
    let mut are_done = results.iter().map(WriteResult::is_done);
    let mut refusals = unreadable_rows(batch);
    let rows = batch.rows.iter().filter(|(_, reason)| reason.is_none());
    for ((row, _), write) in rows.zip(&batch.writes) {
        if are_done.next() == Some(true) {
            continue;
        }
        // The cause may be another row, or the size of the batch. So it is sent again alone.
        let key = write["key"].as_str().expect("each write has a key");
        let fields = write["fields"].as_object().expect("each write has fields");
        match client
            .maps()
            .put_minimal(key, fields, None, &Condition::None)
            .await
        {
            Err(error) if has_status(&error, &[400, 403, 409, 413, 422]) => {
                refusals.push((*row, format!("{key}: {error}")));
            }
            result => result?,
        }
    }
    refusals.sort_by_key(|(row, _)| *row);
    Ok(refusals)
}

fn has_status(error: &ClientError, statuses: &[u16]) -> bool {
    error
        .problem()
        .is_some_and(|problem| statuses.contains(&problem.status))
}
