//! `wal.log`: one record for each commit. The record is written and synced before any client or
//! peer hears of the commit.
//!
//! After its header, the file has *segments*. The file grows by whole segments of zeros, and uses
//! each segment again as soon as `data.redb` has all commits in it. So nearly every commit
//! overwrites allocated blocks: one write, one sync, and no change of the file's metadata.
//!
//! A start looks for records at every aligned position (`format`). Commit numbers only rise, so
//! the number shows whether a record is left over from an earlier use of its segment.
//!
//! A commit is written only when the previous one is durable. So a crash can tear only the last
//! record, which was never acknowledged, and the log ends before it. If a later commit is readable
//! all the same, the file is damaged, and the store refuses it.

pub(crate) mod file;
pub(crate) mod format;

use std::ops::Range;

use redb::StorageBackend;
use uuid::Uuid;

use super::{
    data::Mark,
    wal::format::{
        DIRECTORY_FORMAT, Marker, RECORD_HEADER_BYTES, Record, encode_header, encode_record,
        parse_header, record_length, record_number,
    },
};
use crate::{StoreError, WalEntry};

/// The length of the header with its padding. The segments follow it.
const HEADER_BYTES: usize = 4 * 1024;

const SEGMENT_BYTES: usize = 1024 * 1024;

/// A record begins at a multiple of this number of bytes, so that a search for records is fast.
/// The header of a record fits into it.
const ALIGNMENT: usize = 64;

/// The greatest buffer that is kept for the next record.
const MAX_RETAINED_BYTES: usize = 1024 * 1024;

/// The open file.
#[derive(Debug)]
pub(crate) struct Wal {
    file: Box<dyn StorageBackend>,
    /// The format of the directory, as the header names it.
    format: u8,
    store_id: Uuid,
    marker: Marker,
    /// For each segment, the last commit that has bytes in it.
    segments: Vec<u64>,
    /// The next record begins here if it fits. This and all other positions are counted from the
    /// end of the header.
    next_position: usize,
    /// The last record that was read or written.
    last_record: Range<usize>,
    /// The numbers and positions of all records, in order, until they are replayed.
    record_index: Vec<(u64, usize)>,
    /// The buffer for the next record.
    buffer: Vec<u8>,
}

impl Wal {
    /// Reads the header of `file`, and finds its records. A new file gets a header with
    /// `new_store_id`; without that id, it is an error.
    pub(crate) fn new(
        file: Box<dyn StorageBackend>,
        new_store_id: Option<Uuid>,
    ) -> Result<Self, StoreError> {
        let length = file.len().map_err(StoreError::storage)?;
        let mut length = usize::try_from(length).map_err(|_| StoreError::Exhausted)?;
        let mut header = vec![0; HEADER_BYTES];
        if length >= HEADER_BYTES {
            file.read(0, &mut header).map_err(StoreError::storage)?;
        }
        let (format, store_id, marker) = match (parse_header(&header), new_store_id) {
            (Some(identity), _) => identity,
            // Segments are only added to a finished file.
            (None, Some(store_id)) if length <= HEADER_BYTES => {
                let marker = rand::random();
                file.set_len(HEADER_BYTES as u64)
                    .map_err(StoreError::storage)?;
                write_header(&*file, store_id, &marker).map_err(StoreError::storage)?;
                length = HEADER_BYTES;
                (DIRECTORY_FORMAT, store_id, marker)
            }
            (None, _) => return Err(StoreError::WalHeader),
        };
        let mut wal = Self {
            file,
            format,
            store_id,
            marker,
            segments: vec![0; (length - HEADER_BYTES).div_ceil(SEGMENT_BYTES)],
            next_position: 0,
            last_record: 0..0,
            record_index: Vec::new(),
            buffer: Vec::new(),
        };
        if length < HEADER_BYTES + wal.length() {
            // A power failure can leave a part of the last segment.
            wal.set_length(wal.segments.len())?;
        }
        wal.record_index = wal.find_records()?;
        Ok(wal)
    }

    /// Appends a commit, syncs the file, and returns the chain of the new record.
    ///
    /// `last_flushed` is the number of the last commit in `data.redb`. The records up to it may be
    /// overwritten.
    pub(crate) fn append(
        &mut self,
        commit: &WalEntry,
        previous_chain: u128,
        last_flushed: u64,
    ) -> Result<u128, StoreError> {
        let chain = encode_record(&mut self.buffer, &self.marker, commit, previous_chain)?;
        let start = self.free_position(self.buffer.len(), last_flushed);
        let end = start + self.buffer.len();
        if end > self.length() {
            self.grow(end.div_ceil(SEGMENT_BYTES))?;
        }
        self.write(start, &self.buffer)?;
        self.file.sync_data().map_err(StoreError::storage)?;

        self.mark_written(start..end, commit.number);
        self.buffer.clear();
        self.buffer.shrink_to(MAX_RETAINED_BYTES);
        Ok(chain)
    }

