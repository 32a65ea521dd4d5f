//! Writes a sheet of an `.xlsx` workbook as CSV, so that the imports need no second reader.
//!
//! Each cell keeps its row and its column. A text is in quotes, a number has a decimal point, and a
//! date or a time has the form of ISO 8601.

use std::{
    fs::File,
    io::{BufReader, Write},
};

use anyhow::{Context as _, ensure};
use calamine::{DataRef, ExcelDateTime, Reader as _, SheetType, SheetVisible, Xlsx};

/// A small archive can hold a huge sheet.
const MAX_CSV_BYTES: usize = 1_024 * 1_024 * 1_024;
const SECONDS_PER_DAY: f64 = 86_400.0;

pub(super) struct Sheet {
    workbook: Xlsx<BufReader<File>>,
    pub(super) name: String,
}

impl Sheet {
    /// Opens the sheet with this name, or else the first that a person sees.
    pub(super) fn open(file: BufReader<File>, name: Option<String>) -> anyhow::Result<Self> {
        let advice = "it is no .xlsx workbook; save it as one without a password, or as CSV";
        let workbook = Xlsx::new(file).context(advice)?;
        let mut sheets = workbook.sheets_metadata().iter();
        let sheet = sheets.find(|sheet| match &name {
            Some(name) => sheet.name.to_lowercase() == name.to_lowercase(),
            None => sheet.typ == SheetType::WorkSheet && sheet.visible == SheetVisible::Visible,
        });
        let sheet = sheet.with_context(|| {
            let (name, all) = (name.unwrap_or_default(), workbook.sheet_names());
            format!("there is no sheet {name:?}; the sheets are {all:?}")
        })?;
        let name = sheet.name.clone();
        Ok(Self { workbook, name })
    }

    pub(super) fn write_csv(mut self, mut out: impl Write) -> anyhow::Result<()> {
        // `worksheet_range` would hold the whole rectangle of the sheet in memory.
        let mut cells = self.workbook.worksheet_cells_reader(&self.name)?;
        let mut last = None;
        let mut bytes = 0;
        let mut has_empty_cells = false;
        while let Some((cell, style)) = cells.next_cell_with_style_id()? {
            let style = cells.styles().get(style);
            let format = style.and_then(|style| style.number_format.as_ref());
            let format = format.map_or("", |format| &format.format_code);
            let Some(text) = cell_text(cell.get_value(), format) else {
                has_empty_cells = true;
                continue;
            };
            let (row, column) = cell.get_position();
            ensure!(last < Some((row, column)), "its cells are out of order");
            let (last_row, last_column) = last.replace((row, column)).unwrap_or_default();
            let commas = column - if row == last_row { last_column } else { 0 };
            let (rows, commas) = ((row - last_row) as usize, commas as usize);
            bytes += rows + commas + text.len();
            ensure!(
                bytes <= MAX_CSV_BYTES,
                "the sheet has more than {MAX_CSV_BYTES} bytes"
            );
            write!(out, "{}{}{text}", "\n".repeat(rows), ",".repeat(commas))?;
        }
        drop(cells);
        if has_empty_cells {
            self.check_formulas()?;
        }
        let (name, all) = (&self.name, self.workbook.sheet_names());
        ensure!(
            last.is_some(),
            "the sheet {name:?} is empty; choose one of {all:?} with --sheet"
        );
        Ok(out.flush()?)
    }

    /// A script that writes a workbook does not calculate its formulas.
    fn check_formulas(&mut self) -> anyhow::Result<()> {
        let mut cells = self.workbook.worksheet_cells_reader(&self.name)?;
        while let Some(cell) = cells.next_cell_with_formula()? {
            ensure!(
                cell.formula.is_none() || cell.value != DataRef::Empty,
                "a formula in row {} has no result; open the file in a spreadsheet, and save it",
                u64::from(cell.pos.0) + 1
            );
        }
        Ok(())
    }
}

/// `format` says how the spreadsheet shows a number.
fn cell_text(value: &DataRef<'_>, format: &str) -> Option<String> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    Some(match value {
        DataRef::Empty => return None,
        DataRef::String(text) | DataRef::DurationIso(text) => quoted(text),
        DataRef::SharedString(text) => quoted(text),
        DataRef::Error(error) => quoted(&error.to_string()),
        DataRef::Bool(value) => value.to_string(),
        DataRef::Int(number) => number.to_string(),
        // The format `00000` shows the postcode 1067 as 01067.
        DataRef::Float(number)
            if format.len() > 1 && format.bytes().all(|b| b == b'0') && number.fract() == 0.0 =>
        {
            quoted(&format!("{number:0width$}", width = format.len()))
        }
        DataRef::Float(number) => number_text(*number),
        DataRef::DateTime(time) => time_text(time),
        DataRef::DateTimeIso(text) if text.contains([',', '"', '\r', '\n']) => quoted(text),
        DataRef::DateTimeIso(text) => text.trim_end_matches("T00:00:00").to_owned(),
    })
}

fn number_text(number: f64) -> String {
    if number.abs() >= 1e18 {
        return format!("{number:e}").replace('e', "e+");
    }
    // A spreadsheet shows 15 digits, so the sum of 0.1 and 0.2 is 0.3.
    let rounded = format!("{number:.14e}").parse().ok();
    let rounded = rounded.filter(|_| number.fract() != 0.0);
    rounded.unwrap_or(number).to_string()
}

fn time_text(time: &ExcelDateTime) -> String {
    let days = time.as_f64();
    if time.is_duration() || days < 1.0 {
        let seconds = (days.abs() * SECONDS_PER_DAY).round();
        let (hours, minutes) = ((seconds / 3_600.0).floor(), (seconds / 60.0).floor() % 60.0);
        let sign = if days < 0.0 { "-" } else { "" };
        return format!("\"{sign}{hours:02}:{minutes:02}:{:02}\"", seconds % 60.0);
    }
    let (year, month, day, hour, minute, second, millisecond) = time.to_ymd_hms_milli();
    let date = format!("{year:04}-{month:02}-{day:02}");
    match (hour, minute, second, millisecond) {
        (0, 0, 0, 0) => date,
        (.., 0) => format!("{date}T{hour:02}:{minute:02}:{second:02}"),
        _ => format!("{date}T{hour:02}:{minute:02}:{second:02}.{millisecond:03}"),
    }
}
