//! The flags with which both imports open a file that may be a table or a workbook.

mod workbook;

use std::{
    ffi::OsStr,
    fs::File,
    io::{BufRead as _, BufReader, BufWriter},
    path::Path,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use encoding_rs::Encoding;
use grapevine_table::{Decoded, parse_charset, parse_delimiter};
use tokio::task::spawn_blocking;

use self::workbook::Sheet;
use crate::terminal::input::Input;

/// The first bytes of a ZIP archive, which `.xlsx` and `.ods` are, and those of `.xls`.
const WORKBOOK_MARKS: [&[u8]; 2] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0"];

#[derive(Debug, Args)]
pub(crate) struct TableArgs {
    /// Character set of a file without a byte order mark; for Excel, often windows-1252 [default:
    /// utf-8]
    #[arg(long, value_parser = parse_charset)]
    charset: Option<&'static Encoding>,
    /// Character between the cells of a CSV file: ',' ';' '|' or tab [default: from the first rows]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    delimiter: Option<char>,
    /// Sheet of an .xlsx workbook [default: the first that is not hidden]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
}

/// A file of text, or the sheet of a workbook as CSV.
pub(crate) struct TableFile {
    pub(crate) input: Input,
    pub(crate) charset: Option<&'static Encoding>,
    pub(crate) delimiter: Option<char>,
    /// The name of the sheet. Its texts are then in quotes, and its other values are not.
    pub(crate) sheet: Option<String>,
}

impl TableArgs {
    /// `input` has the content of `path`.
    pub(crate) async fn open(&self, path: &Path, input: Input) -> anyhow::Result<TableFile> {
        let mut file = input.open()?;
        let unreadable = || format!("cannot read {}", input.name);
        let start = file.fill_buf().with_context(unreadable)?;
        if !WORKBOOK_MARKS.iter().any(|mark| start.starts_with(mark)) {
            ensure!(self.sheet.is_none(), "--sheet is only for a workbook");
            return Ok(TableFile {
                input,
                charset: self.charset,
                delimiter: self.delimiter,
                sheet: None,
            });
        }
        let name = self.sheet.clone();
        let sheet = spawn_blocking(move || Sheet::open(file, name)).await?;
        let sheet = sheet.with_context(unreadable)?;
        let name = sheet.name.clone();
        let table = Input::generate(path, |out| sheet.write_csv(BufWriter::new(out)));
        Ok(TableFile {
            input: table.await?,
            charset: None,
            delimiter: Some(','),
            sheet: Some(name),
        })
    }
}

impl TableFile {
    /// Opens the text at its beginning.
    pub(crate) fn text(&self) -> anyhow::Result<Decoded<BufReader<File>>> {
        Ok(Decoded::new(self.input.open()?, self.charset)?)
    }
}

/// Returns the extension of `file` in small letters.
pub(crate) fn extension(file: &Path) -> String {
    let extension = file.extension().and_then(OsStr::to_str);
    extension.map_or_default(str::to_ascii_lowercase)
}

pub(crate) fn has_workbook_extension(file: &Path) -> bool {
    matches!(&*extension(file), "xlsx" | "xls" | "ods")
}
