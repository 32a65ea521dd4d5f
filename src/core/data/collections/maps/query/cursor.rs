//! The cursor of a query: the position at which its last page has ended.
//!
//! In the ascending order of keys, a cursor is a key, as in all lists.

use grapevine_model::{Collection, EntityId, map::Map};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{MapQuery, ServiceError, SortKey};

/// A cursor must fit into a URL, so the node reads a longer tail from its map again.
const MAX_TAIL_BYTES: usize = 640;

type Digest = [u8; 8];

/// A decoded cursor of a query.
#[derive(Serialize, Deserialize)]
pub struct QueryCursor {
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

/// Returns the cursor of the page that begins after `position`.
pub fn encode_cursor(query: &MapQuery, mut position: SortKey) -> Result<Vec<u8>, ServiceError> {
    let Some(header) = header(query) else {
        return Ok(position.key.into_bytes());
    };
    let long_tail = (position.tail.len() > MAX_TAIL_BYTES).then(|| digest(&position.tail));
    position.tail.truncate(MAX_TAIL_BYTES);
    let cursor = codec::encode(&QueryCursor {
        position,
        long_tail,
    });
    Ok([header, cursor.map_err(ServiceError::internal)?].concat())
}

fn parse(query: &MapQuery, bytes: &[u8]) -> Option<QueryCursor> {
    let Some(header) = header(query) else {
        let position = SortKey::new(&[], str::from_utf8(bytes).ok()?);
        return Some(QueryCursor {
            position,
            long_tail: None,
        });
    };
    codec::decode(bytes.strip_prefix(&header[..])?).ok()
}

impl QueryCursor {
    /// Refuses a cursor of a query with another order.
    pub fn decode(query: &MapQuery, bytes: &[u8]) -> Result<Self, ServiceError> {
        parse(query, bytes).ok_or_else(ServiceError::foreign_cursor)
    }

    /// Returns the map that [`Self::into_position`] must read, if the cursor was shortened.
    pub fn required_map(&self) -> Result<Option<EntityId>, ServiceError> {
        let id = |_| EntityId::new(Collection::Maps, self.position.key.as_str());
        Ok(self.long_tail.map(id).transpose()?)
    }

    /// Returns the position after which the page begins. `map` is the [`Self::required_map`].
    #[must_use]
    pub fn into_position(self, query: &MapQuery, map: Option<&Map<'_>>) -> SortKey {
        let mut position = self.position;
        if let Some(long_tail) = self.long_tail {
            let current = map.map(|map| query.sort_key(&position.key, map));
            match current.filter(|current| digest(&current.tail) == long_tail) {
                Some(current) => position.tail = current.tail,
                // The map has changed. Values with the same beginning repeat, so none is missed.
                None => position.tail.extend(query.is_descending.then_some(u8::MAX)),
            }
        }
        position
    }
}
