//! The file formats of `map import` and `map export`.

use std::{ffi::OsStr, path::Path};

use anyhow::{bail, ensure};
use clap::{Args, ValueEnum};

/// The delimiters that spreadsheets write. A header must quote those that are not its own.
pub(super) const COMMON_DELIMITERS: [u8; 3] = *b",;\t";

pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// A table with the names of the fields in its first row
    Csv,
    /// One array of objects
    Json,
    /// One object in each line
    Jsonl,
}

/// The character before the fraction of a number in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecimalSign {
    Point,
    /// A point then separates thousands.
    Comma,
}

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct CsvArgs {
    /// Character between the cells of a CSV file: ',' ';' '|' or tab [default: tab for a .tsv file,
    /// or else ',']
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    delimiter: Option<u8>,
    /// Numbers in a CSV file have a decimal comma, as in 1250,50
    #[arg(long)]
    decimal_comma: bool,
}

impl CsvArgs {
    pub(super) const fn decimal_sign(self) -> DecimalSign {
        if self.decimal_comma {
            DecimalSign::Comma
        } else {
            DecimalSign::Point
        }
    }

    /// Returns the delimiter for `file`. It never depends on the content, which users control.
    pub(super) fn delimiter(self, file: &Path) -> u8 {
        let is_tsv = extension(file).is_some_and(|extension| extension == "tsv");
        self.delimiter.unwrap_or(if is_tsv { b'\t' } else { b',' })
    }

    /// Returns the format that `flag`, the extension of `file` or a flag for CSV names.
    pub(super) fn format(
        self,
        flag: Option<Format>,
        file: &Path,
    ) -> anyhow::Result<Option<Format>> {
        let format = flag.or(match extension(file).as_deref() {
            Some("csv" | "tsv") => Some(Format::Csv),
            Some("json") => Some(Format::Json),
            Some("jsonl" | "ndjson") => Some(Format::Jsonl),
            Some("xlsx" | "xls" | "ods") => {
                bail!("use a CSV file, which each spreadsheet can open and save")
            }
            _ => None,
        });
        if self.delimiter.is_none() && !self.decimal_comma {
            return Ok(format);
        }
        ensure!(
            format.is_none_or(|format| format == Format::Csv),
            "--delimiter and --decimal-comma are only for CSV"
        );
        Ok(Some(Format::Csv))
    }
}

fn extension(file: &Path) -> Option<String> {
    let extension = file.extension().and_then(OsStr::to_str);
    extension.map(str::to_ascii_lowercase)
}

fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte @ (b',' | b';' | b'|' | b'\t')] => Ok(*byte),
        _ => Err("write ',' ';' '|' or tab"),
    }
}

/// Returns a delimiter as a person writes it after `--delimiter`.
pub(super) fn delimiter_name(delimiter: u8) -> String {
    match delimiter {
        b'\t' => "tab".to_owned(),
        _ => format!("'{}'", char::from(delimiter)),
    }
}
