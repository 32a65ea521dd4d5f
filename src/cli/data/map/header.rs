//! The names of the columns of a table, and how flags and schemas find them.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use grapevine_table::{MAX_COLUMNS, Row};
use grapevine_util::formula::unguarded;

use super::{
    cell::{CellType, Notation, hashed_text},
    key::KEY_COLUMN,
    reader::RecordReader,
};

pub(super) struct Header {
    /// Only the empty name may be there twice.
    pub(super) names: Vec<String>,
    /// The names in the hash of a row without a key.
    pub(super) hashed_names: Vec<String>,
    pub(super) key_index: Option<usize>,
    /// The type that `--type` gives to each column.
    pub(super) types: Vec<Option<CellType>>,
}

impl Header {
    pub(super) fn read(
        reader: &RecordReader,
        row: &Row<'_>,
        is_export: bool,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Self> {
        ensure!(
            row.cells.len() <= MAX_COLUMNS,
            "the header has more than {MAX_COLUMNS} columns"
        );
        let mut exact = Vec::new();
        let mut names = Vec::new();
        for cell in &row.cells {
            let text = cell.text();
            let is_exact = is_export || (cell.is_quoted() && reader.file.sheet.is_none());
            names.push(unguarded(if is_exact { &text } else { text.trim() }).to_owned());
            exact.push(unguarded(&text).to_owned());
        }
        let find = |name: &str| match matching(name, exact.iter())[..] {
            [index] if exact[index] == name => Ok(index),
            _ => match matching(name, names.iter())[..] {
                [index] => Ok(index),
                [] => bail!("there is no column {name:?}; the columns are {names:?}"),
                _ => bail!("two columns are named {name:?}"),
            },
        };
        let default_key = names.iter().any(|name| name == KEY_COLUMN);
        let key = reader.key.as_deref().or(default_key.then_some(KEY_COLUMN));
        let key_index = key.map(find).transpose()?;
        let mut types = vec![None; names.len()];
        for (name, cell_type) in &reader.types {
            let index = find(name)?;
            let is_id = Some(index) == key_index && names[index] == KEY_COLUMN;
            ensure!(
                !is_id || *cell_type == CellType::Text,
                "the column {KEY_COLUMN} has the keys, which are always text"
            );
            types[index] = Some(*cell_type);
        }
        let mut header = Self {
            names,
            hashed_names: row.cells.iter().map(hashed_text).collect(),
            key_index,
            types,
        };
        header.number_repeated_names(notes)?;
        Ok(header)
    }

    /// A bank has a column `Currency` after each amount. The second becomes `Currency (2)`.
    fn number_repeated_names(&mut self, notes: &mut Vec<String>) -> anyhow::Result<()> {
        let all: BTreeSet<String> = self.names.iter().cloned().collect();
        let mut taken = BTreeSet::from_iter(self.key_index.map(|key| self.names[key].clone()));
        let mut hashed = BTreeSet::new();
        for (index, name) in self.names.iter_mut().enumerate() {
            let is_new = hashed.insert(self.hashed_names[index].clone());
            if name.is_empty() || Some(index) == self.key_index || taken.insert(name.clone()) {
                continue;
            }
            let mut numbered = (2..100).map(|number| format!("{name} ({number})"));
            let free = numbered.find(|name| !all.contains(name) && taken.insert(name.clone()));
            let free = free.with_context(|| format!("too many columns are named {name:?}"))?;
            notes.push(format!(
                "two columns are named {name:?}, so one becomes {free:?}"
            ));
            if !is_new {
                self.hashed_names[index].clone_from(&free);
            }
            *name = free;
        }
        Ok(())
    }

    /// Fails if a name is a value like the cell `below` it, and so belongs to a record.
    pub(super) fn check_is_no_record(&self, below: &Row<'_>) -> anyhow::Result<()> {
        if self.key_index.is_some() || self.types.iter().any(Option::is_some) {
            return Ok(());
        }
        // Years and counted columns, such as the days of a month, are names.
        let is_year = |text: &str| matches!(text.parse(), Ok(1900..2100));
        let counts: Vec<Option<u32>> = self.names.iter().map(|name| name.parse().ok()).collect();
        let is_counted = counts.array_windows().any(|run| {
            matches!(*run, [Some(a), Some(b), Some(c)] if b.checked_sub(a) == Some(1) && c.checked_sub(b) == Some(1))
        });
        let type_of = |text: &str| CellType::infer(text, Notation::default());
        for (name, cell) in self.names.iter().zip(&below.cells) {
            let cell = cell.trimmed();
            let is_value = match type_of(name) {
                CellType::Text => [name, &*cell].iter().all(|text| is_address(text)),
                CellType::Number if is_counted || (is_year(name) && !is_year(&cell)) => false,
                cell_type => cell_type == type_of(&cell),
            };
            ensure!(
                !is_value,
                "the file has no header: its first row has the value {name:?}. Add a row with the \
                 names of the columns; if that is a name, give its column a --type"
            );
        }
        Ok(())
    }
}

fn is_address(text: &str) -> bool {
    let parts = text.split_once('@').filter(|_| !text.contains(' '));
    parts.is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'))
}

/// Returns the positions of `name` among `names`: exactly, or else in any letter case.
pub(super) fn matching(name: &str, names: impl Iterator<Item = impl AsRef<str>>) -> Vec<usize> {
    let small = name.to_lowercase();
    let (mut exact, mut similar) = (Vec::new(), Vec::new());
    for (index, other) in names.enumerate() {
        if other.as_ref() == name {
            exact.push(index);
        } else if other.as_ref().to_lowercase() == small {
            similar.push(index);
        }
    }
    if exact.is_empty() { similar } else { exact }
}
