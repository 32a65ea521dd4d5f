//! The typed handle on the service of a node. Like a protocol, it only translates.

#[cfg(feature = "contacts")]
mod contacts;

use std::{collections::VecDeque, sync::Arc};

use grapevine_api::{
    Change, ClusterLayout, MapEntry, Message, MessageBody, MessageOrder, Page, RebalanceBody,
    RebalancePlan, SetEntry, WriteConcern,
};
use grapevine_model::{
    Collection, Direction, EntityId, Topic, map,
    set::{Member, SetKey, member_of_json},
};
use grapevine_service::{
    Caller, ChangeItem, Command, CounterCommand, Event, Filter, KvCommand, Listener,
    MAX_PAGE_LIMIT, MapCommand, PageRequest, Preconditions, Reader, Reply, Service, ServiceError,
    Session, SetCommand, Write,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::NodeCore;

type Result<T> = core::result::Result<T, ServiceError>;

/// Reads and writes the data of a node in the same process. It is cheap to clone, and has all
/// rights.
///
/// A write returns when it is durable on as many replicas as its write concern needs: by default,
/// on one. The limits and errors are those of the HTTP API.
///
/// A list comes in pages of at most 1,000 items. Pass `None` as `cursor` for the first page, and
/// its `next` for the page after it.
#[derive(Clone)]
pub struct Handle {
    service: Arc<Service>,
    #[cfg(feature = "contacts")]
    contacts: Option<Arc<grapevine_contacts::Contacts>>,
    caller: Caller,
    /// `None` stands for the setting of the node.
    concern: Option<WriteConcern>,
}

impl NodeCore {
    /// Returns a handle on the data. Drop all handles before you open the directory again.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle {
            service: Arc::clone(&self.service),
            #[cfg(feature = "contacts")]
            contacts: self.features.contacts.clone(),
            caller: self.service.admit_owner(),
            concern: None,
        }
    }
}

impl Handle {
    /// Spreads the partitions over the members. They move in the background.
    pub async fn rebalance(&self, body: &RebalanceBody) -> Result<RebalancePlan> {
        grapevine_rebalance::rebalance(&self.service, &self.caller, body).await
    }

    /// Returns the partitions of each member.
    pub async fn layout(&self) -> Result<ClusterLayout> {
        grapevine_rebalance::cluster_layout(&self.service, &self.caller).await
    }

    /// Returns a handle whose writes have this write concern. If too few replicas confirm a write
    /// in time, the error is [`ServiceError::Unconfirmed`], and the write is not undone.
    #[must_use]
    pub fn with_write_concern(&self, concern: WriteConcern) -> Self {
        Self {
            concern: Some(concern),
            ..self.clone()
        }
    }

    /// Returns the value of a counter. One that was never changed stands at 0.
    pub async fn counter(&self, name: &str) -> Result<i128> {
        let id = id(Collection::Counters, name)?;
        Ok(self.read_entity(&id).await?.counter(&id)?.value)
    }

    /// Lists the names and values of the counters whose names begin with `prefix`.
    pub async fn counters(
        &self,
        prefix: &str,
        cursor: Option<String>,
    ) -> Result<Page<(String, i128)>> {
        let (reader, request) = (self.reader().await?, page_request(prefix, cursor));
        decode(
            reader
                .counters(request, |it| encode(&(&it.name, it.value)))
                .await?,
        )
    }

    /// Adds `by`, which may be negative, to a counter. Returns its new value on this node.
    pub async fn increment(&self, name: &str, by: i64) -> Result<i128> {
        let direction = if by < 0 {
            Direction::Decrement
        } else {
            Direction::Increment
        };
        let count = CounterCommand::Count {
            direction,
            by: by.unsigned_abs(),
            key: None,
            expires_ms: None,
        };
        let Reply::Counter(counter) = self.write(id(Collection::Counters, name)?, count).await?
        else {
            return Err(ServiceError::internal("the reply is not a counter"));
        };
        Ok(counter.value)
    }

