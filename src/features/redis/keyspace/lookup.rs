//! Looks for a key in all collections, and says which type it has.

use grapevine_crdt::raw::{Entity, PnCounterView, Timestamp};
use grapevine_model::{
    Collection, EntityId, Role, Scope,
    kv::KeyValue,
    map::Map,
    set::{SetKey, SetState},
};
use grapevine_service::{
    CommandWriter, Reader, ServiceError, access::CommandTimer, bytes_of, first_members,
};
use grapevine_store::{Rows, family_size};

use super::KeyType;

/// Returns the entity with the same key in another collection, but not in [`Collection::Sets`]. It
/// is in the same partition.
pub(super) fn at(id: &EntityId, collection: Collection) -> EntityId {
    let at = EntityId::in_partition(id.partition(), collection, id.key());
    at.expect("the keys of these collections are alike")
}

/// The source of a command's reads: a snapshot, or the batch that it is a part of.
pub(super) trait KeyData {
    fn now_ms(&self) -> u64;

    /// Returns the data that the client may use.
    fn scope(&self) -> &Scope;

    /// Returns true if the client may see the key `id` in `collection`.
    fn may_see(&self, id: &EntityId, collection: Collection) -> bool {
        self.scope().allows_key(Role::Read, collection, id.key())
    }

    fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError>;

    fn rows(&self) -> &impl Rows;

    /// Counts bytes that were read through [`Self::rows`].
    fn note_read(&mut self, bytes: usize);

    /// Refuses another step of a command that has taken too long.
    fn check_step(&mut self) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Refuses to read another key if too much was read, unless [`Self::entity`] does that.
    fn check(&self) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// Returns the time of a set: that of its first member in the order of the list. So it is the same
/// on every node that has the same members.
fn set_time(
    source: &mut impl KeyData,
    set: &SetKey,
    state: &SetState,
) -> Result<Timestamp, ServiceError> {
    let first = first_members(source.rows(), (set, Some(state)), None, 1)?;
    let first = first.first().map(|id| source.entity(id)).transpose()?;
    let times = first.iter().flat_map(Entity::cells);
    let latest = times.map(|(_, cell)| cell.rank.time()).max();
    Ok(latest.unwrap_or_default())
}

impl KeyData for CommandWriter<'_, '_> {
    fn check_step(&mut self) -> Result<(), ServiceError> {
        self.check_time()
    }

    fn now_ms(&self) -> u64 {
        self.context.now_ms
    }

    fn scope(&self) -> &Scope {
        self.context.scope()
    }

    fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        let stored = self.entity(id)?;
        let visible = self
            .context
            .folders
            .visible(id, &stored, self.context.now_ms);
        Ok(visible.into_owned())
    }

    fn rows(&self) -> &impl Rows {
        self.batch.rows()
    }

    fn note_read(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }
}

/// The approximate size limit for the entities that a command reads from a snapshot. Other clients
/// wait meanwhile.
pub(super) const MAX_READ_BYTES: usize = 32 * 1_024 * 1_024;

/// A snapshot, and the size of the entities that were read from it.
pub(super) struct SnapshotData<'a> {
    reader: &'a Reader,
    read_bytes: &'a mut usize,
    timer: CommandTimer,
}

impl<'a> SnapshotData<'a> {
    pub(super) fn new(reader: &'a Reader, read_bytes: &'a mut usize) -> Self {
        Self {
            reader,
            read_bytes,
            timer: CommandTimer::default(),
        }
    }
}

impl KeyData for SnapshotData<'_> {
    fn check_step(&mut self) -> Result<(), ServiceError> {
        if self.timer.is_over(self.reader.caller.scope()) {
            return Err(ServiceError::too_slow());
        }
        Ok(())
    }

    fn check(&self) -> Result<(), ServiceError> {
        if *self.read_bytes > MAX_READ_BYTES {
            let detail = "the keys hold too much data together; ask for fewer keys at a time";
            return Err(ServiceError::too_large(None, detail));
        }
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        self.reader.now_ms
    }

    fn scope(&self) -> &Scope {
        self.reader.caller.scope()
    }

    fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        let entity = self.reader.view.entity(id)?.unwrap_or_default();
        *self.read_bytes += bytes_of(&entity);
        Ok(self.reader.visible(id, &entity).into_owned())
    }

    fn rows(&self) -> &impl Rows {
        &self.reader.view
    }

    fn note_read(&mut self, bytes: usize) {
        *self.read_bytes += bytes;
    }
}

