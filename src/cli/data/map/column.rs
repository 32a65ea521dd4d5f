//! A column of a table that is imported, and its type.
//!
//! `--type` decides first, then a schema, and then the cells of the column. Other cells never decide
//! what `1.250` means, because one user's value would then change another's. They can only stop the
//! import until a flag decides.
//!
//! In an export, whose first column is `_id`, all spaces stay, and a text such as `1,5` or
//! `31.12.2019` stays a text unless a flag or a schema says otherwise. The column of `--key` has
//! numbers only if all are whole and have no sign.

use std::{borrow::Cow, collections::BTreeSet};

use anyhow::bail;
use clap::ValueEnum as _;
use serde_json::Value;

use super::{
    cell::{CellType, Notation},
    date::{self, DayOrder},
    number::{self, DecimalSign},
};

const MAX_EXAMPLE_CHARS: usize = 40;

/// Parses the value of `--type`.
pub(super) fn parse_type_flag(text: &str) -> Result<(String, CellType), &'static str> {
    let usage = "write COLUMN=TYPE, with text, number, date, boolean or json as the type";
    let (column, name) = text.rsplit_once('=').ok_or(usage)?;
    let cell_type = CellType::from_str(name, false).map_err(|_| usage)?;
    Ok((column.to_owned(), cell_type))
}

/// A cell that is not empty.
pub(super) struct Content<'a> {
    pub(super) text: Cow<'a, str>,
    pub(super) kind: Kind,
}

/// Tells whether the file gives a cell its type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Unknown,
    Text,
    /// A number, a date or a boolean of a workbook. No flag changes its meaning.
    Value,
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) cell_type: CellType,
    /// The origin of the type, unless it is the cells.
    pub(super) declared_by: Option<String>,
    is_key: bool,
    notation: Notation,
    /// The type of the cells that are no text, and the first row with such a cell.
    typed: Option<(CellType, u64)>,
    /// The first cell of another type, with its row.
    first_text: Option<(u64, String)>,
    /// The first number such as `1.250`, and the first such as `1,250`.
    unclear_numbers: [Option<String>; 2],
    has_decimal_point: bool,
    /// The first number that must have a decimal comma.
    decimal_comma: Option<String>,
    /// The first date such as `03/04/2020`.
    unclear_date: Option<String>,
    /// The orders that dates such as `31/12/2019` prove.
    day_orders: BTreeSet<DayOrder>,
}

impl Column {
    pub(super) const fn new(name: String, is_key: bool, notation: Notation) -> Self {
        Self {
            name,
            cell_type: CellType::Text,
            declared_by: None,
            is_key,
            notation,
            typed: None,
            first_text: None,
            unclear_numbers: [None, None],
            has_decimal_point: false,
            decimal_comma: None,
            unclear_date: None,
            day_orders: BTreeSet::new(),
        }
    }

    /// Notes what the cell in `row` shows about the column.
    pub(super) fn add(&mut self, row: u64, cell: &Content<'_>) {
        let text = &*cell.text;
        // The field of the key `1.10` must not be 1.1.
        let is_whole = || text.parse().is_ok_and(|id: u64| id.to_string() == text);
        let cell_type = if cell.kind == Kind::Text || (self.is_key && !is_whole()) {
            CellType::Text
        } else {
            CellType::infer(text, self.notation_of(cell))
        };
        if cell.kind != Kind::Value {
            self.add_readings(text.trim());
        }
        let example = || (row, text.chars().take(MAX_EXAMPLE_CHARS).collect());
        if cell_type == CellType::Text {
            self.first_text.get_or_insert_with(example);
            return;
        }
        let (common, _) = self.typed.get_or_insert((cell_type, row));
        if (*common == CellType::Date) != (cell_type == CellType::Date) {
            // JSON has no dates.
            self.first_text.get_or_insert_with(example);
        } else if *common != cell_type {
            *common = CellType::Json;
        }
    }

    /// A schema may still make a number or a date of any cell, so the readings of each one count.
    fn add_readings(&mut self, text: &str) {
        let example = || text.to_owned();
        // One more number such as `12.50` shows nothing new.
        let is_usual = self.has_decimal_point
            && !text.contains(',')
            && text.split_once('.').is_some_and(|(_, rest)| rest.len() < 3);
        if self.notation.decimal_sign.is_none() && text.contains(['.', ',']) && !is_usual {
            let signs = [DecimalSign::Point, DecimalSign::Comma];
            match signs.map(|sign| number::parse(text, Some(sign))) {
                [Some(point), Some(comma)] if point != comma => {
                    self.unclear_numbers[usize::from(text.contains(','))]
                        .get_or_insert_with(example);
                }
                [Some(_), None] => self.has_decimal_point = true,
                [None, Some(comma)] if number::is_lossless(text, &comma) => {
                    self.decimal_comma.get_or_insert_with(example);
                }
                _ => {}
            }
        }
        if self.notation.day_order.is_none() && matches!(text.find(['/', '-']), Some(1 | 2)) {
            match [DayOrder::Dmy, DayOrder::Mdy].map(|order| date::parse(text, Some(order))) {
                [Some(one), Some(other)] if one != other => {
                    self.unclear_date.get_or_insert_with(example);
                }
                [Some(_), None] => self.day_orders.extend([DayOrder::Dmy]),
                [None, Some(_)] => self.day_orders.extend([DayOrder::Mdy]),
                _ => {}
            }
        }
    }