    /// Returns the bytes of a key-value, if it exists.
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let id = id(Collection::Kv, key)?;
        let reader = self.read_entity(&id).await?;
        reader.value(&id, |value| Some(value?.bytes.into_owned()))
    }

    /// Lists the keys of the key-values that begin with `prefix`.
    pub async fn keys(&self, prefix: &str, cursor: Option<String>) -> Result<Page<String>> {
        let (reader, request) = (self.reader().await?, page_request(prefix, cursor));
        decode(reader.values(request, |key, _| encode(&key)).await?)
    }

    /// Stores a key-value. With `ttl_s`, it expires after so many seconds.
    pub async fn put(
        &self,
        key: &str,
        content_type: &str,
        bytes: &[u8],
        ttl_s: Option<u64>,
    ) -> Result<()> {
        let put = self.service.put_value(content_type, bytes, ttl_s)?;
        self.write(id(Collection::Kv, key)?, put).await.map(drop)
    }

    /// Deletes a key-value.
    pub async fn delete(&self, key: &str) -> Result<()> {
        self.write(id(Collection::Kv, key)?, KvCommand::Delete)
            .await
            .map(drop)
    }

    /// Returns the fields of a map, if it exists.
    pub async fn map(&self, key: &str) -> Result<Option<Map<String, Value>>> {
        let id = id(Collection::Maps, key)?;
        let reader = self.read_entity(&id).await?;
        optional(reader.map(&id, |map| Ok(map.to_json())))
    }

    /// Lists the maps whose keys begin with `prefix`.
    pub async fn maps(&self, prefix: &str, cursor: Option<String>) -> Result<Page<MapEntry>> {
        let (reader, request) = (self.reader().await?, page_request(prefix, cursor));
        decode(reader.maps(request, encode).await?)
    }

    /// Changes or creates a map by a JSON merge patch (RFC 7396). A null deletes its field.
    pub async fn patch_map(&self, key: &str, patch: Map<String, Value>) -> Result<()> {
        // A forwarded patch is parsed again, so the check of its replica would come too late.
        patch.values().try_for_each(|it| map::check_value(it, 0))?;
        let patch = MapCommand::Patch {
            patch,
            expires_ms: None,
        };
        self.write(id(Collection::Maps, key)?, patch)
            .await
            .map(drop)
    }

    /// Deletes a map, if it exists.
    pub async fn delete_map(&self, key: &str) -> Result<()> {
        optional(
            self.write(id(Collection::Maps, key)?, MapCommand::Delete)
                .await,
        )
        .map(drop)
    }

    /// Lists the sets whose keys begin with `prefix`.
    pub async fn sets(&self, prefix: &str, cursor: Option<String>) -> Result<Page<SetEntry>> {
        let (reader, request) = (self.reader().await?, page_request(prefix, cursor));
        decode(reader.sets(request, encode).await?)
    }

    /// Lists the members of the set `key`.
    pub async fn members(&self, key: &str, cursor: Option<String>) -> Result<Page<Vec<u8>>> {
        let (reader, request) = (self.reader().await?, page_request("", cursor));
        let bytes = |member: &Member| Ok(member.bytes.clone().unwrap_or_default());
        let page = reader.members(SetKey::new(key)?, request, bytes).await?;
        Ok(Page {
            items: page.items,
            next: page.next,
        })
    }

    /// Returns true if the set `key` has this member.
    pub async fn has_member(&self, key: &str, member: &str) -> Result<bool> {
        let (set, member) = (SetKey::new(key)?, member.as_bytes());
        let reader = self.read_entity(&set.member_id(member)).await?;
        reader.has_member(&set, member)
    }

    /// Adds a member to the set `key`.
    pub async fn add_member(&self, key: &str, member: &str) -> Result<()> {
        let (set, member) = (SetKey::new(key)?, member_of_json(member.into())?);
        self.write(set.id(), SetCommand::Add(set, vec![member]))
            .await
            .map(drop)
    }

    /// Removes a member from the set `key`.
    pub async fn remove_member(&self, key: &str, member: &str) -> Result<()> {
        let set = SetKey::new(key)?;
        self.write(set.id(), SetCommand::Remove(set, vec![member.into()]))
            .await
            .map(drop)
    }

    /// Posts a message to a topic, and returns it with its id and time.
    pub async fn post(&self, topic: &str, message: MessageBody) -> Result<Message> {
        let post = self
            .service
            .post_message(&Topic::new(topic)?, message, None)?;
        let Reply::Message(message) = self.write(post.id, post.command).await? else {
            return Err(ServiceError::internal("the reply is not a message"));
        };
        Ok(message)
    }

    /// Lists the messages of a topic, the oldest first. The order is the same on every node.
    pub async fn messages(&self, topic: &str, cursor: Option<String>) -> Result<Page<Message>> {
        let (reader, request) = (self.reader().await?, page_request("", cursor));
        let messages = reader.messages(
            Topic::new(topic)?,
            None,
            MessageOrder::Oldest,
            request,
            encode,
        );
        decode(messages.await?)
    }

    /// Watches all changes from now on, wherever they were written.
    pub async fn watch(&self) -> Result<Watcher> {
        let listener =
            Arc::clone(&self.service).watch(self.caller.clone(), Filter::default(), None);
        Ok(Watcher {
            listener: listener.await?,
            pending: VecDeque::new(),
        })
    }

    async fn read_entity(&self, id: &EntityId) -> Result<Reader> {
        let session = Session::default();
        self.service.read_entity(&self.caller, &session, id).await
    }

    async fn reader(&self) -> Result<Reader> {
        self.service.read(&self.caller, &Session::default()).await
    }

    async fn write(&self, id: EntityId, command: impl Into<Command>) -> Result<Reply> {
        let write = Write {
            id,
            command: command.into(),
            preconditions: Preconditions::default(),
        };
        let tracker = self.service.write_tracker(self.concern);
        let own = tracker.map(|it| self.caller.clone().with_tracker(Some(it)));
        let caller = own.as_ref().unwrap_or(&self.caller);
        let result = self.service.write(caller, Session::default(), write).await;
        // A deletion of a missing entity counts as success.
        if let Ok(_) | Err(ServiceError::NotFound(_)) = result {
            self.service.confirm(caller).await?;
        }
        Ok(result?.0)
    }
}

