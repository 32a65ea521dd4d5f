//! Lists conflicts: by collection, then by key, then by field, the latest write first.
//!
//! A cursor is a position in this order, so it stays valid when its conflict is settled.

use std::{cmp::Reverse, ops::ControlFlow, sync::Arc};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use derive_more::Constructor;
use grapevine_api::{ConflictCounts, FieldVersion};
use grapevine_crdt::raw::{Dot, Entity, Rank};
use grapevine_data::{
    Caller, Features, Page, PageBuilder, PageRequest, Reader, ServiceError, to_api,
};
use grapevine_model::{
    Collection, EntityId, Role,
    conflict::{Conflict, ConflictPosition, Version},
    map::{Map, MapConflicts},
    rfc3339, short_hash,
};
use grapevine_store::{Listed, break_if};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{LocalNode, NodeNames, Reads, Session};

/// Maximum number of bytes of a field's name in a cursor. The longest key and the longest name
/// together would not fit a URL.
const MAX_CURSOR_NAME_BYTES: usize = 256;
/// Maximum number of conflicts that are counted in a collection.
const MAX_COUNTED: usize = 1_000;
/// Maximum number of pages that a count reads of a collection. A page can be short or empty.
const MAX_COUNTED_PAGES: usize = 10;

/// Lists the conflicts of maps, and of the collections of features.
#[derive(Constructor)]
pub struct Conflicts {
    local: Arc<LocalNode>,
    reads: Arc<Reads>,
}

impl Conflicts {
    /// Lists the conflicts that the client may see. Without `collection`, it lists those of all
    /// collections that this node can read.
    pub async fn list(
        &self,
        caller: &Caller,
        session: &Session,
        collection: Option<Collection>,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let audited = caller.audit().begin_read("conflicts");
        let audited = audited.with_prefix(collection, &request.prefix);
        audited.record_page(self.read_page(caller, session, collection, request).await)
    }

    async fn read_page(
        &self,
        caller: &Caller,
        session: &Session,
        collection: Option<Collection>,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let after = request.after.as_deref().map(Cursor::decode).transpose()?;
        let resumed = after.as_ref().map(|after| after.id.collection());
        if let Some(collection) = collection {
            caller.rights().check_collection(collection)?;
            self.local.features.require(collection)?;
            if resumed.is_some_and(|resumed| resumed != collection) {
                return Err(ServiceError::foreign_cursor());
            }
        }
        let collections: Vec<_> = Collection::ALL
            .into_iter()
            .filter(|&listed| {
                self.shows_conflicts(caller, listed)
                    && collection.is_none_or(|collection| collection == listed)
                    && resumed.is_none_or(|resumed| resumed <= listed)
            })
            .collect();
        let reader = self.reads.read(caller, session).await?;
        let list = ConflictList::new(&self.local, caller, after).await?;
        reader
            .page(request.limit, move |reader| {
                let mut page = PageBuilder::new(request.limit);
                for &collection in &collections {
                    list.scan(&mut page, reader, collection, &request.prefix)?;
                }
                page.finish()
            })
            .await
    }

    /// Counts the conflicts that the client may see.
    pub async fn counts(
        &self,
        caller: &Caller,
        session: &Session,
    ) -> Result<ConflictCounts, ServiceError> {
        Ok(ConflictCounts {
            contacts: self
                .count_conflicts(caller, session, Collection::Contacts)
                .await?,
            maps: self
                .count_conflicts(caller, session, Collection::Maps)
                .await?,
        })
    }

    async fn count_conflicts(
        &self,
        caller: &Caller,
        session: &Session,
        collection: Collection,
    ) -> Result<u64, ServiceError> {
        if !self.shows_conflicts(caller, collection) {
            return Ok(0);
        }
        let mut count = 0;
        let mut after = None;
        for _ in 0..MAX_COUNTED_PAGES {
            let request = PageRequest {
                prefix: String::new(),
                after,
                limit: MAX_COUNTED - count,
            };
            let page = self
                .read_page(caller, session, Some(collection), request)
                .await?;
            count += page.items.len();
            after = page.next;
            if after.is_none() || count == MAX_COUNTED {
                break;
            }
        }
        Ok(count as u64)
    }

