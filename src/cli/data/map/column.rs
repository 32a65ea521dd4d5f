//! A column of a table that is imported, and its type.
//!
//! `--type` decides first, then a schema, and then the cells of the column.

use clap::ValueEnum as _;

use super::{
    cell::{CellType, suggests_decimal_comma},
    format::DecimalSign,
    key::{KEY_COLUMN, field_name},
    schema_types::Schema,
};

/// Parses the value of `--type`.
pub(super) fn parse_type_flag(text: &str) -> Result<(String, CellType), &'static str> {
    let usage = "write COLUMN=text, COLUMN=number, COLUMN=boolean or COLUMN=json";
    let (column, name) = text.rsplit_once('=').ok_or(usage)?;
    let cell_type = CellType::from_str(name, false).map_err(|_| usage)?;
    Ok((column.to_owned(), cell_type))
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) cell_type: CellType,
}

/// The types that the cells of a column seem to have.
pub(super) struct ColumnSurvey {
    name: String,
    is_key: bool,
    /// The type of the cells that are no text, and the first row with such a cell.
    typed: Option<(CellType, u64)>,
    first_text_row: Option<u64>,
    /// The first cell that would be another number with `--decimal-comma`.
    ambiguous_number: Option<String>,
}

impl ColumnSurvey {
    pub(super) const fn new(name: String, is_key: bool) -> Self {
        Self {
            name,
            is_key,
            typed: None,
            first_text_row: None,
            ambiguous_number: None,
        }
    }

    pub(super) fn add(&mut self, row: u64, text: &str, sign: DecimalSign) {
        if text.is_empty() {
            return;
        }
        if sign == DecimalSign::Point
            && self.ambiguous_number.is_none()
            && suggests_decimal_comma(text)
        {
            self.ambiguous_number = Some(text.to_owned());
        }
        // The field of the key `1.10` must not be 1.1.
        let is_whole = || text.parse().is_ok_and(|id: u64| id.to_string() == text);
        let cell_type = if self.is_key && !is_whole() {
            CellType::Text
        } else {
            CellType::infer(text, sign)
        };
        if cell_type == CellType::Text {
            self.first_text_row.get_or_insert(row);
            return;
        }
        let (common, _) = self.typed.get_or_insert((cell_type, row));
        if *common != cell_type {
            *common = CellType::Json;
        }
    }

    /// Returns true if the column has neither a name nor a cell.
    pub(super) const fn is_unused(&self) -> bool {
        self.name.is_empty() && self.typed.is_none() && self.first_text_row.is_none()
    }

    /// Chooses the type, and adds the lines that tell the user about it to `notes`.
    pub(super) fn finish(
        self,
        flag: Option<CellType>,
        schemas: &[&Schema],
        delimiter: u8,
        notes: &mut Vec<String>,
    ) -> Column {
        let is_unused = self.is_unused();
        let name = self.name;
        if is_unused || (self.is_key && name == KEY_COLUMN) {
            let cell_type = CellType::Text;
            return Column { name, cell_type };
        }
        let from_schema = schemas.iter().find_map(|schema| {
            let source = format!("the schema of {}", schema.prefix.as_str());
            Some((schema.field_type(field_name(&name))?, source))
        });
        let declared = flag.map(|flag| (flag, "--type".to_owned())).or(from_schema);
        let may_have_numbers = !self.is_key && !matches!(declared, Some((CellType::Text, _)));
        let mut warning = None;
        let (cell_type, source) = declared.unwrap_or_else(|| {
            let cell_type = match (self.typed, self.first_text_row) {
                (Some((cell_type, _)), None) => cell_type,
                (Some((cell_type, typed_row)), Some(text_row)) => {
                    warning = Some(format!(
                        "warning: the column {name:?} is mixed: row {typed_row} looks like \
                         {cell_type}, and row {text_row} like text. All its cells become text; \
                         to choose, use --type"
                    ));
                    CellType::Text
                }
                (None, _) => CellType::Text,
            };
            (cell_type, "its cells".to_owned())
        });
        notes.push(format!("column {name:?}: {cell_type}, from {source}"));
        notes.extend(warning);
        // Spreadsheets write semicolons in the countries that have a decimal comma.
        if let Some(text) = self.ambiguous_number
            && may_have_numbers
            && delimiter == b';'
        {
            notes.push(format!(
                "warning: the column {name:?} has the cell {text}. If your numbers have a decimal \
                 comma, or a point between thousands, add --decimal-comma"
            ));
        }
        Column { name, cell_type }
    }
}
