//! `wal.log`: one record for each group commit. The record is written and synced before anybody is
//! told about the group.
//!
//! After its header, the file has *segments*. The file grows by whole segments of zeros, and uses
//! each segment again as soon as `data.redb` has all groups in it. So nearly every commit
//! overwrites allocated blocks: one write, one sync, and nothing for the file system to remember.
//!
//! A start looks for records at every aligned position. Each one begins with the *marker* of the
//! file: 16 random bytes that no client knows, so no stored value can look like a record. Group
//! numbers are contiguous and never start again, so the number tells an old record of a reused
//! segment from a new one. Every record also has a *chain*, a hash over the chain of the record
//! before and its own bytes. `data.redb` stores the chain of its mark, so the chain proves that a
//! group was written on top of that state.
//!
//! A group is written only when the one before is durable. So a record that cannot be read is the
//! end of the log if no later one can: its write was interrupted, and nobody was told about it.
//! Otherwise the file is damaged, and refused.

use std::{ops::Range, path::Path};

use grapevine_model::short_hash;
use grapevine_util::codec;
use redb::StorageBackend;
use uuid::Uuid;

use super::data::Mark;
use crate::{CommitGroup, StoreError};

const MAGIC: &[u8; 8] = b"GRAPEWAL";

/// The format of the whole data directory. Raise it whenever the format of the data in either file
/// changes, so that the store refuses directories of other versions.
const DIRECTORY_FORMAT: u8 = 15;
/// The format of version 0.2.0. A start converts such a directory.
const OLDEST_FORMAT: u8 = 13;
/// The position of the format in the header.
const FORMAT: usize = MAGIC.len();

/// The length of the header with its padding. The segments follow it.
const HEADER_BYTES: usize = 4 * 1024;

const SEGMENT_BYTES: usize = 1024 * 1024;

/// A record begins at a multiple of this number of bytes, so that a search for records is fast.
const ALIGNMENT: usize = 64;

/// The length of a record before its group. It is not greater than [`ALIGNMENT`].
const HEAD_BYTES: usize = 60;
const MARKER: Range<usize> = 0..16;
const NUMBER: Range<usize> = 16..24;
const LENGTH: Range<usize> = 24..28;
const BEFORE: Range<usize> = 28..44;
const CHAIN: Range<usize> = 44..60;

/// The greatest buffer that is kept for the next record.
const MAX_RETAINED_BYTES: usize = 1024 * 1024;

type Marker = [u8; 16];

/// A record that was read back unchanged.
struct Record {
    bytes: Vec<u8>,
    before: u128,
    chain: u128,
}

/// The open file.
#[derive(Debug)]
pub(crate) struct Wal {
    file: Box<dyn StorageBackend>,
    store_id: Uuid,
    marker: Marker,
    /// For each segment, the last group that has bytes in it.
    segments: Vec<u64>,
    /// The next record begins here if it fits. This and all other positions are counted from the
    /// end of the header.
    next: usize,
    /// The last record that was read or written.
    last: Range<usize>,
    /// The numbers and positions of all records, in order, until they are replayed.
    found: Vec<(u64, usize)>,
    /// The buffer for the next record.
    record: Vec<u8>,
}

impl Wal {
    /// Uses the open file of the store in `directory`. If its creation is not finished, it becomes
    /// the file of the store `new_store_id`, if there is one.
    pub(crate) fn new(
        file: Box<dyn StorageBackend>,
        new_store_id: Option<Uuid>,
        directory: &Path,
    ) -> Result<Self, StoreError> {
        let length = file.len().map_err(StoreError::storage)?;
        let mut length = usize::try_from(length).map_err(|_| StoreError::Exhausted)?;
        let mut header = vec![0; HEADER_BYTES];
        if length >= HEADER_BYTES {
            file.read(0, &mut header).map_err(StoreError::storage)?;
        }
        let (store_id, marker) = match (parse_header(&header, directory)?, new_store_id) {
            (Some(found), _) => found,
            // Segments are only added to a finished file.
            (None, Some(store_id)) if length <= HEADER_BYTES => {
                let marker = rand::random();
                file.set_len(HEADER_BYTES as u64)
                    .and_then(|()| {
                        file.write(0, &encode_header(DIRECTORY_FORMAT, store_id, &marker))
                    })
                    .and_then(|()| file.sync_data())
                    .map_err(StoreError::storage)?;
                length = HEADER_BYTES;
                (store_id, marker)
            }
            (None, _) => return Err(StoreError::WalHeader),
        };
        let mut wal = Self {
            file,
            store_id,
            marker,
            segments: vec![0; (length - HEADER_BYTES).div_ceil(SEGMENT_BYTES)],
            next: 0,
            last: 0..0,
            found: Vec::new(),
            record: Vec::new(),
        };
        if length < HEADER_BYTES + wal.length() {
            // A power failure can leave a part of the last segment.
            wal.set_length(wal.segments.len())?;
        }
        wal.found = wal.find_records()?;
        Ok(wal)
    }

