//! Parses the text that somebody types to find contacts.
//!
//! Digits that follow each other may be one number, however they are grouped: `020 79` is the
//! beginning of `0207946`. They may also be separate words (`studio 54 20`). So a query has up to
//! two readings, each a list of words, and a contact matches if one reading does.

use super::{
    fold::{fold, words},
    index::{ContactTerms, term},
};

/// Maximum number of bytes of a query.
pub(crate) const MAX_QUERY_BYTES: usize = 1_024;
/// Maximum number of words of a query.
pub(crate) const MAX_QUERY_WORDS: usize = 16;

/// The reason why a query is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuery {
    /// The query is too long.
    #[error("must have at most {MAX_QUERY_BYTES} bytes")]
    TooLong,
    /// The query has too many words.
    #[error("must have at most {MAX_QUERY_WORDS} words")]
    TooManyWords,
}

/// A reading: each word must be the beginning of some word of the contact.
pub(crate) type Words = Vec<String>;

/// A parsed query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContactQuery {
    readings: Vec<Words>,
}

impl ContactQuery {
    /// Parses a query.
    pub fn read(text: &str) -> Result<Self, InvalidQuery> {
        if text.len() > MAX_QUERY_BYTES {
            return Err(InvalidQuery::TooLong);
        }
        let mut joined = Words::new();
        let mut apart = Words::new();
        let mut number = String::new();
        for token in fold(text).split(' ') {
            let found: Vec<&str> = words(token).map(term).collect();
            if found.is_empty() {
                continue;
            }
            if is_number(token) {
                // The zero of `+44 (0)20` is only dialled inside the country.
                let token = token.replace("(0)", "");
                number.extend(token.chars().filter(char::is_ascii_digit));
            } else {
                end_number(&mut number, &mut joined);
                joined.extend(found.iter().map(|word| (*word).to_owned()));
            }
            apart.extend(found.into_iter().map(str::to_owned));
        }
        end_number(&mut number, &mut joined);
        let mut readings = Vec::new();
        for mut reading in [joined, apart] {
            reading.sort();
            reading.dedup();
            if reading.len() > MAX_QUERY_WORDS {
                return Err(InvalidQuery::TooManyWords);
            }
            if !reading.is_empty() && !readings.contains(&reading) {
                readings.push(reading);
            }
        }
        Ok(Self { readings })
    }

    /// The readings of the query, the most likely one first; none if it has no words.
    #[must_use]
    pub fn readings(&self) -> &[Vec<String>] {
        &self.readings
    }

    /// Returns the index of the first reading that matches a contact.
    #[must_use]
    pub fn finds(&self, terms: &ContactTerms) -> Option<usize> {
        let found = |words: &Words| words.iter().all(|word| terms.has(word));
        self.readings.iter().position(found)
    }
}

/// Whether a word of a query may be part of a phone number.
fn is_number(token: &str) -> bool {
    let allowed = |c: char| c.is_ascii_digit() || "+()-./".contains(c);
    token.chars().all(allowed)
}

fn end_number(number: &mut String, words: &mut Words) {
    if !number.is_empty() {
        words.push(term(number).to_owned());
        number.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(text: &str) -> Vec<Vec<String>> {
        ContactQuery::read(text)
            .expect("the query is valid")
            .readings
    }

    #[test]
    fn digits_are_read_as_one_number_and_as_words() {
        assert_eq!(
            readings("+44 (0)20 79"),
            [vec!["442079"], vec!["0", "20", "44", "79"]]
        );
        assert_eq!(readings("020-7946"), [vec!["207946"], vec!["20", "7946"]]);
        assert_eq!(readings("Ada 0207946"), [vec!["207946", "ada"]]);
        assert_eq!(readings("O'Brien, Óscar"), [vec!["brien", "o", "oscar"]]);
        for nothing in ["", "  ", "+", "!? -"] {
            assert!(readings(nothing).is_empty(), "{nothing}");
        }
    }

    #[test]
    fn a_query_has_limits() {
        assert_eq!(
            ContactQuery::read(&"x".repeat(1_025)),
            Err(InvalidQuery::TooLong)
        );
        let many = "a b c d e f g h i j k l m n o p q";
        assert_eq!(ContactQuery::read(many), Err(InvalidQuery::TooManyWords));
    }
}
