//! `grapevine map export`: writes the maps under a prefix to a file.

use std::{
    borrow::Cow,
    io::{self, BufWriter, Write},
    path::PathBuf,
};

use anyhow::ensure;
use clap::Args;
use grapevine_client::{Client, ClientError, Fields, MapQuery};
use grapevine_table::parse_delimiter;
use indicatif::ProgressBar;
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    cell::{localized_text, write_row},
    format::{Format, likely_delimiter},
    key::{KEY_COLUMN, to_file},
    spool::{MAX_RARE_COLUMNS, Spool},
};
use crate::{
    data::filter::WhereArgs,
    table_file::has_workbook_extension,
    terminal::{Destination, Exit, ReaderGone, counted, failure::INCOMPLETE, progress},
};

/// Write maps to a CSV or JSON file
///
/// JSON keeps each value as it is. CSV has no types: a null is an empty cell, and an array or an
/// object is its JSON text. A text that a spreadsheet would run gets an apostrophe, which the
/// import removes.
///
/// A record that does not fit into a CSV table is named and left out. The file has all other
/// records, and the exit code is then 5.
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
    /// Character between the cells of a CSV file: ',' ';' '|' or tab [default: tab for a .tsv file,
    /// or else ',']
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    delimiter: Option<char>,
    /// Numbers in a CSV file have a decimal comma, as in 1250,50
    #[arg(long)]
    decimal_comma: bool,
    /// Begin a CSV file with a byte order mark, which tells Excel that it is UTF-8
    #[arg(long)]
    bom: bool,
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
        ensure!(
            !has_workbook_extension(&self.file),
            "use a CSV file, which each spreadsheet can open"
        );
        let has_csv_flag = self.delimiter.is_some() || self.decimal_comma;
        let format = self.format.or_else(|| Format::of_extension(&self.file));
        let format = format.or(has_csv_flag.then_some(Format::Csv));
        ensure!(
            !has_csv_flag || format == Some(Format::Csv),
            "--delimiter and --decimal-comma are only for CSV"
        );
        ensure!(
            !self.bom || format == Some(Format::Csv),
            "--bom is only for CSV"
        );
        let mut destination = Destination::create(&self.file)?;
        // The records may appear on the same terminal.
        let bar = if destination.is_stdout() {
            ProgressBar::hidden()
        } else {
            progress::counting("exporting")
        };
        let result = self
            .write(
                client,
                format,
                &bar,
                &mut BufWriter::new(destination.file()),
            )
            .await;
        let left_out = result.map_err(|error| match error.downcast_ref().map(io::Error::kind) {
            Some(io::ErrorKind::BrokenPipe) if destination.is_stdout() => ReaderGone.into(),
            _ => error,
        })?;
        destination.finish()?;
        bar.finish_and_clear();
        if bar.position() == 0 {
            eprintln!("grapevine: warning: no record matches, so the export is empty");
        }
        if left_out > 0 {
            eprintln!(
                "grapevine: {} left out; to get all records, export as JSON",
                counted(left_out, "record was", "records were")
            );
            return Err(Exit(INCOMPLETE).into());
        }
        Ok(())
    }

    /// Returns the number of records that were left out.
    async fn write(
        &self,
        client: &Client,
        format: Option<Format>,
        bar: &ProgressBar,
        out: &mut dyn Write,
    ) -> anyhow::Result<u64> {
        let mut left_out = 0;
        match format {
            Some(Format::Csv) => left_out = self.write_table(client, bar, out).await?,
            Some(Format::Json) => {
                write!(out, "[")?;
                let mut separator = "";
                self.for_each(client, bar, &mut |record| {
                    writeln!(out, "{separator}")?;
                    out.write_all(&serde_json::to_vec(&record)?)?;
                    separator = ",";
                    Ok(())
                })
                .await?;
                writeln!(out, "\n]")?;
            }
            Some(Format::Jsonl) | None => {
                let mut write_line = |record| {
                    out.write_all(&serde_json::to_vec(&record)?)?;
                    writeln!(out)
                };
                self.for_each(client, bar, &mut write_line).await?;
            }
        }
        out.flush()?;
        Ok(left_out)
    }

    async fn write_table(
        &self,
        client: &Client,
        bar: &ProgressBar,
        out: &mut dyn Write,
    ) -> anyhow::Result<u64> {
        let mut spool = Spool::new()?;
        self.for_each(client, bar, &mut |record| spool.push(&record))
            .await?;
        let names = spool.columns()?;
        let has_all_names = names.len() == spool.name_count();
        let others = names.iter().filter(|name| **name != self.key);
        let columns: Vec<_> = [&self.key].into_iter().chain(others).collect();
        let delimiter = self.delimiter.or_else(|| likely_delimiter(&self.file));
        let delimiter = delimiter.unwrap_or(',');
        if self.bom {
            out.write_all("\u{feff}".as_bytes())?;
        }
        write_row(out, delimiter, columns.iter())?;
        let mut left_out = 0;
        let mut records = spool.reader()?;
        while let Some((_, record)) = records.read()? {
            let text = |name: &String| -> Cow<'_, str> {
                let value = record.get(name);
                value.map_or_default(|value| localized_text(value, self.decimal_comma))
            };
            let id = text(&self.key);
            let is_blank = |name: &String| name == KEY_COLUMN || text(name).is_empty();
            let reason = if id.is_empty() {
                // An import reads an empty cell as a row without a key.
                "its whole key is the prefix".to_owned()
            } else if record.keys().all(is_blank) {
                // An import would find no field, and a map needs one.
                "all its fields are empty or null".to_owned()
            } else if has_all_names || record.keys().all(|name| names.contains(name)) {
                write_row(out, delimiter, columns.iter().copied().map(text))?;
                continue;
            } else {
                format!("a table has at most {MAX_RARE_COLUMNS} columns that few records use")
            };
            left_out += 1;
            let key = format!("{}{id}", self.prefix);
            bar.suspend(|| eprintln!("grapevine: left out {key:?}, because {reason}"));
        }
        Ok(left_out)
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
        // The node reads the next page while this one is written.
        let (sender, mut pages) = mpsc::channel(1);
        let mut fetching = JoinSet::new();
        fetching.spawn(async move {
            while let Ok(permit) = sender.reserve().await
                && let Some(page) = maps.next_page().await?
            {
                permit.send(page);
            }
            Ok::<_, ClientError>(())
        });
        while let Some(page) = pages.recv().await {
            let count = page.len();
            for map in page {
                let id = map.key.strip_prefix(&self.prefix).unwrap_or(&map.key);
                write(to_file(&self.key, id, map.fields))?;
            }
            bar.inc(count as u64);
        }
        // The pages also end after an error.
        while let Some(result) = fetching.join_next().await {
            result??;
        }
        Ok(())
    }
}