    /// Returns true if the column has neither a name nor a cell.
    pub(super) const fn is_unused(&self) -> bool {
        self.name.is_empty() && self.typed.is_none() && self.first_text.is_none()
    }

    /// Chooses the type, and adds the lines that tell the user about it to `notes`.
    pub(super) fn choose_type(
        &mut self,
        declared: Option<(CellType, String)>,
        notes: &mut Vec<String>,
    ) {
        let name = &self.name;
        let inferred = self.typed.filter(|_| self.first_text.is_none());
        let inferred = inferred.map_or(CellType::Text, |(cell_type, _)| cell_type);
        self.cell_type = declared.as_ref().map_or(inferred, |declared| declared.0);
        self.declared_by = declared.map(|declared| declared.1);
        let source = self.declared_by.as_deref().unwrap_or("its cells");
        notes.push(format!(
            "column {name:?}: {}, from {source}",
            self.cell_type
        ));
        if let (None, Some((cell_type, typed_row)), Some((text_row, text))) =
            (&self.declared_by, self.typed, &self.first_text)
        {
            notes.push(format!(
                "warning: the column {name:?} is mixed: row {typed_row} looks like {cell_type}, \
                 but row {text_row} has {text:?}. All its cells become text; to choose, use --type"
            ));
        }
    }

    /// Returns `None` if the cell is no value of the column's type.
    pub(super) fn value(&self, cell: &Content<'_>) -> Option<Value> {
        self.cell_type.parse(&cell.text, self.notation_of(cell))
    }

    fn notation_of(&self, cell: &Content<'_>) -> Notation {
        if cell.kind != Kind::Value {
            return self.notation;
        }
        Notation {
            decimal_sign: Some(DecimalSign::Point),
            ..Notation::default()
        }
    }

    const fn has_numbers(&self) -> bool {
        matches!(self.cell_type, CellType::Number | CellType::Json)
    }
}

/// Fails if a number has two readings, and the file gives a reason to doubt the decimal point.
pub(super) fn check_numbers(
    columns: &[Column],
    delimiter: char,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut witnesses = columns.iter().filter(|column| {
        let may_have_numbers = column.declared_by.is_none() && !column.notation.is_export;
        column.has_numbers() || (may_have_numbers && !column.is_key)
    });
    let comma = witnesses
        .clone()
        .find_map(|column| column.decimal_comma.as_ref());
    let has_point = witnesses.any(|column| column.has_decimal_point);
    for column in columns.iter().filter(|column| column.has_numbers()) {
        let [with_point, with_comma] = &column.unclear_numbers;
        let Some(text) = with_comma.as_ref().or(with_point.as_ref()) else {
            continue;
        };
        let problem = format!(
            "the cell {text} in the column {:?} has two readings",
            column.name
        );
        let advice = "If your numbers look like 1.250,50, add --decimal-comma; if they look like \
            1,250.50, add --decimal-point";
        // Spreadsheets write semicolons in the countries that have a decimal comma.
        match comma {
            Some(other) => bail!("{problem}, and the file also has {other}. {advice}"),
            None if with_comma.is_some() && !has_point => bail!("{problem}. {advice}"),
            None if delimiter != ';' => {}
            None if column.notation.is_export => {
                notes.push(format!("warning: {problem}. {advice}"));
            }
            None => bail!("{problem} in a file with semicolons. {advice}"),
        }
    }
    Ok(())
}

/// Gives each column of dates the order that its dates prove, or else that of the other columns.
pub(super) fn choose_day_orders(
    columns: &mut [Column],
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut dates: Vec<_> = columns.iter_mut().collect();
    dates.retain(|column| column.cell_type == CellType::Date);
    let orders = dates.iter().flat_map(|column| &column.day_orders);
    let all: BTreeSet<DayOrder> = orders.copied().collect();
    for column in dates {
        let (name, Some(text)) = (&column.name, &column.unclear_date) else {
            continue;
        };
        let own = Some(&column.day_orders).filter(|orders| !orders.is_empty());
        let orders = own.unwrap_or(&all);
        let order = orders.first().filter(|_| orders.len() == 1).copied();
        let Some(date) = order.and_then(|_| date::parse(text, order)) else {
            bail!(
                "the order of day and month is unclear in the cell {text} of the column {name:?}; \
                 add --date-order dmy or --date-order mdy"
            );
        };
        notes.push(format!(
            "column {name:?}: {text} is {date}, as other dates show"
        ));
        column.notation.day_order = order;
    }
    Ok(())
}
