//! Reads commands from the bytes of a connection.
//!
//! A command is an array of strings (RESP), or a line of words, as a person types it.
//!
//! Invariants: an announced length reserves nothing. A command that arrives in many pieces is not
//! read again from its beginning. Nothing nests, so no input makes the reader recurse.
//!
//! The library `redis-protocol` is made for clients, which trust their server: it limits neither
//! nesting nor lengths.

use std::ops::Range;

use bytes::{Buf as _, Bytes, BytesMut};

/// The maximum length in bytes of a command that is a line of words.
const MAX_LINE_BYTES: usize = 64 * 1_024;
/// The maximum length of the line that announces a number, with its first character.
const MAX_NUMBER_LINE_BYTES: usize = 32;
/// The start of a command is moved to new memory before more is read, if it is not larger than
/// this.
const MOVED_BYTES: usize = 256 * 1_024;
/// The memory that an argument takes beside its bytes, until its command is answered.
const ARGUMENT_BYTES: usize = 256;

/// The size limits of commands. Clients without an access token may send less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandLimits {
    /// The maximum number of arguments, with the name of the command.
    pub arguments: usize,
    /// The maximum length of an argument in bytes.
    pub argument_bytes: usize,
    /// The maximum length of a whole command in bytes.
    pub command_bytes: usize,
}

/// The bytes of a client are no command. The connection ends, because the offset of the next
/// command is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The number of arguments is no number, or too large.
    #[error("invalid multibulk length")]
    Count,
    /// The length of an argument is no number, or too large.
    #[error("invalid bulk length")]
    Length,
    /// An argument has no length.
    #[error("expected '$', got '{}'", char::from(*.0))]
    NoLength(u8),
    /// The whole command is too large.
    #[error("the command is too large")]
    TooLarge,
    /// A line of words does not end.
    #[error("too big inline request")]
    LongLine,
    /// A word of a line has no closing quote.
    #[error("unbalanced quotes in request")]
    Quotes,
}

/// Reads the commands of one connection.
#[derive(Debug)]
pub struct Decoder {
    buffer: BytesMut,
    /// The size of the memory that `buffer` is a part of.
    allocated: usize,
    limits: CommandLimits,
    /// The arguments of the next command that have arrived, if it is an array.
    begun: Option<PartialCommand>,
    /// How many bytes of the next command were searched for the end of a line.
    searched: usize,
}

/// A command of which only a part has arrived. All offsets count from the beginning of the buffer.
#[derive(Debug)]
struct PartialCommand {
    missing: usize,
    arguments: Vec<Range<usize>>,
    /// The offset of the next argument.
    next: usize,
    /// The length of the next argument, once it is known.
    length: Option<usize>,
}

impl Decoder {
    /// A decoder for a new connection.
    #[must_use]
    pub fn new(limits: CommandLimits) -> Self {
        Self {
            buffer: BytesMut::new(),
            allocated: 0,
            limits,
            begun: None,
            searched: 0,
        }
    }

    /// Changes what the client may send from the next argument on.
    pub(crate) const fn limit(&mut self, limits: CommandLimits) {
        self.limits = limits;
    }

    /// Returns the buffer, to which the connection adds the bytes that arrive. It has room for
    /// `bytes` more.
    pub fn space(&mut self, bytes: usize) -> &mut BytesMut {
        if self.allocated == bytes && self.buffer.try_reclaim(bytes) {
            return &mut self.buffer;
        }
        if self.buffer.len() <= MOVED_BYTES {
            // The buffer keeps the memory of the commands before, which may have been large.
            let mut new = BytesMut::with_capacity(self.buffer.len() + bytes);
            new.extend_from_slice(&self.buffer);
            self.buffer = new;
        } else {
            self.buffer.reserve(bytes);
        }
        self.allocated = self.buffer.capacity();
        &mut self.buffer
    }

    /// Returns the approximate memory of the command that has begun to arrive; 0 if there is none.
    #[must_use]
    pub(crate) fn buffered_bytes(&self) -> usize {
        let arguments = self
            .begun
            .as_ref()
            .map_or(0, |command| command.arguments.len());
        self.buffer.len() + arguments * ARGUMENT_BYTES
    }

