//! Converts values of the data model into the types of the API.

use grapevine_api::{Counter, Message, Tally, TopicSettings, WinningEdit};
use grapevine_crdt::raw::{PnCounterView, TallyCount, Timestamp};
use grapevine_model::{self as model, MessageDraft, MessageId, Retention, Topic, rfc3339};
use serde::Serialize;

use crate::ServiceError;

pub(crate) fn counter(name: &str, counter: &PnCounterView<'_>) -> Counter {
    Counter {
        key: name.to_owned(),
        value: counter.value(),
        expires_at: counter.expires_ms().map(time),
    }
}

pub(crate) fn tally(tally: TallyCount<'_>) -> Tally {
    Tally {
        writer: tally.writer.to_owned(),
        value: tally.count,
        counted: tally.counted,
    }
}

pub(crate) fn message(draft: MessageDraft, topic: &Topic, id: MessageId) -> Message {
    Message {
        id: id.to_string(),
        topic: topic.name().to_owned(),
        author: draft.author,
        body: draft.body,
        at: rfc3339(id.time()),
        encoding: draft.is_base64.then(|| "base64".to_owned()),
        channel: draft.channel,
    }
}

pub(crate) fn topic_settings(retention: Retention, topic: &Topic) -> TopicSettings {
    TopicSettings {
        key: topic.name().to_owned(),
        retain_count: retention.count,
        retain_seconds: retention.seconds,
        messages: None,
    }
}

/// Returns the path of a nested value: its field, and then the members of objects.
#[must_use]
pub fn path(field: &str, members: &[String]) -> Vec<String> {
    [&[field.to_owned()], members].concat()
}

/// Describes a later edit that has won against an offline edit.
#[must_use]
pub fn winning_edit(edit: &model::WinningEdit) -> WinningEdit {
    WinningEdit {
        field: edit.field.clone(),
        path: path(&edit.field, &edit.members),
        value: edit.value.clone(),
        at: edit.at.clone(),
        by: edit.by.clone(),
    }
}

/// Encodes an item of a page.
pub fn json(item: &impl Serialize) -> Result<Vec<u8>, ServiceError> {
    serde_json::to_vec(item).map_err(ServiceError::internal)
}

/// Formats milliseconds since 1970.
#[must_use]
pub fn time(unix_ms: u64) -> String {
    rfc3339(Timestamp::from_unix_ms(unix_ms))
}