    /// Writes a new header over a damaged one. The first record has a copy of the marker.
    pub(crate) fn restore_header(file: &dyn StorageBackend, store_id: Uuid) -> std::io::Result<()> {
        let mut marker = Marker::default();
        if file.len()? > HEADER_BYTES as u64 {
            file.read(HEADER_BYTES as u64, &mut marker)?;
        } else {
            // The file was cut off. Without a segment, it would pass for that of a new store.
            file.set_len((HEADER_BYTES + SEGMENT_BYTES) as u64)?;
        }
        if marker == Marker::default() {
            marker = rand::random();
        }
        write_header(file, store_id, &marker)
    }

    /// Gives the directory of an older version the format of this one, durably. Call it before
    /// the first row is written. The header is within one sector, so a crash leaves it whole.
    pub(crate) fn raise_format(&mut self) -> Result<(), StoreError> {
        if self.format < DIRECTORY_FORMAT {
            write_header(&*self.file, self.store_id, &self.marker).map_err(StoreError::storage)?;
            self.format = DIRECTORY_FORMAT;
        }
        Ok(())
    }

    /// Erases the records from the commit `first` on, durably.
    pub(crate) fn erase_from(&mut self, first: u64) -> Result<(), StoreError> {
        for (number, position) in self.find_records()? {
            if number >= first {
                self.write(position, &Marker::default())?;
            }
        }
        self.record_index = self.find_records()?;
        self.file.sync_data().map_err(StoreError::storage)
    }

    /// Returns the store id.
    pub(crate) const fn store_id(&self) -> Uuid {
        self.store_id
    }