/// The entities of all collections under one key, without those that the client may not see.
pub(super) struct KeyEntities<'a> {
    id: &'a EntityId,
    pub(super) value: Entity,
    pub(super) map: Entity,
    pub(super) set: Option<SetSummary>,
    /// `None` if it was not read yet. Most keys have something else to show.
    pub(super) counter: Option<Entity>,
    now_ms: u64,
}

/// A set that has members. They may have expired.
#[derive(Debug)]
pub(super) struct SetSummary {
    pub(super) key: SetKey,
    pub(super) state: SetState,
    /// Its time, if there is also a value or a map.
    time: Timestamp,
}

/// The visible content of a key.
#[derive(Clone, Debug)]
pub(super) enum VisibleValue<'a> {
    Value(KeyValue<'a>),
    Map(Map<'a>),
    Set(&'a SetSummary),
    /// The value of a counter, and when it expires.
    Counter(i128, Option<u64>),
    Nothing,
}

/// How much a command must know of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LookupScope {
    /// Only the value that the key shows.
    Visible,
    /// The entities of all collections.
    All,
    /// The same, but not the value if there is nothing else. The command reads the value when it
    /// changes it.
    Others,
    /// Like [`Self::Others`], for a command that changes the map.
    OthersThanMap,
}

impl<'a> KeyEntities<'a> {
    /// Looks for the key `id`.
    pub(super) fn find(
        id: &'a EntityId,
        source: &mut impl KeyData,
        needed: LookupScope,
    ) -> Result<Self, ServiceError> {
        let [sees_maps, sees_sets] =
            [Collection::Maps, Collection::Sets].map(|collection| may_find(id, collection, source));
        // A deleted value can still be bound to a lease.
        let sees_values = source.may_see(id, Collection::Kv);
        let mut entities = Self {
            id,
            value: Entity::default(),
            map: Entity::default(),
            set: None,
            counter: None,
            now_ms: source.now_ms(),
        };
        if sees_maps && needed != LookupScope::OthersThanMap {
            entities.map = source.entity(&at(id, Collection::Maps))?;
        }
        if needed != LookupScope::Visible {
            entities.counter = Some(counter(id, source)?);
        }
        let size = sees_sets
            .then(|| family_size(source.rows(), id.partition(), Collection::Sets, id.key()));
        let size = size.transpose()?.filter(|size| !size.is_empty());
        let has_counter = entities
            .counter
            .as_ref()
            .is_some_and(|entity| !entity.is_empty());
        let has_others = size.is_some() || !entities.map.is_empty() || has_counter;
        // The command itself reads the entity that it changes: the value for `Others`, the map for
        // `OthersThanMap`. We need that entity here only if the key has data of another type too.
        if sees_values && (has_others || needed != LookupScope::Others) {
            entities.value = source.entity(id)?;
        }
        if sees_maps
            && needed == LookupScope::OthersThanMap
            && (has_others || !entities.value.is_empty())
        {
            entities.map = source.entity(&at(id, Collection::Maps))?;
        }
        if let Some(size) = size {
            let key = SetKey::new(id.key())?;
            let state = SetState::new(size, source.entity(&key.id())?, entities.now_ms);
            // The time of a set costs more reads. It only decides between the set and a value or a
            // map, so a set that is alone needs no time.
            let time = match entities.latest() {
                Some(_) if state.size() > 0 => set_time(source, &key, &state)?,
                Some(_) | None => Timestamp::ZERO,
            };
            entities.set = Some(SetSummary { key, state, time });
        }

        Ok(entities)
    }

    /// Returns what the key shows. That is its counter only if there is nothing else.
    pub(super) fn visible(
        &self,
        source: &mut impl KeyData,
    ) -> Result<VisibleValue<'_>, ServiceError> {
        if let Some(latest) = self.latest() {
            return Ok(latest);
        }
        let entity = match &self.counter {
            Some(entity) => entity,
            None => &counter(self.id, source)?,
        };
        let counter = non_empty(entity).map(|entity| PnCounterView::new(entity, self.now_ms));
        Ok(match counter {
            Some(counter) if counter.exists() => {
                VisibleValue::Counter(counter.value(), counter.expires_ms())
            }
            Some(_) | None => VisibleValue::Nothing,
        })
    }

    /// Returns the latest of the value, the map and the set.
    fn latest(&self) -> Option<VisibleValue<'_>> {
        let value = non_empty(&self.value).and_then(|entity| KeyValue::read(entity, self.now_ms));
        let value = value.map(VisibleValue::Value);
        if self.map.is_empty() && self.set.is_none() {
            return value;
        }
        let map = Map::read(&self.map, self.now_ms).map(VisibleValue::Map);
        let set = self.set.as_ref().filter(|set| set.state.size() > 0);
        let all = [value, map, set.map(VisibleValue::Set)].into_iter();
        all.flatten().max_by(|a, b| a.time().cmp(&b.time()))
    }
}

