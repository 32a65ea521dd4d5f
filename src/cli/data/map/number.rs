//! Reads numbers as countries write them: `1250.5`, `1,250.50`, `1.250,50` and `1 250,50`.

use std::net::Ipv4Addr;

use serde_json::Number;

/// The characters that separate thousands with either decimal sign.
const SPACES_AND_APOSTROPHES: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];
/// After a `+`, this many digits are a phone number.
const MIN_PHONE_DIGITS: usize = 7;

/// The character before the fraction of a number. The other one may separate thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecimalSign {
    Point,
    Comma,
}

/// Returns the value of `text`. Without a `sign`, the point goes first.
pub(super) fn parse(text: &str, sign: Option<DecimalSign>) -> Option<Number> {
    let Some(sign) = sign else {
        let with_comma = || parse(text, Some(DecimalSign::Comma)).filter(|_| !text.ends_with(','));
        return parse(text, Some(DecimalSign::Point)).or_else(with_comma);
    };
    if let Some(amount) = debit(text) {
        return parse(&format!("-{amount}"), Some(sign));
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-−.,".contains(c)) {
        return None;
    }
    let (decimal, thousands) = match sign {
        DecimalSign::Point => ('.', ','),
        DecimalSign::Comma => (',', '.'),
    };
    if sign == DecimalSign::Point
        && let Some(number) = parse_plain(text)
    {
        return Some(number);
    }
    // Dates are common, and would be copied several times below.
    if text.split(['e', 'E']).next()?.rfind(['-', '/']) > Some(0) {
        return None;
    }
    let text = text.replace('−', "-");
    let (whole, fraction) = text.split_at(text.find(decimal).unwrap_or(text.len()));
    let is_separator = |c: char| c == thousands || SPACES_AND_APOSTROPHES.contains(&c);
    let separator = whole.chars().find(|c| is_separator(*c));
    if separator.is_some_and(|separator| !has_groups(whole, separator))
        || fraction.contains(is_separator)
    {
        return None;
    }
    parse_plain(&(whole.replace(is_separator, "") + &fraction.replace(decimal, ".")))
}

/// Accountants write a negative amount as `8,78-` or `(8.78)`.
fn debit(text: &str) -> Option<&str> {
    let in_brackets = || text.strip_prefix('(')?.strip_suffix(')');
    let amount = text.strip_suffix('-').or_else(in_brackets)?;
    let is_digit = |c: char| c.is_ascii_digit();
    let is_amount = amount.starts_with(is_digit) && amount.ends_with(is_digit);
    (is_amount && amount.contains(['.', ','])).then_some(amount)
}

/// Returns true if `separator` stands between the thousands of `whole`, and nowhere else.
fn has_groups(whole: &str, separator: char) -> bool {
    let unsigned = whole.trim_start_matches(['+', '-']);
    let groups: Vec<&str> = unsigned.split(separator).collect();
    let [first, middle @ .., last] = &groups[..] else {
        return false;
    };
    let have_length = |length| middle.iter().all(|group| group.len() == length);
    groups.iter().all(|group| is_digits(group))
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && last.len() == 3
        // India writes `1,25,000`.
        && (have_length(3) || (have_length(2) && first.len() <= 2 && separator == ','))
}

/// Accepts more than JSON does: `.097`, `+5`, `1.` and `007`.
fn parse_plain(text: &str) -> Option<Number> {
    let whole = text.strip_suffix('.').unwrap_or(text);
    if is_digits(whole.strip_prefix(['+', '-']).unwrap_or(whole)) {
        // An integer beyond 64 bits is never rounded.
        return Number::from_i128(whole.parse().ok()?);
    }
    // This refuses `inf` and `NaN`.
    Number::from_f64(text.parse().ok()?)
}

/// Returns true if `number` says all that `text` says.
pub(super) fn is_lossless(text: &str, number: &Number) -> bool {
    let unsigned = text.trim_start_matches(['+', '-', '−', '(']);
    let has_leading_zero = matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..]);
    let is_phone = text.starts_with('+')
        && !text.contains(['.', ',', 'e', 'E'])
        && text.matches(char::is_numeric).count() >= MIN_PHONE_DIGITS;
    !has_leading_zero
        && !is_phone
        && !is_code(text, number)
        && text.parse::<Ipv4Addr>().is_err()
        && (!number.is_f64() || significant_digits(text) == significant_digits(&number.to_string()))
}

/// `12E3` is more often the code of an article than 12,000.
pub(super) fn is_code(text: &str, number: &Number) -> bool {
    number.is_f64() && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_has_its_readings_with_a_point_and_with_a_comma() {
        for (text, point, comma) in [
            ("1.250", Some(1.25), Some(1250.0)),
            ("1,250", Some(1250.0), Some(1.25)),
            ("0,250", None, Some(0.25)),
            ("1250.500", Some(1250.5), None),
            ("-1.250,50", None, Some(-1250.5)),
            ("1,25,000.5", Some(125_000.5), None),
            ("−10\u{202f}237,65", None, Some(-10237.65)),
            ("1'250.5", Some(1250.5), None),
            ("1 250", Some(1250.0), Some(1250.0)),
            ("1,5E+3", None, Some(1500.0)),
            ("8,78-", None, Some(-8.78)),
            ("(8.78)", Some(-8.78), None),
            ("(30)", None, None),
            ("1,2,3", None, None),
            ("1.2.3", None, None),
            ("114 55", None, None),
            ("030 123 456", None, None),
            ("1 250.000,5", None, None),
            ("1,250.000,5", None, None),
        ] {
            let read = |sign| parse(text, Some(sign)).and_then(|number| number.as_f64());
            let readings = (read(DecimalSign::Point), read(DecimalSign::Comma));
            assert_eq!(readings, (point, comma), "{text}");
        }
    }
}
