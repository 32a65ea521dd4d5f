//! Reads dates with four digits for the year, and writes them as ISO 8601 does. A date with a local
//! time or with two digits for the year is no date here, because it would lose or gain a part.

use clap::ValueEnum;
use time::{Date, Month, PrimitiveDateTime, macros::format_description};

/// The order of day and month in a date such as `03/04/2020`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum DayOrder {
    /// The day first
    Dmy,
    /// The month first
    Mdy,
}

/// Returns the date in ISO 8601. Without an `order`, the day goes first if it can.
pub(super) fn parse(text: &str, order: Option<DayOrder>) -> Option<String> {
    let Some(order) = order else {
        return parse(text, Some(DayOrder::Dmy)).or_else(|| parse(text, Some(DayOrder::Mdy)));
    };
    // This is the length of `1.2.2020` up to that of a time with its milliseconds.
    let has_year = || {
        text.split(|c: char| !c.is_ascii_digit())
            .any(|digits| digits.len() == 4)
    };
    if !(8..=23).contains(&text.len()) || !has_year() {
        return None;
    }
    let iso = format_description!("[year]-[month]-[day]");
    if text.len() == 10 && Date::parse(text, iso).is_ok() {
        return Some(text.to_owned());
    }
    let with_time = format_description!(
        version = 2,
        "[year]-[month]-[day]T[hour]:[minute]:[second][optional [.[subsecond]]]"
    );
    if text.contains(':') {
        let time = PrimitiveDateTime::parse(text, with_time);
        return time.is_ok().then(|| text.to_owned());
    }
    let has_words = text.contains(char::is_alphabetic);
    let separator = text.chars().find(|c| "./-".contains(*c));
    let parts: Vec<&str> = if has_words {
        let parts = text.split(['.', '/', '-', ',', ' ']);
        parts.filter(|part| !part.is_empty()).collect()
    } else {
        let parts = text.strip_suffix('.').unwrap_or(text).split(separator?);
        parts.map(str::trim_start).collect()
    };
    let (year, month, day) = match parts[..] {
        [year, month, day] if number(year, 4).is_some() => (year, month, day),
        [month, day, year] if has_words && named_month(month).is_some() => (year, month, day),
        [day, month, year] if has_words || separator == Some('.') || order == DayOrder::Dmy => {
            (year, month, day)
        }
        [month, day, year] => (year, month, day),
        _ => return None,
    };
    let small = |text: &str| u8::try_from(number(text, 1).or_else(|| number(text, 2))?).ok();
    let month = named_month(month).or_else(|| Month::try_from(small(month)?).ok())?;
    let date = Date::from_calendar_date(number(year, 4)?, month, small(day)?);
    Some(date.ok()?.to_string())
}

fn number(text: &str, digits: usize) -> Option<i32> {
    let fits = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| fits)
}

/// Reads an English name, or three or more of its first letters.
fn named_month(text: &str) -> Option<Month> {
    if text.len() < 3 {
        return None;
    }
    let mut months = (0..12).map(|index| Month::January.nth_next(index));
    months.find(|month| {
        let name = month.to_string();
        let start = name.get(..text.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slashes_and_dashes_leave_the_order_open() {
        let readings = |text| [DayOrder::Dmy, DayOrder::Mdy].map(|order| parse(text, Some(order)));
        let [april, march] = ["2020-04-03", "2020-03-04"].map(|day| Some(day.to_owned()));
        for text in [
            "3.4.2020",
            "3. 4. 2020",
            "2020/4/3",
            "3-Apr-2020",
            "April 3, 2020",
        ] {
            assert_eq!(readings(text), [april.clone(), april.clone()], "{text}");
        }
        for text in ["03/04/2020", "3-4-2020"] {
            assert_eq!(readings(text), [april.clone(), march.clone()], "{text}");
        }
        for text in [
            "03.04.20",
            "3.4.2020 14:30",
            "31.2.2020",
            "12.31.2020",
            "3.4-2020",
        ] {
            assert_eq!(readings(text), [None, None], "{text}");
        }
    }
}