    /// Returns the next command: its name and its arguments. Returns `None` if it has not arrived
    /// completely.
    pub fn next_command(&mut self) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        loop {
            if let Some(begun) = &mut self.begun {
                if !begun.take(&self.buffer, self.limits)? {
                    return Ok(None);
                }
                let end = begun.next;
                let arguments = std::mem::take(&mut begun.arguments);
                self.begun = None;
                let command = self.buffer.split_to(end).freeze();
                let arguments = arguments.into_iter().map(|range| command.slice(range));
                return Ok(Some(arguments.collect()));
            }
            match self.buffer.first() {
                None => return Ok(None),
                Some(b'*') => {
                    let Some((count, next)) = number(&self.buffer, 0, ProtocolError::Count)? else {
                        return Ok(None);
                    };
                    let Ok(missing @ 1..) = usize::try_from(count) else {
                        // An empty command is no command.
                        self.buffer.advance(next);
                        continue;
                    };
                    if missing > self.limits.arguments {
                        return Err(ProtocolError::Count);
                    }
                    self.begun = Some(PartialCommand {
                        missing,
                        arguments: Vec::with_capacity(missing.min(8)),
                        next,
                        length: None,
                    });
                }
                Some(_) => match self.line()? {
                    Some(words) if words.is_empty() => {}
                    command => return Ok(command),
                },
            }
        }
    }

    /// Reads a command that is a line of words.
    fn line(&mut self) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        let rest = &self.buffer[self.searched..];
        let end = rest.iter().position(|byte| *byte == b'\n');
        self.searched += end.unwrap_or(rest.len());
        if self.searched > MAX_LINE_BYTES {
            return Err(ProtocolError::LongLine);
        }
        if end.is_none() {
            return Ok(None);
        }
        let line = self.buffer.split_to(self.searched + 1);
        self.searched = 0;
        words(&line).map(Some).ok_or(ProtocolError::Quotes)
    }
}

impl PartialCommand {
    /// Takes the arguments that have arrived. Returns true if none is missing.
    fn take(&mut self, buffer: &[u8], limits: CommandLimits) -> Result<bool, ProtocolError> {
        while self.missing > 0 {
            let length = if let Some(length) = self.length {
                length
            } else {
                match buffer.get(self.next) {
                    None => return Ok(false),
                    Some(b'$') => {}
                    Some(other) => return Err(ProtocolError::NoLength(*other)),
                }
                let Some((length, next)) = number(buffer, self.next, ProtocolError::Length)? else {
                    return Ok(false);
                };
                let length = usize::try_from(length).ok();
                let length = length.filter(|length| *length <= limits.argument_bytes);
                let length = length.ok_or(ProtocolError::Length)?;
                if next + length > limits.command_bytes {
                    return Err(ProtocolError::TooLarge);
                }
                self.next = next;
                self.length = Some(length);
                length
            };
            // Two characters end the argument, as they end a line.
            let end = self.next + length;
            if buffer.len() < end + 2 {
                return Ok(false);
            }
            self.arguments.push(self.next..end);
            self.next = end + 2;
            self.length = None;
            self.missing -= 1;
        }
        Ok(true)
    }
}

/// Reads the number in the line at `from`, after its first character. Returns it with the offset
/// after the line, or `None` if the rest of the line may still arrive.
fn number(
    buffer: &[u8],
    from: usize,
    error: ProtocolError,
) -> Result<Option<(i64, usize)>, ProtocolError> {
    let line = &buffer[from..buffer.len().min(from + MAX_NUMBER_LINE_BYTES)];
    match line.windows(2).position(|pair| pair == b"\r\n") {
        Some(end) => Ok(Some((integer(&line[1..end]).ok_or(error)?, from + end + 2))),
        None if buffer.len() - from > MAX_NUMBER_LINE_BYTES => Err(error),
        None => Ok(None),
    }
}

/// Reads a whole number in its usual form: without a plus sign, spaces or needless zeros.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        [b'0'] | [b'1'..=b'9', ..] => (1, text),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = i64::from(char::from(*digit).to_digit(10)?);
        number.checked_mul(10)?.checked_add(sign * digit)
    })
}

/// Splits a line into words. A word may be in quotes: between `"`, a backslash begins an escape
/// such as `\n` or `\x00`; between `'`, only `\'` is one. Returns `None` if a quote is not closed,
/// or if no space follows it.
fn words(line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    let line = line.split(|byte| *byte == 0).next().unwrap_or_default();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let mut word = Vec::new();
        loop {
            match *rest {
                [b'"', ref quoted @ ..] => {
                    rest = double_quoted(quoted, &mut word)?;
                    break;
                }
                [b'\'', ref quoted @ ..] => {
                    rest = single_quoted(quoted, &mut word)?;
                    break;
                }
                [byte, ref more @ ..] if !byte.is_ascii_whitespace() => {
                    word.push(byte);
                    rest = more;
                }
                _ => break,
            }
        }
        words.push(word.into());
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

fn double_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match *rest {
            [b'"', ref more @ ..] => return closed(more),
            [b'\\', b'x', high, low, ref more @ ..]
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                let digit = |digit: u8| char::from(digit).to_digit(16);
                let byte = digit(high)? * 16 + digit(low)?;
                word.push(u8::try_from(byte).ok()?);
                rest = more;
            }
            [b'\\', escaped, ref more @ ..] => {
                word.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => other,
                });
                rest = more;
            }
            [byte, ref more @ ..] => {
                word.push(byte);
                rest = more;
            }
            [] => return None,
        }
    }
}

