//! The cursor of a query: the position at which its last page has ended.
//!
//! In the ascending order of keys, a cursor is a key, as in all lists.

use grapevine_model::{Collection, EntityId, map::Map};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::request::{MapQuery, SortKey};
use crate::{Caller, Service, ServiceError, Session};

/// A cursor must fit into a URL, so the node reads a longer tail from its map again.
const MAX_TAIL_BYTES: usize = 640;

type Digest = [u8; 8];

#[derive(Serialize, Deserialize)]
struct Cursor {
    position: SortKey,
    /// The digest of the whole tail, if `position` has only its beginning.
    long_tail: Option<Digest>,
}

fn digest(bytes: &[u8]) -> Digest {
    let hash = blake3::hash(bytes);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

/// A cursor of another order would skip items, so it names its order. No key has the byte 255.
fn header(query: &MapQuery) -> Option<Vec<u8>> {
    let mut header = vec![u8::MAX, u8::from(query.is_descending)];
    header.extend(digest(
        query.order.as_deref().unwrap_or_default().as_bytes(),
    ));
    (query.order.is_some() || query.is_descending).then_some(header)
}

pub(super) fn encode_cursor(
    query: &MapQuery,
    mut position: SortKey,
) -> Result<Vec<u8>, ServiceError> {
    let Some(header) = header(query) else {
        return Ok(position.key.into_bytes());
    };
    let long_tail = (position.tail.len() > MAX_TAIL_BYTES).then(|| digest(&position.tail));
    position.tail.truncate(MAX_TAIL_BYTES);
    let cursor = codec::encode(&Cursor {
        position,
        long_tail,
    });
    Ok([header, cursor.map_err(ServiceError::internal)?].concat())
}

fn parse(query: &MapQuery, bytes: &[u8]) -> Option<Cursor> {
    let Some(header) = header(query) else {
        let position = SortKey::new(&[], str::from_utf8(bytes).ok()?);
        return Some(Cursor {
            position,
            long_tail: None,
        });
    };
    codec::decode(bytes.strip_prefix(&header[..])?).ok()
}

impl Service {
    pub(super) async fn decode_cursor(
        &self,
        caller: &Caller,
        session: &Session,
        query: &MapQuery,
        cursor: Option<&[u8]>,
    ) -> Result<Option<SortKey>, ServiceError> {
        let Some(bytes) = cursor else {
            return Ok(None);
        };
        let Cursor {
            mut position,
            long_tail,
        } = parse(query, bytes).ok_or_else(ServiceError::foreign_cursor)?;
        if let Some(long_tail) = long_tail {
            let id = EntityId::new(Collection::Maps, position.key.as_str())?;
            let reader = self.read_entity(caller, session, &id).await?;
            let entity = reader.entity(&id)?;
            let current =
                Map::read(&entity, reader.now_ms).map(|map| query.sort_key(id.key(), &map));
            match current.filter(|current| digest(&current.tail) == long_tail) {
                Some(current) => position.tail = current.tail,
                // The map has changed. Values with the same beginning repeat, so none is missed.
                None => position.tail.extend(query.is_descending.then_some(u8::MAX)),
            }
        }
        Ok(Some(position))
    }
}