    /// Writes a new header over a damaged one. The first record has a copy of the marker.
    pub(crate) fn restore_header(file: &dyn StorageBackend, store_id: Uuid) -> std::io::Result<()> {
        let mut marker = Marker::default();
        if file.len()? > HEADER_BYTES as u64 {
            file.read(HEADER_BYTES as u64, &mut marker)?;
        }
        if marker == Marker::default() {
            marker = rand::random();
        }
        file.write(0, &encode_header(DIRECTORY_FORMAT, store_id, &marker))?;
        file.sync_data()
    }

    /// Erases the records from the group `first` on, durably.
    pub(crate) fn erase_from(&mut self, first: u64) -> Result<(), StoreError> {
        for (number, position) in self.find_records()? {
            if number >= first {
                self.write(position, &Marker::default())?;
            }
        }
        self.found = self.find_records()?;
        self.file.sync_data().map_err(StoreError::storage)
    }

    /// Returns the store id.
    pub(crate) const fn store_id(&self) -> Uuid {
        self.store_id
    }

    /// Returns true if no group was ever written.
    pub(crate) const fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the numbers and positions of all records, in order, before they are replayed.
    #[cfg(test)]
    pub(crate) fn found(&self) -> Vec<(u64, usize)> {
        let file_offset = |(number, position): &(u64, usize)| (*number, HEADER_BYTES + position);
        self.found.iter().map(file_offset).collect()
    }

    /// Appends a group, durably, and returns the chain after it. `before` is the chain of the group
    /// before, and `applied` the last group in `data.redb`.
    pub(crate) fn append(
        &mut self,
        group: &CommitGroup,
        before: u128,
        applied: u64,
    ) -> Result<u128, StoreError> {
        let mut record = core::mem::take(&mut self.record);
        let chain = encode_record(&mut record, &self.marker, group, before)?;
        let start = self.free_position(record.len(), applied);
        let range = start..start + record.len();
        if range.end > self.length() {
            self.grow(range.end.div_ceil(SEGMENT_BYTES))?;
        }
        self.write(start, &record)?;
        self.file.sync_data().map_err(StoreError::storage)?;
        self.mark_written(range, group.number);
        record.clear();
        record.shrink_to(MAX_RETAINED_BYTES);
        self.record = record;
        Ok(chain)
    }

    /// Calls `take` for every group after `mark`, in order, with the chain after it. Returns an
    /// error if a group is missing or damaged, and if one does not follow from `mark`. The next
    /// record goes after them.
    pub(crate) fn replay(
        &mut self,
        mark: &Mark,
        mut take: impl FnMut(CommitGroup, u128) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let found = core::mem::take(&mut self.found);
        if let Some((position, record)) = self.read_group(&found, mark.number, |_| true)? {
            if record.chain != mark.chain {
                return Err(StoreError::Diverged { group: mark.number });
            }
            self.mark_written(position..position + record.bytes.len(), 0);
        }
        let mut chain = mark.chain;
        let mut number = mark.number.saturating_add(1);
        while let Some((position, record)) =
            self.read_group(&found, number, |record| record.before == chain)?
        {
            let group =
                codec::decode(&record.bytes[HEAD_BYTES..]).map_err(|source| StoreError::Row {
                    table: "wal.log",
                    source,
                })?;
            chain = record.chain;
            self.mark_written(position..position + record.bytes.len(), number);
            take(group, chain)?;
            number = number.saturating_add(1);
        }
        self.check_end(&found, number)
    }