    /// Returns true if `collection` keeps conflicts, and the client may read a part of it.
    fn shows_conflicts(&self, caller: &Caller, collection: Collection) -> bool {
        (collection == Collection::Maps || self.local.features.collection(collection).is_some())
            && caller
                .rights()
                .local_scope()
                .overlaps(Role::Read, collection)
    }

    /// Lists the conflicts of one item, which must exist or have some.
    pub async fn list_item(
        &self,
        caller: &Caller,
        session: &Session,
        id: EntityId,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let after = request.after.as_deref().map(Cursor::decode).transpose()?;
        if after.as_ref().is_some_and(|after| after.id != id) {
            return Err(ServiceError::foreign_cursor());
        }
        let reader = self.reads.read_entity(caller, session, &id).await?;
        let list = ConflictList::new(&self.local, caller, after).await?;
        let audited = caller.audit().begin_read("conflicts").with_entity(&id);
        let page = caller.long_read(move || {
            let mut page = PageBuilder::new(request.limit);
            if list
                .add_item(
                    &mut page,
                    &id,
                    &reader.unaudited_entity(&id)?,
                    reader.now_ms,
                )
                .is_none()
            {
                let detail = format!("there is no such item in {}", id.collection());
                return Err(ServiceError::NotFound(detail));
            }
            page.finish()
        });
        audited.record_page(page.await)
    }
}

/// The conflicts after a cursor.
struct ConflictList {
    features: Features,
    names: NodeNames,
    after: Option<Cursor>,
}

impl ConflictList {
    async fn new(
        local: &LocalNode,
        caller: &Caller,
        after: Option<Cursor>,
    ) -> Result<Self, ServiceError> {
        Ok(Self {
            names: NodeNames::read(local, caller).await?,
            features: local.features.clone(),
            after,
        })
    }

    /// Adds the conflicts of a map, or of an item of a feature. Breaks when the page is complete.
    /// Returns `None` if the item does not exist and has none.
    fn add_item(
        &self,
        page: &mut PageBuilder,
        id: &EntityId,
        entity: &Entity,
        now_ms: u64,
    ) -> Option<ControlFlow<()>> {
        if id.collection() == Collection::Maps {
            let conflicts = MapConflicts::new(entity, now_ms);
            let exists = conflicts.count() > 0 || Map::read(entity, now_ms).is_some();
            let conflicts = conflicts
                .distinct()
                .map(|lost| (Position::new(&lost.position()), move || lost.describe()));
            return exists.then(|| self.add(page, id, conflicts.collect()));
        }
        let conflicts = self
            .features
            .collection(id.collection())?
            .conflicts(entity)?;
        let conflicts = conflicts
            .into_iter()
            .map(|conflict| (Position::new(&conflict.position), move || conflict));
        Some(self.add(page, id, conflicts.collect()))
    }

    /// Adds the conflicts of the keys with `prefix`, until the page is complete.
    fn scan(
        &self,
        page: &mut PageBuilder,
        reader: &Reader,
        collection: Collection,
        prefix: &str,
    ) -> Result<(), ServiceError> {
        let caller = &reader.caller;
        let visit = |page: &mut PageBuilder, id: &EntityId, entity: &Entity| {
            // A cursor can name any key.
            if id.key().starts_with(prefix) && caller.rights().may_see(id) {
                self.add_item(page, id, &reader.visible(id, entity), reader.now_ms)
                    .unwrap_or_else(|| end_item(page, id))?;
                page.count(entity);
            }
            ControlFlow::Continue(())
        };
        let after = self.after.as_ref();
        let after = after.filter(|after| after.id.collection() == collection);
        if let Some(after) = after.filter(|after| after.position != Position::End)
            && visit(page, &after.id, &reader.entity(&after.id)?).is_break()
        {
            return Ok(());
        }
        let ranges = caller.rights().narrow(collection, prefix)?;
        page.fill(
            &ranges,
            after.map(|after| after.id.key()),
            |page, range, listing| {
                let listing = listing.only(Listed::Conflicting);
                Ok(reader.view.list(&listing, &mut |id, entity| {
                    break_if(!range.allows(&id))?;
                    visit(page, &id, &entity)
                })?)
            },
        )
    }

