//! Compression: each direction of a link is one zstd stream (RFC 8878), flushed after each chunk.
//!
//! A stream remembers what it has sent. So a replica id, or a report that hardly differs from the
//! last one, costs only a few bytes.
//!
//! Invariant: a chunk decompresses to at most [`MAX_CHUNK_BYTES`], with a history of up to 128 KiB.

use std::io;

use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, InBuffer, Operation, OutBuffer};

use super::{FrameError, chunk::MAX_CHUNK_BYTES};

/// Higher levels make contacts only 3% shorter, and would slow down fast links.
const LEVEL: i32 = 1;

/// The logarithm of the length of the history.
pub(super) const WINDOW_LOG: u32 = 17;

/// The same for the link of a leaf. A hub can have a thousand of them, and the buffers of zstd take
/// about seven times the history.
pub(super) const SHORT_WINDOW_LOG: u32 = 15;

/// The header of a stream of raw blocks: the magic number, no options, and [`WINDOW_LOG`] (RFC
/// 8878, section 3.1.1.1).
const RAW_HEADER: [u8; 6] = [0x28, 0xb5, 0x2f, 0xfd, 0, 7 << 3];

/// The sending side of a stream.
pub(super) struct Compressor {
    /// Without an encoder, each chunk is a raw block. The receiver needs no setting for that.
    encoder: Option<Encoder<'static>>,
    output: Vec<u8>,
}

impl Compressor {
    pub(super) fn new(is_enabled: bool, window_log: u32) -> io::Result<Self> {
        let mut encoder = is_enabled.then(|| Encoder::new(LEVEL)).transpose()?;
        if let Some(encoder) = &mut encoder {
            encoder.set_parameter(CParameter::WindowLog(window_log))?;
            // An entry of the search table has four bytes, so the table is as large as the history.
            encoder.set_parameter(CParameter::HashLog(window_log - 2))?;
        }
        let output = Vec::new();
        Ok(Self { encoder, output })
    }

    /// Returns bytes from which the other side gets all of `plain`.
    pub(super) fn compress(&mut self, plain: &[u8]) -> io::Result<&[u8]> {
        let is_first = self.output.is_empty();
        self.output.clear();
        let Some(encoder) = &mut self.encoder else {
            if is_first {
                self.output.extend(RAW_HEADER);
            }
            // The three low bits are 0: a raw block, and not the last (section 3.1.1.2).
            self.output.extend(&(plain.len() << 3).to_le_bytes()[..3]);
            self.output.extend(plain);
            return Ok(&self.output);
        };
        self.output.reserve(plain.len() + 1024);
        let mut input = InBuffer::around(plain);
        let mut output = OutBuffer::around(&mut self.output);
        while input.pos() < plain.len() {
            encoder.run(&mut input, &mut output)?;
        }
        if encoder.flush(&mut output)? > 0 {
            return Err(io::Error::other("a compressed chunk is too long"));
        }
        Ok(&self.output)
    }
}

/// The receiving side of a stream.
pub(super) struct Decompressor {
    decoder: Decoder<'static>,
    output: Vec<u8>,
}

impl Decompressor {
    pub(super) fn new() -> io::Result<Self> {
        let mut decoder = Decoder::new()?;
        decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
        let output = Vec::with_capacity(MAX_CHUNK_BYTES + 1);
        Ok(Self { decoder, output })
    }

    pub(super) fn decompress(&mut self, payload: &[u8]) -> Result<&[u8], FrameError> {
        self.output.clear();
        let mut input = InBuffer::around(payload);
        let mut output = OutBuffer::around(&mut self.output);
        while input.pos() < payload.len() {
            let decoded = self.decoder.run(&mut input, &mut output);
            decoded.map_err(|_| FrameError::Chunk("it cannot be decompressed"))?;
            if output.pos() > MAX_CHUNK_BYTES {
                return Err(FrameError::Chunk("it decompresses to too many bytes"));
            }
        }
        Ok(&self.output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn streams(is_enabled: bool) -> (Compressor, Decompressor) {
        let streams =
            Compressor::new(is_enabled, WINDOW_LOG).and_then(|one| Ok((one, Decompressor::new()?)));
        streams.expect("the parameters are valid")
    }

    #[test]
    fn a_repeated_chunk_costs_a_few_bytes() {
        let (mut compressor, mut decompressor) = streams(true);
        let plain: Vec<u8> = (0..MAX_CHUNK_BYTES).map(|_| rand::random()).collect();
        let sizes = [(); 2].map(|()| {
            let payload = compressor.compress(&plain).expect("the chunk fits");
            assert!(decompressor.decompress(payload).expect("it is valid") == plain);
            payload.len()
        });
        assert!(sizes[0] < plain.len() + 32 && sizes[1] < 1_000, "{sizes:?}");
    }

    #[test]
    fn a_chunk_can_be_longer_than_the_history() {
        let (_, mut decompressor) = streams(true);
        let mut compressor = Compressor::new(true, SHORT_WINDOW_LOG).expect("a valid length");
        for bytes in [MAX_CHUNK_BYTES, 1, 40_000, MAX_CHUNK_BYTES] {
            let plain: Vec<u8> = (0..bytes).map(|_| rand::random_range(0..16)).collect();
            let payload = compressor.compress(&plain).expect("the chunk fits");
            assert!(decompressor.decompress(payload).expect("it is valid") == plain);
        }
    }

    #[test]
    fn without_compression_the_size_does_not_depend_on_the_content() {
        let (mut compressor, mut decompressor) = streams(false);
        for index in 0..200 {
            let plain = vec![7; [1, MAX_CHUNK_BYTES, 5_000][index % 3]];
            let payload = compressor.compress(&plain).expect("the chunk fits");
            assert!(decompressor.decompress(payload).expect("it is valid") == plain);
            assert_eq!(payload.len() - plain.len(), if index == 0 { 9 } else { 3 });
        }
    }

    #[test]
    fn a_chunk_that_decompresses_to_too_many_bytes_is_refused() {
        let (mut compressor, mut decompressor) = streams(true);
        let bomb = compressor.compress(&vec![0; MAX_CHUNK_BYTES + 1]);
        let refused = decompressor.decompress(bomb.expect("the chunk fits"));
        assert!(matches!(refused, Err(FrameError::Chunk(_))));
    }
}
