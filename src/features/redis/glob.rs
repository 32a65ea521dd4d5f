//! Patterns for names, as in `KEYS news.*`.

use bytes::Bytes;
use grapevine_model::MAX_KEY_BYTES;

use crate::protocol::reply::RedisError;

/// The maximum length of a pattern in bytes. No key is longer.
const MAX_PATTERN_BYTES: usize = MAX_KEY_BYTES;

/// Refuses a pattern that would make a search slow.
pub(crate) fn checked_pattern(pattern: &Bytes) -> Result<&Bytes, RedisError> {
    let fits = pattern.len() <= MAX_PATTERN_BYTES;
    fits.then_some(pattern)
        .ok_or_else(|| format!("ERR a pattern must have at most {MAX_PATTERN_BYTES} bytes").into())
        .map_err(RedisError::into_refusal)
}

/// A pattern: `*` stands for any characters, `?` for one, `[ab]`, `[a-c]` and `[^a]` for one of a
/// set. A backslash takes away the meaning of the next character.
///
/// A match reads its text once, and tries 64 positions of the pattern at a time (Baeza-Yates and
/// Gonnet, "A New Approach to Text Searching", 1992).
#[derive(Clone, Debug)]
pub(super) struct Glob {
    words: Vec<GlobWord>,
    /// The number of characters that a match needs.
    length: usize,
}

/// One bit for each of 64 positions in a pattern. A star has no position of its own.
#[derive(Clone, Debug)]
struct GlobWord {
    /// For each byte, the positions that match it.
    matching: [u64; 256],
    /// The positions that follow a star.
    stars: u64,
}

impl Glob {
    pub(super) fn new(mut pattern: &[u8]) -> Self {
        let empty = GlobWord {
            matching: [0; 256],
            stars: 0,
        };
        let mut words = vec![empty; pattern.len() / 64 + 1];
        let mut length = 0;
        while let [first, rest @ ..] = pattern {
            let word = &mut words[length / 64];
            let bit = 1_u64 << (length % 64);
            if *first == b'*' {
                word.stars |= bit;
                pattern = rest;
                continue;
            }
            // If no byte matches, the rest of the pattern does not matter.
            let position = std::mem::take(&mut pattern);
            for byte in 0..=u8::MAX {
                if let Some(rest) = one(position, byte) {
                    word.matching[usize::from(byte)] |= bit;
                    pattern = rest;
                }
            }
            length += 1;
        }
        Self { words, length }
    }

    /// Returns the maximum number of steps of [`Self::matches`].
    pub(super) const fn cost(&self, text: &[u8]) -> usize {
        self.words.len() * (text.len() + 1)
    }

    pub(super) fn matches(&self, text: &[u8]) -> bool {
        let mut states = vec![0_u64; self.length / 64 + 1];
        states[0] = 1;
        for byte in text {
            let mut carry = 0;
            for (state, word) in states.iter_mut().zip(&self.words) {
                let advancing = *state & word.matching[usize::from(*byte)];
                *state = (*state & word.stars) | (advancing << 1) | carry;
                carry = advancing >> 63;
            }
            if states.iter().all(|state| *state == 0) {
                return false;
            }
        }
        (states[self.length / 64] >> (self.length % 64)) & 1 == 1
    }
}

/// Matches one character. Returns the rest of the pattern, or `None` if the character does not
/// match.
fn one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', set @ ..] => match in_set(set, byte) {
            (false, rest) => Some(rest),
            (true, _) => None,
        },
        [b'[', set @ ..] => match in_set(set, byte) {
            (true, rest) => Some(rest),
            (false, _) => None,
        },
        [b'\\', escaped, rest @ ..] => (*escaped == byte).then_some(rest),
        [own, rest @ ..] => (*own == byte).then_some(rest),
    }
}

/// Returns whether a set has the character, and what follows the set. A set without its end goes on
/// to the last character.
fn in_set(mut set: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut found = false;
    loop {
        set = match set {
            [] => return (found, set),
            [b']', rest @ ..] => return (found, rest),
            [b'\\', escaped, rest @ ..] => {
                found |= *escaped == byte;
                rest
            }
            [first, b'-', last, rest @ ..] => {
                found |= (*first.min(last)..=*first.max(last)).contains(&byte);
                rest
            }
            [own, rest @ ..] => {
                found |= *own == byte;
                rest
            }
        };
    }
}

/// Returns the text with which every match begins.
pub(super) fn literal_prefix(pattern: &[u8]) -> &str {
    let end = pattern.iter().position(|byte| b"*?[\\".contains(byte));
    let literal = &pattern[..end.unwrap_or(pattern.len())];
    literal
        .utf8_chunks()
        .next()
        .map_or("", |chunk| chunk.valid())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeello", true),
            ("h*llo*", "hello world", true),
            ("*a*b", "xaxbxb", true),
            ("*a*b", "xaxbxc", false),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[b-a]llo", "hallo", true),
            ("a\\*", "a*", true),
            ("a\\*", "ab", false),
            ("[a", "a", true),
            ("a[\\]]", "a]", true),
        ] {
            // The padding moves the pattern across the border between two words.
            for padding in [0, 61, 62, 63, 64].map(|length| "x".repeat(length)) {
                let glob = Glob::new(format!("{padding}{pattern}").as_bytes());
                let found = glob.matches(format!("{padding}{text}").as_bytes());
                assert_eq!(found, expected, "{pattern:?} {text:?}");
            }
        }
        assert!(!Glob::new("*a".repeat(50).as_bytes()).matches(&[b'a'; 40]));
    }

    #[test]
    fn the_prefix_ends_before_the_first_special_character() {
        assert_eq!(literal_prefix(b"news.*"), "news.");
        assert_eq!(literal_prefix(b"a\\*"), "a");
        assert_eq!(literal_prefix(b"a\xc3*"), "a");
        assert_eq!(literal_prefix(b"all"), "all");
    }
}
