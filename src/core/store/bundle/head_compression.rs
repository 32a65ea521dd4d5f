//! Compresses the long heads of the partitions in a bundle.
//!
//! The vectors of all partitions name the same replicas. So the first long heads of a file are the
//! zstd dictionary for the later ones.

use std::{io, ops::RangeInclusive};

use zstd::bulk::{Compressor, Decompressor};

/// The first byte of a compressed section. No encoded section begins with it.
const MARKER: u8 = 0xFF;

/// The lengths of the heads that are compressed. The end bounds the memory of a reader.
const HEAD_BYTES: RangeInclusive<usize> = 1024..=2 * 1024 * 1024;

/// A dictionary of this length takes no further heads.
const FULL_DICTIONARY_BYTES: usize = 256 * 1024;

/// The state of the writer or the reader of one file.
#[derive(Default)]
pub(super) struct HeadCompression {
    dictionary: Vec<u8>,
}

impl HeadCompression {
    /// Returns the bytes of the file for an encoded head.
    pub(super) fn compress(&mut self, head: Vec<u8>) -> io::Result<Vec<u8>> {
        if !HEAD_BYTES.contains(&head.len()) {
            return Ok(head);
        }
        let mut compressor =
            Compressor::with_dictionary(zstd::DEFAULT_COMPRESSION_LEVEL, &self.dictionary)?;
        let mut bytes = compressor.compress(&head)?;
        bytes.insert(0, MARKER);
        self.extend_dictionary(&head);
        Ok(bytes)
    }

    /// Returns the encoding of any section of the file.
    pub(super) fn decompress(&mut self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(frame) = bytes.strip_prefix(&[MARKER]) else {
            return Ok(bytes);
        };
        let head = Decompressor::with_dictionary(&self.dictionary)?
            .decompress(frame, *HEAD_BYTES.end())?;
        self.extend_dictionary(&head);
        Ok(head)
    }

    fn extend_dictionary(&mut self, head: &[u8]) {
        if self.dictionary.len() < FULL_DICTIONARY_BYTES {
            self.dictionary.extend_from_slice(head);
        }
    }
}
