//! The typed handle on the service of a node. Like a protocol, it only translates.

use std::{collections::VecDeque, sync::Arc};

use grapevine_api::{Change, Contact, ContactBody};
use grapevine_contacts::{ContactDraft, contact_key};
use grapevine_model::{
    Collection, Direction, EntityId,
    set::{SetKey, member_of_json},
};
use grapevine_service::{
    Caller, ChangeItem, Command, ContactCommand, CounterCommand, Event, Filter, KvCommand,
    Listener, MapCommand, Preconditions, Reader, Reply, Service, ServiceError, Session, SetCommand,
    Write,
};
use serde_json::{Map, Value};

use super::NodeCore;

type Result<T> = core::result::Result<T, ServiceError>;

/// Reads and writes the data of a node in the same process. It is cheap to clone, and has all
/// rights.
///
/// A write returns when it is durable on this node. The limits and errors are those of the HTTP
/// API.
#[derive(Clone)]
pub struct Handle {
    service: Arc<Service>,
    caller: Caller,
}

impl NodeCore {
    /// Returns a handle on the data. Drop all handles before you open the directory again.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle {
            service: Arc::clone(&self.service),
            caller: self.service.admit_owner(),
        }
    }
}

impl Handle {
    /// Returns the contact `id`, if it exists.
    pub async fn contact(&self, id: &str) -> Result<Option<Contact>> {
        optional(self.reader().await?.contact(&contact_id(id)?))
    }

    /// Creates or replaces the contact `id`, and returns it as it is stored.
    pub async fn put_contact(&self, id: &str, body: ContactBody) -> Result<Contact> {
        let id = contact_id(id)?;
        let draft = Box::new(ContactDraft::new(Some(id.key()), body)?);
        let Reply::Contact { contact, .. } = self.write(id, ContactCommand::Put(draft)).await?
        else {
            return Err(ServiceError::internal("the reply is not a contact"));
        };
        Ok(*contact)
    }

    /// Deletes the contact `id`, if it exists.
    pub async fn delete_contact(&self, id: &str) -> Result<()> {
        optional(self.write(contact_id(id)?, ContactCommand::Delete).await).map(drop)
    }

    /// Returns the value of a counter. One that was never changed stands at 0.
    pub async fn counter(&self, name: &str) -> Result<i128> {
        Ok(self
            .reader()
            .await?
            .counter(&id(Collection::Counters, name)?)?
            .value)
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
        };
        let Reply::Counter(counter) = self.write(id(Collection::Counters, name)?, count).await?
        else {
            return Err(ServiceError::internal("the reply is not a counter"));
        };
        Ok(counter.value)
    }

    /// Returns the bytes of a key-value, if it exists.
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        self.reader()
            .await?
            .value(&id(Collection::Kv, key)?, |value| {
                Some(value?.bytes.into_owned())
            })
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
        optional(
            self.reader()
                .await?
                .map(&id(Collection::Maps, key)?, |map| Ok(map.to_json())),
        )
    }

    /// Changes or creates a map by a JSON merge patch (RFC 7396). A null deletes its field.
    pub async fn patch_map(&self, key: &str, patch: Map<String, Value>) -> Result<()> {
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

    /// Returns true if the set `key` has this member.
    pub async fn has_member(&self, key: &str, member: &str) -> Result<bool> {
        self.reader()
            .await?
            .has_member(&SetKey::new(key)?, member.as_bytes())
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

    /// Watches all changes from now on, wherever they were written.
    pub async fn watch(&self) -> Result<Watcher> {
        let listener =
            Arc::clone(&self.service).watch(self.caller.clone(), Filter::default(), None);
        Ok(Watcher {
            listener: listener.await?,
            pending: VecDeque::new(),
        })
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
        Ok(self
            .service
            .write(&self.caller, Session::default(), write)
            .await?
            .0)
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

fn contact_id(contact: &str) -> Result<EntityId> {
    id(Collection::Contacts, &contact_key(contact)?)
}

fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(ServiceError::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}