fn single_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match *rest {
            [b'\\', b'\'', ref more @ ..] => {
                word.push(b'\'');
                rest = more;
            }
            [b'\'', ref more @ ..] => return closed(more),
            [byte, ref more @ ..] => {
                word.push(byte);
                rest = more;
            }
            [] => return None,
        }
    }
}

/// Returns what follows a closing quote, if the word ends there.
fn closed(rest: &[u8]) -> Option<&[u8]> {
    let ends = rest.first().is_none_or(u8::is_ascii_whitespace);
    ends.then_some(rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LIMITS: CommandLimits = CommandLimits {
        arguments: 1_000,
        argument_bytes: 1_000,
        command_bytes: 10_000,
    };

    fn read(pieces: &[&[u8]]) -> Result<Vec<Vec<Bytes>>, ProtocolError> {
        let mut decoder = Decoder::new(LIMITS);
        let mut commands = Vec::new();
        for piece in pieces {
            decoder.space(piece.len()).extend_from_slice(piece);
            while let Some(command) = decoder.next_command()? {
                commands.push(command);
            }
        }
        Ok(commands)
    }

    fn encoded(command: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", command.len()).into_bytes();
        for argument in command {
            bytes.extend_from_slice(format!("${}\r\n", argument.len()).as_bytes());
            bytes.extend_from_slice(argument);
            bytes.extend_from_slice(b"\r\n");
        }
        bytes
    }

    #[test]
    fn only_numbers_in_their_usual_form_are_integers() {
        for number in [i64::MIN, -10, 0, 7, i64::MAX] {
            assert_eq!(integer(number.to_string().as_bytes()), Some(number));
        }
        for text in ["", "-", "-0", "01", "+1", "1a", "9223372036854775808"] {
            assert_eq!(integer(text.as_bytes()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn commands_are_the_same_however_they_are_cut_into_pieces(
            commands in proptest::collection::vec(
                proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20), 1..6),
                0..6,
            ),
            piece in 1..50_usize,
        ) {
            let bytes: Vec<u8> = commands.iter().flat_map(|command| encoded(command)).collect();
            let pieces: Vec<&[u8]> = bytes.chunks(piece).collect();
            let commands: Vec<Vec<Bytes>> = commands
                .into_iter()
                .map(|command| command.into_iter().map(Bytes::from).collect())
                .collect();
            prop_assert_eq!(read(&pieces), Ok(commands));
        }
    }

    #[test]
    fn a_line_is_split_into_words_as_redis_does() {
        let line = b"\r\nset 'it\\'s' \"a\\x41\\n\" b\"c d\"\r\n";
        let command: [&[u8]; 4] = [b"set", b"it's", b"aA\n", b"bc d"];
        assert_eq!(
            read(&[line]),
            Ok(vec![command.map(Bytes::from_static).to_vec()])
        );
        for open in [&b"get \"a\n"[..], b"get 'a\n", b"get \"a\"b\n"] {
            assert_eq!(read(&[open]), Err(ProtocolError::Quotes));
        }
    }

    #[test]
    fn a_decoder_keeps_no_memory_of_the_commands_before() {
        const LARGE: usize = 8 * 1_024 * 1_024;
        let mut decoder = Decoder::new(CommandLimits {
            argument_bytes: LARGE,
            command_bytes: 2 * LARGE,
            ..LIMITS
        });
        let command = [encoded(&[vec![b'a'; LARGE]]), b"*1".to_vec()].concat();
        decoder.space(command.len()).extend_from_slice(&command);
        drop(decoder.next_command().expect("it is valid"));
        assert_eq!(decoder.space(10).as_ref(), b"*1");
        assert!(!decoder.buffer.try_reclaim(LARGE));
    }

    #[test]
    fn a_length_above_the_limit_is_refused_before_its_bytes_arrive() {
        use ProtocolError as E;
        for (bytes, error) in [
            (&b"*2\r\n$3\r\nGET\r\n$1001\r\n"[..], E::Length),
            (b"*1\r\n$-1\r\n", E::Length),
            (b"*1\r\n$9999999999999999999999\r\n", E::Length),
            (b"*1\r\n$11111111111111111111111111111111111", E::Length),
            (b"*1001\r\n", E::Count),
            (b"*x\r\n", E::Count),
            (b"*1111111111111111111111111111111111111", E::Count),
            (b"*1\r\n:1\r\n", E::NoLength(b':')),
        ] {
            assert_eq!(read(&[bytes]), Err(error));
        }
        let mut large = b"*20\r\n".to_vec();
        for _ in 0..10 {
            large.extend_from_slice(&encoded(&[vec![b'a'; 1_000]])[4..]);
        }
        assert_eq!(read(&[&large]), Err(E::TooLarge));
        assert_eq!(read(&[&vec![b'a'; MAX_LINE_BYTES + 1]]), Err(E::LongLine));
    }
}