    /// Writes the header and the last record again, durably. After a failed sync, some kernels show
    /// bytes that the disk does not have, and never write them. All earlier records are durable,
    /// because each was synced before the next one was written.
    pub(crate) fn settle(&self) -> Result<(), StoreError> {
        let header = encode_header(DIRECTORY_FORMAT, self.store_id, &self.marker);
        self.file.write(0, &header).map_err(StoreError::storage)?;
        let mut last = vec![0; self.last.len()];
        self.read(self.last.start, &mut last)?;
        self.write(self.last.start, &last)?;
        self.file.sync_data().map_err(StoreError::storage)
    }

    /// Gives the space of all segments but one back to the file system, unless the file has a group
    /// after `mark`.
    pub(crate) fn compact(&mut self, mark: &Mark) -> Result<(), StoreError> {
        for (number, position) in self.found.iter().rev() {
            if *number <= mark.number {
                break;
            }
            if self.read_record(*position)?.is_some() {
                return Ok(());
            }
        }
        if self.segments.len() > 1 {
            self.set_length(1)?;
            self.file.sync_data().map_err(StoreError::storage)?;
        }
        Ok(())
    }

    /// Returns the length of all segments.
    const fn length(&self) -> usize {
        self.segments.len() * SEGMENT_BYTES
    }

