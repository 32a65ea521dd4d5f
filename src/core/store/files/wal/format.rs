//! The bytes of `wal.log`: its header and its records. Numbers are big-endian.
//!
//! Each record begins with the *marker* of the file: 16 random bytes that no client knows. So no
//! stored value can look like a record.
//!
//! Each record also has a *chain*: a hash over its own bytes and the chain of the previous record.
//! `data.redb` stores the chain of its last commit. So the chain proves that a record is undamaged,
//! and that it was written on top of that state.

use std::{io::Read, ops::Range, path::Path};

use grapevine_model::short_hash;
use uuid::Uuid;

use crate::{StoreError, WalEntry};

const MAGIC: &[u8; 8] = b"GRAPEWAL";

/// The format of the whole data directory. Raise it whenever the format of the data in any file
/// changes, so that older versions refuse the directory.
pub(crate) const DIRECTORY_FORMAT: u8 = 21;

/// The format of 0.5.0. The later ones only add: compressed rows in 18, resets by pages in 19,
/// masks that erase in 20, and in 21 rejoins that keep times, the last deadline of a counter, and
/// cells that share their stamps.
const OLDEST_FORMAT: u8 = 17;

// The fields of the header of the file.
const FORMAT: usize = MAGIC.len();
const STORE_ID: Range<usize> = 9..25;
const FILE_MARKER: Range<usize> = 25..41;

/// The length of the header of a record.
pub(crate) const RECORD_HEADER_BYTES: usize = 60;

// The fields of the header of a record.
const MARKER: Range<usize> = 0..16;
const NUMBER: Range<usize> = 16..24;
const LENGTH: Range<usize> = 24..28;
const PREVIOUS_CHAIN: Range<usize> = 28..44;
const CHAIN: Range<usize> = 44..60;

pub(crate) type Marker = [u8; 16];

/// A record that was read back unchanged.
pub(crate) struct Record {
    pub(crate) bytes: Vec<u8>,
    pub(crate) previous_chain: u128,
    pub(crate) chain: u128,
}

impl Record {
    /// Returns `None` if the bytes are not as they were written.
    pub(crate) fn verify(mut bytes: Vec<u8>) -> Option<Self> {
        let chain = u128::from_be_bytes(field(&bytes, CHAIN));
        bytes[CHAIN].fill(0);
        (short_hash(&bytes) == chain).then(|| Self {
            previous_chain: u128::from_be_bytes(field(&bytes, PREVIOUS_CHAIN)),
            chain,
            bytes,
        })
    }

    pub(crate) fn decode(&self) -> Result<WalEntry, StoreError> {
        WalEntry::decode(&self.bytes[RECORD_HEADER_BYTES..]).map_err(|source| StoreError::Row {
            table: "wal.log",
            source,
        })
    }
}

/// Returns the number of the commit, if a record begins with `header`.
pub(crate) fn record_number(header: &[u8], marker: &Marker) -> Option<u64> {
    (header[MARKER] == *marker).then(|| u64::from_be_bytes(field(header, NUMBER)))
}

/// Returns the length of the record with `header`. The header may be damaged.
pub(crate) fn record_length(header: &[u8]) -> usize {
    usize::try_from(u32::from_be_bytes(field(header, LENGTH))).unwrap_or(usize::MAX)
}

/// Writes the record of `commit` into `record`, and returns its chain.
pub(crate) fn encode_record(
    record: &mut Vec<u8>,
    marker: &Marker,
    commit: &WalEntry,
    previous_chain: u128,
) -> Result<u128, StoreError> {
    record.clear();
    record.resize(RECORD_HEADER_BYTES, 0);
    commit.encode_into(record)?;
    let length = u32::try_from(record.len()).map_err(|_| StoreError::Exhausted)?;
    record[MARKER].copy_from_slice(marker);
    record[NUMBER].copy_from_slice(&commit.number.to_be_bytes());
    record[LENGTH].copy_from_slice(&length.to_be_bytes());
    record[PREVIOUS_CHAIN].copy_from_slice(&previous_chain.to_be_bytes());
    let chain = short_hash(record);
    record[CHAIN].copy_from_slice(&chain.to_be_bytes());
    Ok(chain)
}

/// Encodes the header: the magic bytes, the format of the directory, the store id, the marker, and
/// a hash.
pub(crate) fn encode_header(format: u8, store_id: Uuid, marker: &Marker) -> Vec<u8> {
    let mut header = [MAGIC, &[format][..], store_id.as_bytes(), marker].concat();
    let hash = short_hash(&header);
    header.extend_from_slice(&hash.to_be_bytes());
    header
}

/// Decodes a header. Returns `None` if it is damaged or was never written.
pub(crate) fn parse_header(header: &[u8]) -> Option<(u8, Uuid, Marker)> {
    let format = header[FORMAT];
    let store_id = Uuid::from_bytes(field(header, STORE_ID));
    let marker = field(header, FILE_MARKER);
    let is_valid = header.starts_with(&encode_header(format, store_id, &marker));
    is_valid.then_some((format, store_id, marker))
}

/// Returns an error if the header of `wal` names a format that this version cannot read. A missing
/// or damaged header names none. `directory` is only for the error message.
pub(crate) fn check_format(mut wal: impl Read, directory: &Path) -> Result<(), StoreError> {
    let mut header = [0; FORMAT + 1];
    if wal.read_exact(&mut header).is_err() || !header.starts_with(MAGIC) {
        return Ok(());
    }
    match header[FORMAT] {
        ..OLDEST_FORMAT => Err(StoreError::OlderVersion(directory.to_owned())),
        OLDEST_FORMAT..=DIRECTORY_FORMAT => Ok(()),
        _ => Err(StoreError::NewerVersion(directory.to_owned())),
    }
}

fn field<const N: usize>(bytes: &[u8], range: Range<usize>) -> [u8; N] {
    bytes[range]
        .try_into()
        .expect("the range of a field is as long as the field")
}
