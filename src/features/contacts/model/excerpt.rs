//! Quotes a part of an imported file in a report.

/// Maximum number of characters of a file that a problem quotes.
pub(crate) const MAX_EXCERPT_CHARS: usize = 200;

/// Returns the start of some cells or lines as one line for a report.
pub(crate) fn excerpt(parts: &[String]) -> String {
    let filled = parts.iter().filter(|part| !part.is_empty());
    let text = filled
        .flat_map(|part| [", ", part])
        .skip(1)
        .flat_map(str::chars);
    text.map(|c| if c.is_control() { ' ' } else { c })
        .take(MAX_EXCERPT_CHARS)
        .collect()
}