    /// Returns true if no commit was ever written.
    pub(crate) const fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns true if some record can be read. Call it before the replay.
    pub(crate) fn has_intact_record(&self) -> Result<bool, StoreError> {
        for (_, position) in &self.record_index {
            if self.read_record(*position)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the numbers and positions of all records, in order, before they are replayed.
    #[cfg(test)]
    pub(crate) fn record_index(&self) -> Vec<(u64, usize)> {
        let file_offset = |(number, position): &(u64, usize)| (*number, HEADER_BYTES + position);
        self.record_index.iter().map(file_offset).collect()
    }

    /// Calls `apply` for every commit after `mark`, in order, with the chain after it. Returns an
    /// error if a commit is missing or damaged, and if one does not follow from `mark`. The next
    /// record goes after them.
    pub(crate) fn replay(
        &mut self,
        mark: &Mark,
        mut apply: impl FnMut(WalEntry, u128) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let record_index = core::mem::take(&mut self.record_index);
        if let Some((position, record)) = self.read_commit(&record_index, mark.number, |_| true)? {
            if record.chain != mark.chain {
                return Err(StoreError::Diverged {
                    commit: mark.number,
                });
            }
            // This commit is flushed already. With the number 0, its segments may be reused.
            self.mark_written(position..position + record.bytes.len(), 0);
        }
        let mut chain = mark.chain;
        let mut number = mark.number.saturating_add(1);
        while let Some((position, record)) = self.read_commit(&record_index, number, |record| {
            record.previous_chain == chain
        })? {
            let commit = record.decode()?;
            chain = record.chain;
            self.mark_written(position..position + record.bytes.len(), number);
            apply(commit, chain)?;
            number = number.saturating_add(1);
        }
        self.check_end(&record_index, number)
    }

    /// Writes the header and the last record again, durably. After a failed sync, some kernels show
    /// bytes that the disk does not have, and never write them. All earlier records are durable,
    /// because each was synced before the next one was written.
    pub(crate) fn rewrite_tail(&self) -> Result<(), StoreError> {
        let header = encode_header(self.format, self.store_id, &self.marker);
        self.file.write(0, &header).map_err(StoreError::storage)?;
        let mut last = vec![0; self.last_record.len()];
        self.read(self.last_record.start, &mut last)?;
        self.write(self.last_record.start, &last)?;
        self.file.sync_data().map_err(StoreError::storage)
    }

    /// Erases all records, because they can have purged values, and gives the space of all segments
    /// but one back to the file system. `data.redb` must have all commits.
    pub(crate) fn clear(&mut self) -> Result<(), StoreError> {
        self.set_length(self.segments.len().min(1))?;
        self.write(0, &vec![0; self.length()])?;
        self.file.sync_data().map_err(StoreError::storage)
    }

    /// Returns the length of all segments.
    const fn length(&self) -> usize {
        self.segments.len() * SEGMENT_BYTES
    }

    /// Returns a position for a record of `bytes` bytes: after the last one, in free segments
    /// elsewhere, or at the end of the file, which must then grow.
    fn free_position(&self, bytes: usize, last_flushed: u64) -> usize {
        let is_free = |start: &usize| {
            let end = start + bytes;
            // The rest of the segment with the last record has nothing that is still needed.
            let new_segments = start.div_ceil(SEGMENT_BYTES)..end.div_ceil(SEGMENT_BYTES);
            end <= self.length()
                && self.segments[new_segments]
                    .iter()
                    .all(|last| *last <= last_flushed)
        };
        let segments = (0..self.length()).step_by(SEGMENT_BYTES);
        let free = core::iter::once(self.next_position)
            .chain(segments)
            .find(is_free);
        free.unwrap_or_else(|| {
            let is_in_last_segment =
                self.next_position.div_ceil(SEGMENT_BYTES) == self.segments.len();
            if is_in_last_segment {
                self.next_position
            } else {
                self.length()
            }
        })
    }

    /// Adds segments of zeros until there are `segments`. Nothing of a record is written if there
    /// is no space.
    fn grow(&mut self, segments: usize) -> Result<(), StoreError> {
        let before = self.length();
        let old = self.segments.len();
        let result = self
            .set_length(segments)
            .and_then(|()| self.write(before, &vec![0; self.length() - before]));
        if result.is_err() {
            let _best_effort = self.set_length(old);
        }
        result
    }

    fn set_length(&mut self, segments: usize) -> Result<(), StoreError> {
        let length = HEADER_BYTES + segments * SEGMENT_BYTES;
        self.file
            .set_len(length as u64)
            .map_err(StoreError::storage)?;
        self.segments.resize(segments, 0);
        Ok(())
    }

    /// Records that the commit `number` is at `range`.
    fn mark_written(&mut self, range: Range<usize>, number: u64) {
        self.segments[range.start / SEGMENT_BYTES..range.end.div_ceil(SEGMENT_BYTES)].fill(number);
        self.next_position = range.end.next_multiple_of(ALIGNMENT);
        self.last_record = range;
    }

    fn find_records(&self) -> Result<Vec<(u64, usize)>, StoreError> {
        let mut record_index = Vec::new();
        let mut segment = vec![0; SEGMENT_BYTES];
        for start in (0..self.length()).step_by(SEGMENT_BYTES) {
            self.read(start, &mut segment)?;
            for (index, head) in segment.as_chunks::<ALIGNMENT>().0.iter().enumerate() {
                if let Some(number) = record_number(head, &self.marker) {
                    record_index.push((number, start + index * ALIGNMENT));
                }
            }
        }
        record_index.sort_unstable();
        Ok(record_index)
    }

    /// Reads the record of the commit `number` for which `follows` is true, with its position.
    /// Returns an error if the commit has only other records: they belong to another `data.redb`.
    fn read_commit(
        &self,
        record_index: &[(u64, usize)],
        number: u64,
        follows: impl Fn(&Record) -> bool,
    ) -> Result<Option<(usize, Record)>, StoreError> {
        let mut diverged = false;
        for position in positions(record_index, number) {
            match self.read_record(position)? {
                Some(record) if follows(&record) => return Ok(Some((position, record))),
                Some(_) => diverged = true,
                None => {}
            }
        }
        if diverged {
            return Err(StoreError::Diverged { commit: number });
        }
        Ok(None)
    }

    /// Reads the record at a position. Returns `None` if it is not as it was written.
    fn read_record(&self, position: usize) -> Result<Option<Record>, StoreError> {
        let mut header = [0; RECORD_HEADER_BYTES];
        self.read(position, &mut header)?;
        let length = record_length(&header);
        if length < RECORD_HEADER_BYTES || length > self.length() - position {
            return Ok(None);
        }
        let mut bytes = vec![0; length];
        self.read(position, &mut bytes)?;
        Ok(Record::verify(bytes))
    }

    /// Returns an error if the file has a commit after the missing commit `expected`.
    fn check_end(&self, record_index: &[(u64, usize)], expected: u64) -> Result<(), StoreError> {
        let later = record_index.partition_point(|(number, _)| *number <= expected);
        for (number, position) in &record_index[later..] {
            if self.read_record(*position)?.is_none() {
                continue;
            }
            let damaged = positions(record_index, expected).next();
            let after_last = (!self.last_record.is_empty()).then_some(self.next_position);
            let offset = HEADER_BYTES + damaged.or(after_last).unwrap_or(*position);
            return Err(StoreError::WalGap {
                expected,
                found: *number,
                offset,
            });
        }
        Ok(())
    }

    fn read(&self, position: usize, bytes: &mut [u8]) -> Result<(), StoreError> {
        let offset = (HEADER_BYTES + position) as u64;
        self.file.read(offset, bytes).map_err(StoreError::storage)
    }

    fn write(&self, position: usize, bytes: &[u8]) -> Result<(), StoreError> {
        let offset = (HEADER_BYTES + position) as u64;
        self.file.write(offset, bytes).map_err(StoreError::storage)
    }
}

/// Returns the positions of the records with `number`.
fn positions(record_index: &[(u64, usize)], number: u64) -> impl Iterator<Item = usize> {
    let first = record_index.partition_point(|(other, _)| *other < number);
    record_index[first..]
        .iter()
        .take_while(move |(other, _)| *other == number)
        .map(|(_, position)| *position)
}

fn write_header(file: &dyn StorageBackend, store_id: Uuid, marker: &Marker) -> std::io::Result<()> {
    file.write(0, &encode_header(DIRECTORY_FORMAT, store_id, marker))?;
    Ok(file.sync_data()?)
}
