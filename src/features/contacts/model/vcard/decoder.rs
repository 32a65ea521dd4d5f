//! Decodes files of other character sets to UTF-8 while they are read.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{CoderResult, Decoder, Encoding};

/// The size of the buffer for decoded text, in bytes.
const PIECE_BYTES: usize = 32 * 1_024;
/// The number of characters at the start of a file that show whether it is UTF-16.
const SNIFFED_CHARS: usize = 32;

/// Returns `reader` as UTF-8, and whether it decodes. The character set comes from the byte order
/// mark, else from the zero bytes of UTF-16, else from `declared`. The text is decoded if
/// `should_decode` returns true for it.
/// Otherwise the bytes stay as they are, without the byte order mark of UTF-8.
pub(crate) fn decoded<'a>(
    mut reader: impl BufRead + Send + 'a,
    declared: Option<&'static Encoding>,
    should_decode: impl Fn(&'static Encoding) -> bool,
) -> (Box<dyn BufRead + Send + 'a>, bool) {
    // A read error is ignored here, because the next read returns it again.
    let marked = reader.fill_buf().ok().and_then(Encoding::for_bom);
    if let Some((encoding, bytes)) = marked {
        reader.consume(bytes);
        if encoding == encoding_rs::UTF_8 {
            return (Box::new(reader), false);
        }
    }
    let unmarked = || reader.fill_buf().ok().and_then(utf16_without_mark);
    let encoding = marked
        .map(|(encoding, _)| encoding)
        .or_else(unmarked)
        .or(declared);
    let Some(encoding) = encoding.filter(|encoding| should_decode(encoding)) else {
        return (Box::new(reader), false);
    };
    let decoding = DecodingReader {
        reader,
        decoder: encoding.new_decoder_without_bom_handling(),
        ended: false,
    };
    let reader = BufReader::with_capacity(PIECE_BYTES, decoding);
    (Box::new(reader), true)
}

/// Recognizes UTF-16 by the zero byte in each ASCII character. Other text has no zero bytes.
fn utf16_without_mark(start: &[u8]) -> Option<&'static Encoding> {
    let (units, _) = start.as_chunks::<2>();
    let units = &units[..units.len().min(SNIFFED_CHARS)];
    let is_ascii = |high: usize| {
        let ascii = units
            .iter()
            .filter(|unit| unit[high] == 0 && unit[1 - high] != 0);
        ascii.count() > units.len() / 2
    };
    let found = [(0, encoding_rs::UTF_16BE), (1, encoding_rs::UTF_16LE)];
    let found = found.into_iter().find(|(high, _)| is_ascii(*high));
    found.map(|(_, encoding)| encoding)
}

struct DecodingReader<R> {
    reader: R,
    decoder: Decoder,
    ended: bool,
}

impl<R: BufRead> Read for DecodingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while !self.ended {
            let source = self.reader.fill_buf()?;
            let last = source.is_empty();
            let (result, read, written, _replaced) = self.decoder.decode_to_utf8(source, out, last);
            self.reader.consume(read);
            self.ended = last && result == CoderResult::InputEmpty;
            if written > 0 {
                return Ok(written);
            }
            if read == 0 && !last {
                return Err(io::Error::other(
                    "the read buffer is too small for one character",
                ));
            }
        }
        Ok(0)
    }
}
