//! Lists of names in messages.

/// Joins the names of members for a message. Of a long list, it names only the first ten.
///
/// ```
/// use grapevine_cluster::name_list;
///
/// assert_eq!(name_list(&["a", "b"]), "a, b");
/// assert!(name_list(&["shop"; 200]).ends_with("shop and 190 more"));
/// ```
#[must_use]
pub fn name_list<S: std::borrow::Borrow<str>>(names: &[S]) -> String {
    const MAX_NAMES: usize = 10;
    match names.len().saturating_sub(MAX_NAMES) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..MAX_NAMES].join(", ")),
    }
}