    /// Returns a position for a record of `bytes` bytes: after the last one, in free segments
    /// elsewhere, or at the end of the file, which must then grow.
    fn free_position(&self, bytes: usize, applied: u64) -> usize {
        let is_free = |start: &usize| {
            let end = start + bytes;
            // The rest of the segment with the last record has nothing that is still needed.
            let entered = start.div_ceil(SEGMENT_BYTES)..end.div_ceil(SEGMENT_BYTES);
            end <= self.length() && self.segments[entered].iter().all(|last| *last <= applied)
        };
        let segments = (0..self.length()).step_by(SEGMENT_BYTES);
        let free = core::iter::once(self.next).chain(segments).find(is_free);
        free.unwrap_or_else(|| {
            let is_in_last_segment = self.next.div_ceil(SEGMENT_BYTES) == self.segments.len();
            if is_in_last_segment {
                self.next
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
        let grown = self
            .set_length(segments)
            .and_then(|()| self.write(before, &vec![0; self.length() - before]));
        if grown.is_err() {
            let _best_effort = self.set_length(old);
        }
        grown
    }

    fn set_length(&mut self, segments: usize) -> Result<(), StoreError> {
        let length = HEADER_BYTES + segments * SEGMENT_BYTES;
        self.file
            .set_len(length as u64)
            .map_err(StoreError::storage)?;
        self.segments.resize(segments, 0);
        Ok(())
    }

    /// Records that the group `number` is at `range`.
    fn mark_written(&mut self, range: Range<usize>, number: u64) {
        self.segments[range.start / SEGMENT_BYTES..range.end.div_ceil(SEGMENT_BYTES)].fill(number);
        self.next = range.end.next_multiple_of(ALIGNMENT);
        self.last = range;
    }

    fn find_records(&self) -> Result<Vec<(u64, usize)>, StoreError> {
        let mut found = Vec::new();
        let mut segment = vec![0; SEGMENT_BYTES];
        for start in (0..self.length()).step_by(SEGMENT_BYTES) {
            self.read(start, &mut segment)?;
            for (index, head) in segment.chunks_exact(ALIGNMENT).enumerate() {
                if head[MARKER] == self.marker {
                    let number = u64::from_be_bytes(field(head, NUMBER));
                    found.push((number, start + index * ALIGNMENT));
                }
            }
        }
        found.sort_unstable();
        Ok(found)
    }

    /// Reads the group `number` and returns its position. If there are several such records, one
    /// that `follows` is preferred. Returns an error if there are only others.
    fn read_group(
        &self,
        found: &[(u64, usize)],
        number: u64,
        follows: impl Fn(&Record) -> bool,
    ) -> Result<Option<(usize, Record)>, StoreError> {
        let mut diverged = false;
        for position in positions(found, number) {
            match self.read_record(position)? {
                Some(record) if follows(&record) => return Ok(Some((position, record))),
                Some(_) => diverged = true,
                None => {}
            }
        }
        if diverged {
            return Err(StoreError::Diverged { group: number });
        }
        Ok(None)
    }

    /// Reads the record at a position. Returns `None` if it is not as it was written.
    fn read_record(&self, position: usize) -> Result<Option<Record>, StoreError> {
        let mut head = [0; HEAD_BYTES];
        self.read(position, &mut head)?;
        let length =
            usize::try_from(u32::from_be_bytes(field(&head, LENGTH))).unwrap_or(usize::MAX);
        if length < HEAD_BYTES || length > self.length() - position {
            return Ok(None);
        }
        let mut bytes = vec![0; length];
        self.read(position, &mut bytes)?;
        let chain = u128::from_be_bytes(field(&bytes, CHAIN));
        bytes[CHAIN].fill(0);
        Ok((short_hash(&bytes) == chain).then(|| Record {
            before: u128::from_be_bytes(field(&bytes, BEFORE)),
            chain,
            bytes,
        }))
    }

    /// Returns an error if the file has a group after the missing group `expected`.
    fn check_end(&self, found: &[(u64, usize)], expected: u64) -> Result<(), StoreError> {
        let later = found.partition_point(|(number, _)| *number <= expected);
        for (number, position) in &found[later..] {
            if self.read_record(*position)?.is_none() {
                continue;
            }
            let damaged = positions(found, expected).next();
            let after_last = (!self.last.is_empty()).then_some(self.next);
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
fn positions(found: &[(u64, usize)], number: u64) -> impl Iterator<Item = usize> {
    let first = found.partition_point(|(other, _)| *other < number);
    let same = found[first..].iter();
    same.take_while(move |(other, _)| *other == number)
        .map(|(_, position)| *position)
}

/// Writes the record of `group` into `record`, and returns its chain. `before` is the chain of the
/// record before.
pub(crate) fn encode_record(
    record: &mut Vec<u8>,
    marker: &Marker,
    group: &CommitGroup,
    before: u128,
) -> Result<u128, StoreError> {
    record.clear();
    record.resize(HEAD_BYTES, 0);
    codec::encode_into(group, record)?;
    let length = u32::try_from(record.len()).map_err(|_| StoreError::Exhausted)?;
    record[MARKER].copy_from_slice(marker);
    record[NUMBER].copy_from_slice(&group.number.to_be_bytes());
    record[LENGTH].copy_from_slice(&length.to_be_bytes());
    record[BEFORE].copy_from_slice(&before.to_be_bytes());
    let chain = short_hash(record);
    record[CHAIN].copy_from_slice(&chain.to_be_bytes());
    Ok(chain)
}

/// Encodes the header: the magic bytes, the format of the directory, the store id, the marker, and
/// a hash.
///
/// The hash is always that of the oldest format. So an upgrade changes one byte, and a power
/// failure cannot leave half of the change.
fn encode_header(format: u8, store_id: Uuid, marker: &Marker) -> Vec<u8> {
    let mut header = [MAGIC, &[OLDEST_FORMAT][..], store_id.as_bytes(), marker].concat();
    let hash = short_hash(&header);
    header.extend_from_slice(&hash.to_be_bytes());
    header[FORMAT] = format;
    header
}

/// Decodes a header. Returns `None` if it is damaged or was never written.
fn parse_header(header: &[u8], directory: &Path) -> Result<Option<(Uuid, Marker)>, StoreError> {
    if header.starts_with(MAGIC) && !(OLDEST_FORMAT..=DIRECTORY_FORMAT).contains(&header[FORMAT]) {
        return Err(StoreError::OtherVersion {
            directory: directory.to_owned(),
        });
    }
    let store_id = Uuid::from_bytes(field(header, 9..25));
    let marker = field(header, 25..41);
    let is_sound = header.starts_with(&encode_header(header[FORMAT], store_id, &marker));
    Ok(is_sound.then_some((store_id, marker)))
}

fn field<const N: usize>(bytes: &[u8], range: Range<usize>) -> [u8; N] {
    bytes[range]
        .try_into()
        .expect("the place of a field is as long as the field")
}
