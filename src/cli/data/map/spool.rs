//! The records of a CSV export, in a temporary file, because the header needs the fields of all.
//!
//! Each column adds a cell to every row. So one record with thousands of field names would inflate
//! the whole table. A column is *rare* if few records have it, and the number of those is limited.

use std::{
    collections::{BTreeSet, HashMap},
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{self, BufRead as _, BufReader, BufWriter, Seek as _, SeekFrom, Write as _},
};

use anyhow::Context as _;
use grapevine_client::Fields;

pub(super) const MAX_RARE_COLUMNS: usize = 256;
/// A column is rare if it has more than this many rows for each record that fills it.
const MAX_ROWS_PER_USE: u64 = 10;
/// The cost of one column. The records that use the column share it.
const COLUMN_COST: u64 = 1 << 32;

pub(super) struct Spool {
    file: BufWriter<File>,
    rows: u64,
    /// The number of records with each field, by the hash of its name.
    uses: HashMap<u64, u64>,
    /// Its key is random, so no user can choose two names with the same hash.
    hasher: RandomState,
}

impl Spool {
    pub(super) fn new() -> anyhow::Result<Self> {
        let file = tempfile::tempfile().context("cannot create a temporary file; set TMPDIR")?;
        Ok(Self {
            file: BufWriter::new(file),
            rows: 0,
            uses: HashMap::new(),
            hasher: RandomState::new(),
        })
    }

    /// Call it only before the other methods.
    pub(super) fn push(&mut self, record: &Fields) -> io::Result<()> {
        self.rows += 1;
        for name in record.keys() {
            *self.uses.entry(self.hasher.hash_one(name)).or_default() += 1;
        }
        serde_json::to_writer(&mut self.file, record)?;
        writeln!(self.file)
    }

    /// Chooses the columns. A record with any other field does not fit into the table.
    pub(super) fn columns(&mut self) -> io::Result<BTreeSet<String>> {
        self.file.flush()?;
        let mut columns = BTreeSet::new();
        let mut candidates = Vec::new();
        let mut records = self.reader()?;
        while let Some((offset, record)) = records.read()? {
            let rare = record.keys().filter(|name| self.is_rare(name));
            match rare.map(|name| COLUMN_COST / self.uses(name)).sum::<u64>() {
                0 => columns.extend(record.into_iter().map(|(name, _)| name)),
                cost => candidates.push((cost, offset)),
            }
            // In most tables, the first records already have all names.
            if columns.len() == self.uses.len() {
                return Ok(columns);
            }
        }
        // The cheapest records come first. In the order of the keys, a record with the key `!`
        // could take all rare columns, and push out the records with one optional field.
        candidates.sort_unstable();
        let mut free = MAX_RARE_COLUMNS;
        for (_, offset) in candidates {
            records.seek(offset)?;
            let (_, record) = records.read()?.ok_or(io::ErrorKind::UnexpectedEof)?;
            let is_new = |name: &&String| self.is_rare(name) && !columns.contains(*name);
            if let Some(rest) = free.checked_sub(record.keys().filter(is_new).count()) {
                free = rest;
                columns.extend(record.into_iter().map(|(name, _)| name));
            }
        }
        Ok(columns)
    }

    /// Returns the number of different field names in all records.
    pub(super) fn name_count(&self) -> usize {
        self.uses.len()
    }

    /// Starts at the first record. Call [`Self::columns`] first.
    pub(super) fn reader(&self) -> io::Result<SpoolReader<'_>> {
        let mut file = BufReader::new(self.file.get_ref());
        file.rewind()?;
        Ok(SpoolReader { file, offset: 0 })
    }

    fn uses(&self, name: &str) -> u64 {
        let uses = self.uses.get(&self.hasher.hash_one(name));
        uses.copied().unwrap_or(1)
    }

    fn is_rare(&self, name: &str) -> bool {
        let uses = self.uses(name);
        // In a small table, one record alone is more than a tenth of the rows.
        uses < self.rows && (uses == 1 || uses * MAX_ROWS_PER_USE < self.rows)
    }
}

pub(super) struct SpoolReader<'a> {
    file: BufReader<&'a File>,
    offset: u64,
}

impl SpoolReader<'_> {
    /// Returns the next record, with its offset in the file.
    pub(super) fn read(&mut self) -> io::Result<Option<(u64, Fields)>> {
        let mut line = Vec::new();
        if self.file.read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        let offset = self.offset;
        self.offset += line.len() as u64;
        Ok(Some((offset, serde_json::from_slice(&line)?)))
    }

    fn seek(&mut self, offset: u64) -> io::Result<()> {
        self.offset = self.file.seek(SeekFrom::Start(offset))?;
        Ok(())
    }
}
