//! `grapevine map export`: writes the maps under a prefix to a file.

use std::{
    collections::BTreeSet,
    io::{self, BufReader, BufWriter, Seek as _, Write},
    path::PathBuf,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use grapevine_client::{Client, Fields, MapQuery};
use indicatif::ProgressBar;
use serde_json::Value;

use super::format::{Format, KEY_COLUMN, cell_text};
use crate::{
    data::filter::WhereArgs,
    terminal::{Destination, ReaderGone, printable, progress},
};

/// Write maps to a CSV or JSON file
///
/// JSON keeps each value as it is. CSV has no types: a null is an empty cell, and an array or an
/// object is its JSON text.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine map export shops.csv --prefix shops/ --key id")]
pub(crate) struct Export {
    /// File to write; `-` is standard output
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Only keys that start with this text
    #[arg(long, default_value = "")]
    prefix: String,
    /// Column or field that gets the rest of the key
    #[arg(long, value_name = "COLUMN", default_value = KEY_COLUMN)]
    key: String,
    /// File format [default: from the file extension, or else jsonl]
    #[arg(long)]
    format: Option<Format>,
    #[command(flatten)]
    filter: WhereArgs,
}

impl Export {
    /// A file appears under its name only when it is complete.
    pub(super) async fn run(self, client: &Client) -> anyhow::Result<()> {
        ensure!(
            !self.file.to_string_lossy().ends_with('/'),
            "the argument is the file to write; for a prefix, use --prefix"
        );
        let mut destination = Destination::create(&self.file)?;
        // The records may appear on the same terminal.
        let bar = if destination.is_stdout() {
            ProgressBar::hidden()
        } else {
            progress::counting("exporting")
        };
        let result = self
            .write(client, &bar, &mut BufWriter::new(destination.file()))
            .await;
        result.map_err(|error| match error.downcast_ref().map(io::Error::kind) {
            Some(io::ErrorKind::BrokenPipe) if destination.is_stdout() => ReaderGone.into(),
            _ => error,
        })?;
        destination.finish()
    }

    async fn write(
        &self,
        client: &Client,
        bar: &ProgressBar,
        out: &mut dyn Write,
    ) -> anyhow::Result<()> {
        match self.format.or(Format::from_extension(&self.file)) {
            Some(Format::Csv) => self.write_table(client, bar, out).await?,
            Some(Format::Json) => {
                write!(out, "[")?;
                let mut separator = "";
                self.for_each(client, bar, &mut |record| {
                    write!(out, "{separator}\n{}", Value::Object(record))?;
                    separator = ",";
                    Ok(())
                })
                .await?;
                writeln!(out, "\n]")?;
            }
            Some(Format::Jsonl) | None => {
                let mut write_line = |record| writeln!(out, "{}", Value::Object(record));
                self.for_each(client, bar, &mut write_line).await?;
            }
        }
        Ok(out.flush()?)
    }

    /// The header needs the fields of all records, so these wait in a temporary file.
    async fn write_table(
        &self,
        client: &Client,
        bar: &ProgressBar,
        out: &mut dyn Write,
    ) -> anyhow::Result<()> {
        let file = tempfile::tempfile().context("cannot create a temporary file; set TMPDIR")?;
        let mut buffer = BufWriter::new(&file);
        let mut names = BTreeSet::new();
        self.for_each(client, bar, &mut |record| {
            names.extend(record.keys().filter(|name| **name != self.key).cloned());
            writeln!(buffer, "{}", Value::Object(record))
        })
        .await?;
        buffer.rewind()?;
        let columns: Vec<_> = [&self.key].into_iter().chain(&names).collect();
        let mut table = csv::Writer::from_writer(out);
        table.write_record(&columns).map_err(io_error)?;
        for record in serde_json::Deserializer::from_reader(BufReader::new(&file)).into_iter() {
            let record: Value = record?;
            let cells = columns.iter().map(|name| cell_text(&record[name]));
            table.write_record(cells).map_err(io_error)?;
        }
        Ok(table.flush()?)
    }

    /// Passes each record to `write`, with its key in a field.
    async fn for_each(
        &self,
        client: &Client,
        bar: &ProgressBar,
        write: &mut dyn FnMut(Fields) -> io::Result<()>,
    ) -> anyhow::Result<()> {
        let query = MapQuery {
            filter: self.filter.filter()?.unwrap_or_default(),
            ..MapQuery::default()
        };
        let mut maps = client.maps().find(&self.prefix, &query);
        while let Some(mut map) = maps.next().await? {
            let id = map.key.strip_prefix(&self.prefix).unwrap_or(&map.key);
            ensure!(
                cell_text(map.fields.entry(&self.key).or_insert(id.into())) == id,
                "the field {} of {} is not its key; choose another --key or --prefix",
                self.key,
                printable(&map.key)
            );
            write(map.fields)?;
            bar.inc(1);
        }
        Ok(())
    }
}

/// Unlike `io::Error::from`, it keeps the kind of the error.
fn io_error(error: csv::Error) -> io::Error {
    match error.kind() {
        csv::ErrorKind::Io(cause) => io::Error::new(cause.kind(), error),
        _ => error.into(),
    }
}
