//! Reads a table: once for the types of its columns, and once for its records.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use grapevine_client::Fields;

use super::{
    cell::{CellType, Notation, hashed_text, hashed_value},
    column::{Column, check_numbers, choose_day_orders},
    header::matching,
    key::{KEY_COLUMN, RowId, field_name, from_file},
    reader::{Consumer, RecordReader, Row, Survey},
    schema_types::Schema,
    shape::{RowPosition, Shape},
};

/// A table whose columns have their types.
pub(super) struct Table {
    shape: Shape,
    columns: Vec<Column>,
}

impl Table {
    /// Reads the whole file. So `10115` is a text if another postcode is `01067`.
    pub(super) fn survey(reader: &RecordReader, survey: &mut Survey) -> anyhow::Result<Self> {
        let (shape, buffer) = Shape::open(reader, &mut survey.notes)?;
        let (layout, header) = (shape.layout, &shape.header);
        let notation = Notation {
            decimal_sign: reader.decimal_sign,
            day_order: reader.day_order,
            is_export: layout.is_export,
        };
        let columns = header.names.iter().enumerate().map(|(index, name)| {
            Column::new(name.clone(), Some(index) == header.key_index, notation)
        });
        let mut columns: Vec<_> = columns.collect();
        // A schema also applies if the file has the rest of its prefix, in all keys.
        let mut schemas: Vec<&Schema> = reader.schemas.iter().flatten().collect();
        let mut is_first = true;
        let mut padded_key = None;
        shape.for_each_row(buffer, &mut |position, row| {
            if std::mem::take(&mut is_first) {
                header.check_is_no_record(row)?;
            }
            let Ok(cells) = shape.contents(reader, position, row) else {
                return Ok(());
            };
            let id = shape.id(&cells).unwrap_or_default();
            survey.rows_without_key += u64::from(id.is_empty() && reader.key.is_none());
            if id != id.trim() && !layout.is_export {
                padded_key.get_or_insert_with(|| id.to_owned());
            }
            let key = format!("{}{id}", reader.prefix);
            schemas.retain(|schema| {
                schema.prefix.matches(&reader.prefix) || schema.prefix.matches(&key)
            });
            for (index, cell) in &cells {
                columns[*index].add(position.number, cell);
            }
            Ok(())
        })?;
        let warning = |id| format!("warning: a key keeps its spaces, as in {id:?}");
        survey.notes.extend(padded_key.map(warning));
        if reader.schemas.is_none() {
            let note = "this access token may not read the schemas, so they give no types";
            survey.notes.push(note.to_owned());
        }
        let mut table = Self { shape, columns };
        table.choose_types(&schemas, survey);
        check_numbers(&table.columns, layout.delimiter, &mut survey.notes)?;
        choose_day_orders(&mut table.columns, &mut survey.notes)?;
        Ok(table)
    }

    fn choose_types(&mut self, schemas: &[&Schema], survey: &mut Survey) {
        let fields: BTreeSet<&str> = schemas
            .iter()
            .flat_map(|schema| schema.field_names())
            .collect();
        for field in &fields {
            let names = self.columns.iter().map(|column| &column.name);
            let [index] = matching(field, names)[..] else {
                continue;
            };
            let name = &mut self.columns[index].name;
            if fields.contains(&**name) || name == KEY_COLUMN {
                continue;
            }
            // An export has the true names, whatever a schema says now.
            survey.notes.push(if self.shape.layout.is_export {
                format!("warning: the column {name:?} is not the field {field:?} of the schema")
            } else {
                let name = std::mem::replace(name, (*field).to_owned());
                format!("the column {name:?} is the field {field:?} of the schema")
            });
        }
        for (index, column) in self.columns.iter_mut().enumerate() {
            let is_id = Some(index) == self.shape.header.key_index && column.name == KEY_COLUMN;
            if column.is_unused() || is_id {
                continue;
            }
            survey.add_name(&column.name);
            let from_schema = schemas.iter().find_map(|schema| {
                let source = format!("the schema of {}", schema.prefix.as_str());
                Some((schema.field_type(field_name(&column.name))?, source))
            });
            let from_flag = self.shape.header.types[index].map(|flag| (flag, "--type".to_owned()));
            column.choose_type(from_flag.or(from_schema), &mut survey.notes);
        }
    }

    pub(super) fn read(&self, reader: &RecordReader, consume: Consumer<'_>) -> anyhow::Result<()> {
        let (_, buffer) = Shape::open(reader, &mut Vec::new())?;
        self.shape.for_each_row(buffer, &mut |position, row| {
            consume(Row {
                number: position.number,
                bytes: row.text.len(),
                record: self.record(reader, position, row),
            })
        })
    }

    fn record(
        &self,
        reader: &RecordReader,
        position: RowPosition,
        row: &grapevine_table::Row<'_>,
    ) -> anyhow::Result<(RowId, Fields)> {
        let cells = self.shape.contents(reader, position, row)?;
        let id = if let Some(id) = self.shape.id(&cells) {
            RowId::Text(id.to_owned())
        } else {
            let texts = self
                .shape
                .header
                .hashed_names
                .iter()
                .zip(row.cells.iter().map(hashed_text));
            let filled = texts.filter(|(_, text)| !text.is_empty());
            let values = filled.map(|(name, text)| (name.clone(), hashed_value(text)));
            RowId::new(reader.key.as_deref(), &values.collect())?
        };
        let mut record = Fields::new();
        for (index, cell) in &cells {
            let column = &self.columns[*index];
            let (name, cell_type, text) = (&column.name, column.cell_type, &cell.text);
            let value = column.value(cell).with_context(|| {
                let rule = match cell_type {
                    CellType::Date => ", and a date has four digits for the year and no time",
                    _ => "",
                };
                format!(
                    "the column {name:?} has the type {cell_type}, but its cell is {text:?}{rule}"
                )
            })?;
            ensure!(
                record.insert(name.clone(), value).is_none(),
                "it has cells in several columns without a name"
            );
        }
        Ok((id, from_file(reader.key_column(), record)))
    }
}
