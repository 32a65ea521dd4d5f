//! Writes one item of a dump with requests of its own.

use std::time::Duration;

use anyhow::bail;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_client::{Client, ClientError, Condition, Fields, ProblemKind};
use grapevine_model::map::{FieldValue, escape_fields};
use serde_json::{Value, value::RawValue};

use super::writes::{Overview, Write, metadata, unchecked_map};
use crate::backup::dump::lines::Item;

pub(super) async fn write(client: &Client, item: &Item, overview: &Overview) -> anyhow::Result<()> {
    let Some((write, ttl_s)) = Write::read(item, overview)? else {
        return Ok(());
    };
    let raw_data = client.raw_data();
    let name = item.name();
    match write {
        Write::Contact { fields, card } => {
            raw_data.put_contact(name, &fields).await?;
            if let Some(card) = card {
                raw_data.put_card_data(name, &card).await?;
            }
        }
        Write::Counter(edits) => {
            for result in client.merge(&edits).await? {
                if result.is_refused() {
                    bail!("{}", result.why.unwrap_or(result.status));
                }
            }
            if let Some(ttl) = ttl_s.map(Duration::from_secs) {
                match client.counters().expire(name, ttl.into()).await {
                    // It was deleted after an earlier load.
                    Err(error) if error.is(ProblemKind::NotFound) => {}
                    result => drop(result?),
                }
            }
        }
        Write::KeyValue {
            content_type,
            encoding,
            value,
        } => {
            let bytes = if encoding == "base64" {
                STANDARD.decode(value)?
            } else {
                value.into()
            };
            raw_data
                .put_kv(name, content_type, bytes.into(), ttl_s)
                .await?;
        }
        Write::Map(fields) => put_map(client, name, fields, ttl_s).await?,
        Write::Set(members) => drop(client.sets().add_with_ttl(name, members, ttl_s).await?),
        Write::Topic {
            retain_count,
            retain_seconds,
        } => {
            raw_data
                .put_topic(name, retain_count, retain_seconds)
                .await?;
        }
        Write::Post { topic, message } => {
            let key = format!("load/{name}");
            client.topics().post_message(topic, &message, &key).await?;
        }
        Write::Metadata(item) => load_metadata(client, item).await?,
        Write::Schema(text) => {
            let schema: &RawValue = serde_json::from_str(text)?;
            client.schemas().put(name, &schema).await?;
        }
    }
    Ok(())
}

async fn load_metadata(client: &Client, item: Value) -> Result<(), ClientError> {
    let results = client.raw_data().load_metadata(&[item]).await?;
    results.into_iter().collect()
}

/// Stores a map. One that is too large for a request is sent field by field.
async fn put_map(
    client: &Client,
    key: &str,
    fields: &Fields,
    ttl_s: Option<u64>,
) -> Result<(), ClientError> {
    match put_fields(client, key, &escape_fields(fields.clone()), ttl_s).await {
        Err(error) if error.problem().is_some_and(|problem| problem.status == 413) => {}
        whole => return whole,
    }
    for (index, (name, value)) in fields.iter().enumerate() {
        let field = Fields::from_iter([(name.clone(), FieldValue::escape_in_patch(value.clone()))]);
        if index == 0 {
            put_fields(client, key, &field, ttl_s).await?;
            continue;
        }
        let item = metadata("maps", key, "fields", field.clone().into());
        if !load_unchecked(client, item, &field).await? {
            client
                .maps()
                .patch_minimal(key, &field, &Condition::None)
                .await?;
        }
    }
    Ok(())
}

async fn put_fields(
    client: &Client,
    key: &str,
    fields: &Fields,
    ttl_s: Option<u64>,
) -> Result<(), ClientError> {
    if load_unchecked(client, unchecked_map(key, fields.clone(), ttl_s), fields).await? {
        return Ok(());
    }
    client
        .maps()
        .put_minimal(key, fields, ttl_s, &Condition::None)
        .await
}

/// Writes the `fields` in `item` without schemas and stamps. Returns false if the token is no
/// admin's, or if a single field fits only into an ordinary request.
async fn load_unchecked(
    client: &Client,
    item: Value,
    fields: &Fields,
) -> Result<bool, ClientError> {
    match load_metadata(client, item).await {
        Err(error) if error.is(ProblemKind::Forbidden) => Ok(false),
        Err(error) if error.is(ProblemKind::TooLarge) && fields.len() == 1 => Ok(false),
        result => result.map(|()| true),
    }
}
