//! Writes the [`Metadata`] of a dump.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_api::Tally;
use grapevine_crdt::raw::{Fence, OrMapView, PnCounterView, Seq};
use grapevine_model::{
    Collection, EntityId, IdempotencyRecord, MessageDraft, PostRecord, TOKEN_LIMIT,
};

use crate::{
    Features, Lifetime, MAX_TTL_S, MapCommand, Metadata, Preconditions, RecordJudge, ServiceError,
    data::topics::commands::{message_draft, message_id},
    fencing::checks::check_lease_text,
    write::{CommandWriter, Reply, writer::whole_key},
};

pub(crate) fn load(
    id: &EntityId,
    data: Metadata,
    features: &Features,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let now_ms = writer.context.now_ms;
    let write_again = |writer: &mut CommandWriter<'_, '_>| {
        writer.write(id, |edit| Ok((whole_key(id, edit, now_ms)?, ())))
    };
    match (id.collection(), data) {
        (Collection::Counters, Metadata::Counter { epoch, tallies }) => {
            load_counter(id, epoch, &tallies, writer)?;
        }
        (Collection::Kv | Collection::Maps, Metadata::Latest) => write_again(writer)?,
        (Collection::Kv | Collection::Maps, Metadata::Binding { lease, token }) => {
            if writer.entity(id)?.binding().is_none() {
                writer.fence = Some(fence(&lease, token)?);
                write_again(writer)?;
            }
        }
        (Collection::Maps, Metadata::Map { fields, ttl_s }) => {
            let lifetime = Lifetime::Set(ttl_s.map(|ttl_s| now_ms + ttl_s.min(MAX_TTL_S) * 1_000));
            load_map(id, MapCommand::Put { fields, lifetime }, writer)?;
        }
        (Collection::Maps, Metadata::Fields(patch)) => {
            let lifetime = Lifetime::Keep;
            load_map(id, MapCommand::Patch { patch, lifetime }, writer)?;
        }
        (Collection::Topics, Metadata::Message(message)) => {
            let draft = message_draft(&message_id(id)?.0, message)?;
            if writer.entity(id)?.is_empty() {
                writer.write(id, |edit| Ok((vec![draft.post(edit.dot, edit.time)], ())))?;
            }
        }
        (
            Collection::Topics,
            Metadata::Post {
                request,
                is_transient,
            },
        ) => load_post(id, request, is_transient, writer)?,
        (Collection::IdempotencyKeys, Metadata::Request(record))
            if IdempotencyRecord::is_valid_id(id) =>
        {
            load_request(id, &record, writer)?;
        }
        (collection, Metadata::Attributes(encoded)) => {
            let rules = features.collection(collection).ok_or_else(invalid)?;
            let attributes = encoded
                .into_iter()
                .map(|(name, text)| Ok((name, decode(&text)?)));
            rules.load_metadata(id, attributes.collect::<Result<_, ServiceError>>()?, writer)?;
        }
        _ => return Err(invalid()),
    }
    Ok(Reply::Done)
}

fn load_map(
    id: &EntityId,
    command: MapCommand,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let no_rules = RecordJudge::default();
    command.run(id, &Preconditions::default(), &no_rules, writer)
}

fn load_counter(
    id: &EntityId,
    epoch: u64,
    tallies: &[Tally],
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let now_ms = writer.context.now_ms;
    if epoch > 0 && writer.entity(id)?.is_empty() {
        writer.replace(id, epoch, &mut |edit| {
            Ok(OrMapView::new(edit.entity)
                .write(edit.dot, edit.time, now_ms)
                .touch()
                .finish())
        })?;
    }
    if tallies
        .iter()
        .any(|tally| tally.writer.is_empty() || tally.counted > tally.value)
    {
        return Err(invalid());
    }
    writer.write(id, |edit| {
        let cancelled = tallies
            .iter()
            .map(|tally| (&*tally.writer, tally.value - tally.counted));
        let counter = PnCounterView::new(edit.entity, now_ms);
        Ok((
            counter.restore_cancelled_tallies(cancelled, edit.dot, edit.time),
            (),
        ))
    })?;
    writer.write(id, |edit| {
        let counts = tallies.iter().map(|tally| (&*tally.writer, tally.value));
        let counter = PnCounterView::new(edit.entity, now_ms);
        Ok((counter.restore_tallies(counts, edit.dot, edit.time), ()))
    })
}

fn load_post(
    id: &EntityId,
    request: Option<[u8; 16]>,
    is_transient: bool,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let entity = writer.entity(id)?;
    // The dump lacks a message that was posted while it ran.
    let Some(mut draft) = MessageDraft::read(&entity) else {
        return Ok(());
    };
    if is_transient && MessageDraft::transient_since_ms(&entity).is_none() {
        writer.write(id, |edit| {
            Ok((vec![MessageDraft::mark_transient(edit.dot, edit.time)], ()))
        })?;
    }
    let (topic, message) = message_id(id)?;
    if let Some(record_id) = request.map(|request| topic.request_id(&request))
        && writer.entity(&record_id)?.is_empty()
    {
        let record = PostRecord {
            id: message,
            digest: draft.digest(),
        };
        writer.write(&record_id, |edit| {
            Ok((vec![record.put(edit.dot, edit.time)], ()))
        })?;
        draft.request = request;
        writer.write(id, |edit| Ok((vec![draft.post(edit.dot, edit.time)], ())))?;
    }
    Ok(())
}

fn load_request(
    id: &EntityId,
    encoded: &str,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let mut record = IdempotencyRecord::from_dump(&decode(encoded)?).ok_or_else(invalid)?;
    // The count is a part of the loaded value. Every vector covers this dot, and no slot has it.
    if let Some(count) = &mut record.count {
        count.acceptance.dot.seq = Seq::ZERO;
    }
    if writer.entity(id)?.is_empty() {
        writer.write(id, |edit| Ok((vec![record.put(edit.dot, edit.time)], ())))?;
    }
    Ok(())
}

pub(crate) fn fence(lease: &str, token: u64) -> Result<Fence, ServiceError> {
    let is_valid = check_lease_text("lease", lease).is_ok() && (1..TOKEN_LIMIT).contains(&token);
    is_valid
        .then(|| Fence::new(lease.to_owned(), token))
        .ok_or_else(invalid)
}

fn decode(text: &str) -> Result<Vec<u8>, ServiceError> {
    STANDARD.decode(text).map_err(|_| invalid())
}

pub(crate) fn invalid() -> ServiceError {
    ServiceError::invalid("data", "data is not valid metadata of this collection")
}