/// A stream of changes: see [`Handle::watch`].
pub struct Watcher {
    listener: Listener,
    pending: VecDeque<ChangeItem>,
}

impl Watcher {
    /// Waits for the next change. Returns `None` when the node stops.
    ///
    /// If the program reads too slowly, the error is [`ServiceError::Unavailable`]. Changes are
    /// then missing: watch again, and read the data again.
    pub async fn next(&mut self) -> Result<Option<Change>> {
        loop {
            if let Some(item) = self.pending.pop_front() {
                return serde_json::from_slice(&item.json).map_err(ServiceError::internal);
            }
            match self.listener.next().await {
                Event::Changes(changes) => self.pending.extend(changes.items.iter().cloned()),
                Event::Heartbeat => {}
                Event::Overflow => {
                    return Err(ServiceError::Unavailable(
                        "the watcher was too slow".to_owned(),
                    ));
                }
                Event::End => return Ok(None),
            }
        }
    }
}

fn id(collection: Collection, key: &str) -> Result<EntityId> {
    EntityId::new(collection, key).map_err(|error| ServiceError::key("key", error))
}

fn page_request(prefix: &str, cursor: Option<String>) -> PageRequest {
    PageRequest {
        prefix: prefix.to_owned(),
        after: cursor,
        limit: MAX_PAGE_LIMIT,
    }
}

/// The service limits a page by the size of its items, so it needs them as bytes.
fn encode<T: Serialize>(item: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(item).map_err(ServiceError::internal)
}

fn decode<T: DeserializeOwned>(page: grapevine_service::Page) -> Result<Page<T>> {
    let items = page
        .items
        .iter()
        .map(|item| serde_json::from_slice(item).map_err(ServiceError::internal));
    Ok(Page {
        items: items.collect::<Result<_>>()?,
        next: page.next,
    })
}

fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(ServiceError::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}
