//! Finds the digits by which a phone number is searched. A user may type them with the country
//! code, with the leading zero that some countries use for national calls, or without either.

use super::fold::fold;

/// Maximum number of positions within a number at which a search can begin, apart from its start
/// and its national part.
const MAX_STARTS: usize = 4;
/// A search can begin at a group of digits if at least this many digits follow. These are local
/// numbers.
const MIN_TAIL_DIGITS: usize = 6;
/// A number with fewer digits is an extension or a short code, which many people share.
const MIN_DISTINCT_DIGITS: usize = 5;

/// The search terms of a phone number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PhoneDigits {
    /// All digits, then those after the country code, then those from the start of a group of
    /// digits.
    pub(super) readings: Vec<String>,
    /// The same text for equal numbers; `None` if the number is too short to identify anybody.
    pub(super) match_key: Option<String>,
}

impl PhoneDigits {
    /// Reads a number as it was written.
    pub(super) fn new(number: &str) -> Self {
        let mut text = fold(number);
        let plus = text.starts_with('+');
        if plus && text.contains('(') {
            // The zero of `+44 (0)20` is only dialled inside the country.
            text = text.replacen("(0)", " ", 1);
        }
        let mut digits = String::with_capacity(text.len());
        let mut starts = Vec::new();
        let groups = text.split(|c: char| !c.is_ascii_digit());
        for group in groups.filter(|group| !group.is_empty()) {
            starts.push(digits.len());
            digits.push_str(group);
        }
        let international = match (plus, digits.strip_prefix("00")) {
            (true, _) => Some(digits.as_str()),
            (false, abroad) => abroad,
        };
        let mut readings = Vec::new();
        let mut add = |digits: &str| {
            let digits = significant(digits);
            if !digits.is_empty() && !readings.iter().any(|known| known == digits) {
                readings.push(digits.to_owned());
            }
        };
        add(&digits);
        if let Some(digits) = international {
            add(&digits[country_digits(digits).min(digits.len())..]);
        }
        let tails = starts.iter().skip(1).map(|start| &digits[*start..]);
        tails
            .filter(|tail| tail.len() >= MIN_TAIL_DIGITS)
            .take(MAX_STARTS)
            .for_each(&mut add);
        let same = international.map_or_else(|| digits.clone(), |digits| ["+", digits].concat());
        Self {
            readings,
            match_key: (digits.len() >= MIN_DISTINCT_DIGITS).then_some(same),
        }
    }
}

/// Removes leading zeros, but keeps the last digit.
pub(super) fn significant(digits: &str) -> &str {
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
pub(super) fn phone_key(number: &str) -> String {
    let digits = PhoneDigits::new(number);
    digits.match_key.unwrap_or_else(|| fold(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(number: &str) -> Vec<String> {
        PhoneDigits::new(number).readings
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
        let same = |number| PhoneDigits::new(number).match_key;
        assert_eq!(same("+44 20 7946 0000"), same("0044 (20) 7946-0000"));
        assert_eq!(same("+44 20 7946 0000"), same("+44 (0)20 79460000"));
        assert_ne!(same("+44 20 7946 0000"), same("44 20 7946 0000"));
        assert_eq!(same("1234"), None);
    }

    #[test]
    fn a_number_with_many_groups_has_a_limited_number_of_search_terms() {
        let number = "1-".repeat(60);
        assert!(readings(&number).len() <= 2 + MAX_STARTS);
    }
}