    /// Adds the conflicts of one item. Each is built only if it is on the page.
    fn add(
        &self,
        page: &mut PageBuilder,
        id: &EntityId,
        mut conflicts: Vec<(Position, impl FnOnce() -> Conflict)>,
    ) -> ControlFlow<()> {
        let after = self.after.as_ref().filter(|after| after.id == *id);
        conflicts.sort_by(|(one, _), (other, _)| one.cmp(other));
        for (position, build) in conflicts {
            if after.is_none_or(|after| after.position < position) {
                let cursor = Cursor::encode(id, &position);
                page.take(&cursor, || self.render(id, build()).map(Some))?;
            }
        }
        end_item(page, id)
    }

    fn render(&self, id: &EntityId, conflict: Conflict) -> Result<Vec<u8>, ServiceError> {
        let field_version = |version: Version| FieldVersion {
            value: version.value,
            deleted: version.deleted,
            replica: Some(version.replica.to_string()),
            node: self.names.get(version.replica),
            author: version.author,
            at: Some(rfc3339(version.at)),
        };
        let removal = FieldVersion {
            deleted: true,
            ..FieldVersion::default()
        };
        to_api::json(&grapevine_api::Conflict {
            id: conflict.id,
            collection: id.collection().name().to_owned(),
            key: id.key().to_owned(),
            path: to_api::path(&conflict.field, &conflict.members),
            field: conflict.field,
            element: conflict.element,
            lost: field_version(conflict.lost),
            shown: conflict.winner.map_or(removal, field_version),
        })
    }
}

/// Counts an item as read, also if it has no conflict.
fn end_item(page: &mut PageBuilder, id: &EntityId) -> ControlFlow<()> {
    page.take(&Cursor::encode(id, &Position::End), || Ok(None))
}

/// A position among the conflicts of one item, short enough for a cursor.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Position {
    At {
        name_prefix: Vec<u8>,
        /// Orders the long names that have the same prefix.
        name_hash: [u8; 16],
        order: Reverse<(Rank, Dot)>,
    },
    /// After all conflicts.
    End,
}

impl Position {
    fn new(position: &ConflictPosition) -> Self {
        let name = position.attribute.as_bytes();
        Self::At {
            name_prefix: name[..name.len().min(MAX_CURSOR_NAME_BYTES)].to_vec(),
            name_hash: short_hash(name).to_be_bytes(),
            order: position.order,
        }
    }
}

/// The end of a page.
struct Cursor {
    id: EntityId,
    position: Position,
}

impl Cursor {
    fn encode(id: &EntityId, position: &Position) -> String {
        let bytes = codec::encode(&(id.collection(), position))
            .expect("a position is far smaller than the limit of the codec");
        format!("{}:{}", BASE64_URL_SAFE_NO_PAD.encode(bytes), id.key())
    }

    fn decode(text: &str) -> Result<Self, ServiceError> {
        let cursor = text.split_once(':').and_then(|(encoded, key)| {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?;
            let (collection, position): (Collection, Position) = codec::decode(&bytes).ok()?;
            let id = EntityId::new(collection, key).ok()?;
            Some(Self { id, position })
        });
        cursor.ok_or_else(ServiceError::foreign_cursor)
    }
}
