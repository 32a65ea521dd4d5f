//! Reads the rows of one topic.

use std::ops::ControlFlow;

use grapevine_model::{EntityId, Topic};
use grapevine_store::{EntityRow, Range, Rows, StoreError, break_if, list_range_reversed};

/// Bounds for message ids: one before the first and one after the last.
pub(crate) const IDS: [&str; 2] = ["0", "g"];

/// Maximum number of deleted messages that one request skips to find out whether topics exist.
pub(crate) const MAX_SKIPPED_MESSAGES: usize = 200_000;

/// Calls `visit` for the messages of a topic, the newest first, and then for its settings. That
/// includes deleted ones. With `before`, it begins below that key.
pub(crate) fn list_newest_first(
    rows: &dyn Rows,
    topic: &Topic,
    before: Option<&str>,
    visit: &mut dyn FnMut(EntityId, EntityRow<'_>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let prefix = topic.prefix();
    let end = format!("{prefix}{}", IDS[1]);
    let range = Range::in_family_of(&topic.settings_id(), &prefix, before.unwrap_or(&end));
    list_range_reversed(rows, &range, visit)
}

/// Returns true if a topic has a message or settings. Each row lowers `budget`. When that is used
/// up, the topic counts as existing.
pub(crate) fn topic_exists(
    rows: &dyn Rows,
    topic: &Topic,
    budget: &mut usize,
) -> Result<bool, StoreError> {
    let mut exists = false;
    list_newest_first(rows, topic, None, &mut |_, row| {
        exists = !row.is_hidden() || *budget == 0;
        *budget = budget.saturating_sub(1);
        break_if(exists)
    })?;
    Ok(exists)
}
