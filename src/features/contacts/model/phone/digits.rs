//! Finds the digits by which a phone number is searched. A user may type them with the country
//! code, with the leading zero that some countries use for national calls, or without either.

use core::iter::once;

use crate::search::fold::fold;

/// Maximum number of positions within a number at which a search can begin, apart from its start
/// and its national part.
const MAX_STARTS: usize = 4;
/// A search can begin at a run of digits if at least this many digits follow. These are local
/// numbers.
const MIN_TAIL_DIGITS: usize = 6;
/// A number with fewer digits is an extension or a short code, which many people share.
const MIN_DISTINCT_DIGITS: usize = 5;

/// The digits of a phone number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PhoneDigits {
    has_plus: bool,
    digits: String,
    /// The index in `digits` at which each run begins.
    run_starts: Vec<usize>,
}

impl PhoneDigits {
    /// Reads a number as it was written.
    pub(crate) fn new(number: &str) -> Self {
        let mut text = fold(number);
        let has_plus = text.starts_with('+');
        if has_plus && text.contains('(') {
            // The zero of `+44 (0)20` is only dialled inside the country.
            text = text.replacen("(0)", " ", 1);
        }
        let mut digits = String::with_capacity(text.len());
        let mut run_starts = Vec::new();
        let runs = text.split(|c: char| !c.is_ascii_digit());
        for run in runs.filter(|run| !run.is_empty()) {
            run_starts.push(digits.len());
            digits.push_str(run);
        }
        Self {
            has_plus,
            digits,
            run_starts,
        }
    }

    /// Returns the search terms: all digits, then those after the country code, then those from the
    /// start of a run.
    pub(crate) fn readings(&self) -> Vec<&str> {
        let national = self
            .international()
            .and_then(|digits| digits.get(country_digits(digits)..));
        let later_runs = self.run_starts.iter().skip(1);
        let tails = later_runs
            .map(|start| &self.digits[*start..])
            .filter(|tail| tail.len() >= MIN_TAIL_DIGITS)
            .take(MAX_STARTS);
        let mut readings = Vec::new();
        for digits in once(self.digits.as_str()).chain(national).chain(tails) {
            let reading = significant(digits);
            if !reading.is_empty() && !readings.contains(&reading) {
                readings.push(reading);
            }
        }
        readings
    }

    /// Returns the same text for equal numbers; `None` if the number is too short to identify
    /// anybody.
    pub(crate) fn match_key(&self) -> Option<String> {
        (self.digits.len() >= MIN_DISTINCT_DIGITS).then(|| match self.international() {
            Some(digits) => ["+", digits].concat(),
            None => self.digits.clone(),
        })
    }

    /// Returns the digits from the country code on, if the number has one.
    fn international(&self) -> Option<&str> {
        if self.has_plus {
            Some(&self.digits)
        } else {
            self.digits.strip_prefix("00")
        }
    }
}

/// Removes leading zeros, but keeps the last digit.
pub(crate) fn significant(digits: &str) -> &str {
    let trimmed = digits.trim_start_matches('0');
    if trimmed.is_empty() {
        &digits[digits.len().saturating_sub(1)..]
    } else {
        trimmed
    }
}

/// Returns the length of the country code (ITU-T E.164, list of assigned codes).
fn country_digits(digits: &str) -> usize {
    let Some(two) = digits.get(..2) else {
        return digits.len();
    };
    match two.as_bytes() {
        [b'1' | b'7', _] => 1,
        [b'2', b'0' | b'7']
        | [b'3', b'0'..=b'4' | b'6' | b'9']
        | [b'4', b'0' | b'1' | b'3'..=b'9']
        | [b'5', b'1'..=b'8']
        | [b'6', b'0'..=b'6']
        | [b'8', b'1' | b'2' | b'4' | b'6']
        | [b'9', b'0'..=b'5' | b'8'] => 2,
        _ => 3,
    }
}

/// Returns a text that is the same for equal numbers, also for short ones.
pub(crate) fn phone_key(number: &str) -> String {
    let digits = PhoneDigits::new(number);
    digits.match_key().unwrap_or_else(|| fold(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(number: &str) -> Vec<String> {
        let digits = PhoneDigits::new(number);
        digits.readings().into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn a_number_is_found_by_its_international_national_and_local_form() {
        for number in [
            "+44 20 7946 0000",
            "+44 (0)20 7946 0000",
            "0044 20 7946 0000",
        ] {
            assert_eq!(
                readings(number),
                ["442079460000", "2079460000", "79460000"],
                "{number}"
            );
        }
        assert_eq!(readings("020 7946-0000"), ["2079460000", "79460000"]);
        assert_eq!(readings("+442079460000"), ["442079460000", "2079460000"]);
        assert_eq!(
            readings("+1 (212) 555-0100"),
            ["12125550100", "2125550100", "5550100"]
        );
        assert_eq!(
            readings("+358 9 123 4567"),
            ["35891234567", "91234567", "1234567"]
        );
        assert_eq!(readings("none"), [""; 0]);
        assert_eq!(readings("000"), ["0"]);
        assert_eq!(readings("+"), [""; 0]);
        assert_eq!(readings("+4"), ["4"]);
    }

    #[test]
    fn equal_numbers_are_recognized_in_different_notations() {
        let same = |number| PhoneDigits::new(number).match_key();
        assert_eq!(same("+44 20 7946 0000"), same("0044 (20) 7946-0000"));
        assert_eq!(same("+44 20 7946 0000"), same("+44 (0)20 79460000"));
        assert_ne!(same("+44 20 7946 0000"), same("44 20 7946 0000"));
        assert_eq!(same("1234"), None);
    }

    #[test]
    fn a_number_with_many_runs_of_digits_has_a_limited_number_of_search_terms() {
        let number = "1-".repeat(60);
        assert!(readings(&number).len() <= 2 + MAX_STARTS);
    }
}