/// Reads the counter of a key, unless the client may not see it.
fn counter(id: &EntityId, source: &mut impl KeyData) -> Result<Entity, ServiceError> {
    if !may_find(id, Collection::Counters, source) {
        return Ok(Entity::default());
    }
    source.entity(&at(id, Collection::Counters))
}

/// Returns true if the client may see `collection`, and it has keys in the partition of `id`.
fn may_find(id: &EntityId, collection: Collection, source: &impl KeyData) -> bool {
    source.may_see(id, collection) && source.rows().may_have_keys(id.partition(), collection)
}

/// Most entities of a key are empty, and need no view.
pub(super) fn non_empty(entity: &Entity) -> Option<&Entity> {
    (!entity.is_empty()).then_some(entity)
}

impl VisibleValue<'_> {
    /// Returns the time of the last write.
    fn time(&self) -> Timestamp {
        match self {
            Self::Value(value) => value.updated,
            Self::Map(map) => map.updated(),
            Self::Set(set) => set.time,
            Self::Counter(..) | Self::Nothing => Timestamp::ZERO,
        }
    }

    pub(super) const fn key_type(&self) -> Option<KeyType> {
        match self {
            Self::Value(_) | Self::Counter(..) => Some(KeyType::String),
            Self::Map(_) => Some(KeyType::Hash),
            Self::Set(_) => Some(KeyType::Set),
            Self::Nothing => None,
        }
    }

    /// Returns true if the key exists and does not have the type `expected`.
    pub(super) fn has_other_type(&self, expected: Option<KeyType>) -> bool {
        expected.is_some() && self.key_type().is_some_and(|found| Some(found) != expected)
    }

    /// Returns the collection that has what the key shows.
    pub(super) const fn collection(&self) -> Option<Collection> {
        match self {
            Self::Value(_) => Some(Collection::Kv),
            Self::Map(_) => Some(Collection::Maps),
            Self::Set(_) => Some(Collection::Sets),
            Self::Counter(..) => Some(Collection::Counters),
            Self::Nothing => None,
        }
    }

    pub(super) const fn set(&self) -> Option<&SetSummary> {
        match self {
            Self::Set(set) => Some(*set),
            Self::Value(_) | Self::Map(_) | Self::Counter(..) | Self::Nothing => None,
        }
    }

    /// Returns the text, the bytes or the number of a string.
    pub(super) fn bytes(&self) -> Vec<u8> {
        match self {
            Self::Value(value) => value.bytes.to_vec(),
            Self::Counter(number, _) => number.to_string().into_bytes(),
            Self::Map(_) | Self::Set(_) | Self::Nothing => Vec::new(),
        }
    }

    /// Returns when the key expires.
    pub(super) fn expires_ms(&self) -> Option<u64> {
        match self {
            Self::Value(value) => value.expires_ms,
            Self::Map(map) => map.expires_ms,
            Self::Set(set) => set.state.expires_ms(),
            Self::Counter(_, expires_ms) => *expires_ms,
            Self::Nothing => None,
        }
    }
}
