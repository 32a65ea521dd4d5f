//! The amount by which `incr` changes a number.

/// Parses the amount for a counter.
pub(super) fn for_counter(text: &str) -> Result<i128, String> {
    parse(text, u64::MAX)
}

/// Parses the amount for a key-value or a field.
pub(super) fn for_number(text: &str) -> Result<i64, String> {
    parse(text, i64::MAX.unsigned_abs())
}

fn parse<T: TryFrom<i128>>(text: &str, max: u64) -> Result<T, String> {
    text.parse::<i128>()
        .ok()
        .filter(|amount| (1..=u128::from(max)).contains(&amount.unsigned_abs()))
        .and_then(|amount| T::try_from(amount).ok())
        .ok_or_else(|| format!("use a whole number from -{max} to {max}, but not 0"))
}
