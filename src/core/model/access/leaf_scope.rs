//! The scope of a leaf: the prefixes that it may read and write (invariant 44).
//!
//! A hub stores one entity for the name of each scoped leaf, among the access tokens. The write
//! prefixes never change, because the leaf may have unsent writes. Each change of the read prefixes
//! gets a higher *version*. `docs/design/scopes.md` has the protocol.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, FieldKey, ReplicaId, Seq, Timestamp, Value, VersionVector,
};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    Collection, EntityCells, EntityId, Grant, GrantId, IdempotencyRecord, LeafId, Limit,
    PartitionId, RecordSchema, RegistryEntry, Right, Role, Scope, UserRule,
    data::register::Register, register_cell, short_hash,
};

/// Maximum number of prefixes that a leaf may read, and of those that it may write.
pub const MAX_SCOPE_PREFIXES: usize = 64;
/// Maximum length of one of them, without the name of the leaf.
const MAX_PREFIX_BYTES: usize = 512;
/// Stands for the name of the leaf in the prefixes of an invitation.
const NAME: &str = "{name}";
/// A version counts the changes in units of this size. The rest is a hash of the prefixes, so two
/// hubs that are apart choose different versions.
const VERSION_STEP: u64 = 256;
/// The registers are named by their version, so the highest version wins, whatever the clocks say.
const VERSION_PREFIX: &str = "prefixes/";
/// The register in which an invitation or a key has its prefixes.
const TEMPLATE: Register = Register::new("scope");

/// The reason why prefixes are refused. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidScope {
    /// There are too many prefixes.
    #[error("a leaf can read {MAX_SCOPE_PREFIXES} prefixes, and write {MAX_SCOPE_PREFIXES}")]
    TooMany,
    /// A prefix is empty or too long.
    #[error("a prefix must have 1 to {MAX_PREFIX_BYTES} bytes, and no control characters")]
    Length,
    /// Without the slash, the prefix of `shop1` would include that of `shop10`.
    #[error("in the prefix {0:?}, a `/` must follow {NAME}")]
    Name(String),
    /// Contacts refer to each other, so a node cannot have only some of them.
    #[error("a leaf with a scope cannot have contacts; keep such records in maps")]
    Contacts,
}

/// The prefixes as an admin writes them, such as `catalog/` or `maps:shops/{name}/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopePrefixes {
    /// The leaf receives these keys, and cannot change them.
    pub read: Vec<String>,
    /// The leaf receives and writes these keys.
    pub write: Vec<String>,
}

impl ScopePrefixes {
    /// Checks the prefixes, and sorts them.
    pub fn new(mut read: Vec<String>, mut write: Vec<String>) -> Result<Self, InvalidScope> {
        for prefixes in [&mut read, &mut write] {
            prefixes.sort();
            prefixes.dedup();
            if prefixes.len() > MAX_SCOPE_PREFIXES {
                return Err(InvalidScope::TooMany);
            }
            prefixes.iter().try_for_each(|text| check_prefix(text))?;
        }
        Ok(Self { read, write })
    }

    /// Returns the prefixes of the leaf `name`.
    #[must_use]
    pub fn for_name(&self, name: &str) -> Self {
        let fill = |prefixes: &[String]| {
            let mut filled: Vec<_> = prefixes
                .iter()
                .map(|text| text.replace(NAME, name))
                .collect();
            filled.sort();
            filled.dedup();
            filled
        };
        Self {
            read: fill(&self.read),
            write: fill(&self.write),
        }
    }

    /// Returns the keys that belong to the leaf `name` alone: the prefixes with its name.
    #[must_use]
    pub fn private_limits(&self, name: &str) -> Vec<Limit> {
        let private = self.read.iter().chain(&self.write);
        let private = private.filter(|text| text.contains(NAME));
        limits(
            &private
                .map(|text| text.replace(NAME, name))
                .collect::<Vec<_>>(),
        )
    }

    fn to_rights(&self) -> Vec<Right> {
        let rights = |prefixes, role| {
            let limits = limits(prefixes).into_iter();
            limits.map(move |limit| Right { role, limit })
        };
        rights(&self.read, Role::Read)
            .chain(rights(&self.write, Role::Write))
            .collect()
    }

    /// Reads the prefixes of an invitation, or of a key that has joined with them.
    #[must_use]
    pub fn from_registry_entry(entity: &Entity) -> Option<Self> {
        TEMPLATE.read(entity)
    }

    /// Returns the cell of the write `dot` at `time` that adds them to an invitation or a key.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        TEMPLATE.put(self, dot, time)
    }

    /// Returns the cells of the write `dot` at `time` that delete those of an invitation or a key.
    pub(crate) fn remove(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        TEMPLATE.remove(entity, dot, time)
    }
}

fn check_prefix(text: &str) -> Result<(), InvalidScope> {
    if !(1..=MAX_PREFIX_BYTES).contains(&text.len()) || text.chars().any(char::is_control) {
        return Err(InvalidScope::Length);
    }
    if text.split(NAME).skip(1).any(|rest| !rest.starts_with('/')) {
        return Err(InvalidScope::Name(text.to_owned()));
    }
    if Right::split_collection(text).0 == Some(Collection::Contacts) {
        return Err(InvalidScope::Contacts);
    }
    Ok(())
}

fn limits(prefixes: &[String]) -> Vec<Limit> {
    let limits = prefixes.iter().flat_map(|text| {
        let (collection, prefix) = Right::split_collection(text);
        let collections = Right::collections(collection).into_iter();
        collections.map(|collection| Limit::prefix(collection, prefix.to_owned()))
    });
    Limit::disjoint(limits.collect())
}

/// The scope of one leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafScope {
    name: String,
    leaf: LeafId,
    version: u64,
    prefixes: ScopePrefixes,
    /// Sorted and disjoint. They include `writable`.
    readable: Vec<Limit>,
    writable: Vec<Limit>,
    /// The same as the rights of a token.
    rights: Scope,
}

impl LeafScope {
    /// The beginning of the keys of scopes. The name of the leaf follows.
    pub const KEY_PREFIX: &str = "~scope/";

    /// The *scope mark*: a reserved replica id, whose entry is the version of the scope.
    ///
    /// A hub adds it to the vectors and GC frontiers that it shows to the leaf. So after a change
    /// of the read prefixes, the leaf is behind the GC frontier of each partition, until it resets
    /// it.
    pub const MARK: ReplicaId = ReplicaId::from_bytes(1_u128.to_be_bytes());

    /// Returns the entity that stores the scope of the leaf `name`.
    #[must_use]
    pub fn entity_id(name: &str) -> EntityId {
        EntityId::new(Collection::Tokens, [Self::KEY_PREFIX, name].concat())
            .expect("the name of a node is short")
    }

    /// Returns the name of the leaf, if the entity `id` stores a scope.
    #[must_use]
    pub fn name_in(id: &EntityId) -> Option<&str> {
        (id.collection() == Collection::Tokens).then(|| id.key().strip_prefix(Self::KEY_PREFIX))?
    }

    /// Reads the scope of the leaf `name` from its entity.
    #[must_use]
    pub fn read(name: &str, entity: &Entity) -> Option<Self> {
        let (version, bytes) = versions(entity).max()?;
        let prefixes: ScopePrefixes = codec::decode(bytes).ok()?;
        Some(Self {
            name: name.to_owned(),
            leaf: LeafId::new(name),
            version,
            readable: limits(&[&prefixes.read[..], &prefixes.write[..]].concat()),
            writable: limits(&prefixes.write),
            rights: Scope::Many(prefixes.to_rights()),
            prefixes,
        })
    }

    /// Returns the cells of the write `dot` at `time` that store `prefixes` in `entity`; none if it
    /// has them already.
    #[must_use]
    pub fn put(
        entity: &Entity,
        prefixes: &ScopePrefixes,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let bytes = codec::encode(prefixes).expect("the prefixes are short");
        let version = match versions(entity).max() {
            None => 0,
            Some((_, stored)) if stored == bytes => return Vec::new(),
            Some((version, _)) => {
                let [.., hash] = short_hash(&bytes).to_be_bytes();
                (version / VERSION_STEP + 1) * VERSION_STEP + u64::from(hash)
            }
        };
        let cell = |version: u64, value| {
            let field = FieldKey::Register(format!("{VERSION_PREFIX}{version}"));
            register_cell(field, value, dot, time)
        };
        versions(entity)
            .map(|(old, _)| cell(old, Value::Tombstone))
            .chain([cell(version, Value::Bytes(bytes))])
            .collect()
    }

    /// Returns the name of the leaf.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the id that tells the incarnations of the leaf.
    #[must_use]
    pub const fn leaf(&self) -> LeafId {
        self.leaf
    }

    /// Returns true if `replica` is an incarnation of the leaf.
    #[must_use]
    pub fn owns(&self, replica: ReplicaId) -> bool {
        LeafId::is_scoped(replica) && self.leaf.owns(replica)
    }

    /// Returns the entry of [`Self::MARK`]. It is zero until the first change.
    #[must_use]
    pub const fn version(&self) -> Seq {
        Seq::new(self.version)
    }

    /// Returns the prefixes, with the name of the leaf filled in.
    #[must_use]
    pub const fn prefixes(&self) -> &ScopePrefixes {
        &self.prefixes
    }

    /// Returns the ranges of all keys that the leaf may get, except members. They are sorted and
    /// disjoint.
    pub fn key_ranges(&self) -> impl Iterator<Item = Limit> {
        let system = [Collection::Tokens, Collection::IdempotencyKeys];
        let system = system.map(|collection| Limit::prefix(collection, String::new()));
        self.readable.iter().cloned().chain(system)
    }

    /// Returns true if the leaf has this entity of a user.
    #[must_use]
    pub fn may_read(&self, id: &EntityId) -> bool {
        self.readable.iter().any(|limit| limit.allows(id))
    }

    /// Returns true if the leaf may change this entity of a user.
    #[must_use]
    pub fn may_write(&self, id: &EntityId) -> bool {
        self.writable.iter().any(|limit| limit.allows(id))
    }

    /// Returns true if the writes of the leaf `writer` can be in this scope.
    #[must_use]
    pub fn sees(&self, writer: &Self) -> bool {
        self.leaf == writer.leaf || writer.writable.iter().any(|limit| self.overlaps(limit))
    }

    fn overlaps(&self, other: &Limit) -> bool {
        let mut readable = self.readable.iter();
        readable.any(|limit| limit.contains(other) || other.contains(limit))
    }

    /// Returns what a client with an unlimited token may use on the leaf.
    #[must_use]
    pub const fn rights(&self) -> &Scope {
        &self.rights
    }

    /// Returns what a client with the rights `token` may use on the leaf.
    #[must_use]
    pub fn narrow(&self, token: &Scope) -> Scope {
        let mut rights = Vec::new();
        for (role, ours) in [
            (Role::Read, &self.readable),
            (Role::Add, &self.writable),
            (Role::Write, &self.writable),
        ] {
            let limits = match token.limits(role) {
                None => ours.clone(),
                Some(theirs) => theirs
                    .flat_map(|theirs| ours.iter().filter_map(|limit| limit.intersection(theirs)))
                    .collect(),
            };
            rights.extend(limits.into_iter().map(|limit| Right { role, limit }));
        }
        Scope::Many(rights)
    }

    /// Returns false if a hub sends no cell of this entity to the leaf, whatever its content.
    #[must_use]
    pub fn may_receive(&self, id: &EntityId) -> bool {
        match id.collection() {
            Collection::Members | Collection::IdempotencyKeys => true,
            Collection::Checkpoints | Collection::Fences => false,
            Collection::Tokens => self.may_receive_system_entry(id),
            Collection::Contacts
            | Collection::Counters
            | Collection::Kv
            | Collection::Topics
            | Collection::Maps
            | Collection::Sets => self.may_read(id),
        }
    }

    fn may_receive_system_entry(&self, id: &EntityId) -> bool {
        if let Some(name) = Self::name_in(id) {
            return name == self.name;
        }
        if let Some(prefix) = RecordSchema::prefix_in(id) {
            let literal = prefix.split('*').next().unwrap_or_default();
            return self.overlaps(&Limit::prefix(Collection::Maps, literal.to_owned()));
        }
        if let Some(prefix) = UserRule::Quota.subject(id) {
            let mut collections = Right::collections(None).into_iter();
            return collections
                .any(|collection| self.overlaps(&Limit::prefix(collection, prefix.to_owned())));
        }
        let registry = [RegistryEntry::Invitation, RegistryEntry::Key];
        registry.iter().all(|kind| kind.subject(id).is_none())
    }

    /// Returns the part of a stored entity that a hub sends to the leaf; `None` if that is nothing.
    #[must_use]
    pub fn project(&self, id: &EntityId, mut entity: Entity) -> Option<Entity> {
        if id.collection() == Collection::IdempotencyKeys {
            entity.retain(|_, cell| counter_of(cell.bytes()).is_some_and(|id| self.may_read(&id)));
        } else if id.collection() == Collection::Tokens
            && let Some(grant) = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity))
            && !self.accepts(&grant)
        {
            return None;
        }
        (self.may_receive(id) && !entity.is_empty()).then_some(entity)
    }

    /// Returns true if an access token is of use on the leaf.
    fn accepts(&self, grant: &Grant) -> bool {
        let limits = grant.scope().limits(Role::Read);
        grant.leaf().is_none_or(|leaf| leaf.name == self.name)
            && limits.is_none_or(|mut limits| limits.any(|limit| self.overlaps(limit)))
    }

    /// Returns the part of new cells of user data that a hub pushes to the leaf.
    #[must_use]
    pub fn select_readable(&self, entities: &[EntityCells]) -> Vec<EntityCells> {
        let is_readable = |entity: &&EntityCells| {
            if entity.id.collection() != Collection::IdempotencyKeys {
                return self.may_read(&entity.id);
            }
            let mut counters = entity.cells.iter().map(|new| counter_of(new.cell.bytes()));
            counters.all(|counter| counter.is_some_and(|id| self.may_read(&id)))
        };
        entities.iter().filter(is_readable).cloned().collect()
    }

    /// Removes the cells of user data that a hub does not take from the leaf.
    pub fn retain_writable(&self, entities: &mut Vec<EntityCells>) {
        for entity in &mut *entities {
            let is_record = entity.id.collection() == Collection::IdempotencyKeys;
            let is_plain = entity.fence.is_none() && IdempotencyRecord::is_valid_id(&entity.id);
            let partition = entity.id.partition();
            let may_write = self.may_write(&entity.id);
            entity.cells.retain(|new| {
                let is_allowed =
                    may_write || (is_record && is_plain && self.is_own_count(partition, new));
                is_allowed && self.owns(new.cell.dot.replica)
            });
        }
        entities.retain(|entity| !entity.cells.is_empty());
    }

    /// Returns true for the idempotency record of a count that the leaf may have made. The record
    /// of a batch names no key, so it stays on the leaf.
    fn is_own_count(&self, partition: PartitionId, new: &FieldCell) -> bool {
        let cell = &new.cell;
        // Under another name, it could replace the record of another node.
        new.field == IdempotencyRecord::field(cell.dot)
            && cell.seen.is_empty()
            && counter_of(cell.bytes())
                .is_some_and(|id| id.partition() == partition && self.may_write(&id))
    }

    /// Returns the entries of the leaf's own incarnations.
    #[must_use]
    pub fn own_entries(&self, vector: &VersionVector) -> VersionVector {
        let entries = vector.iter();
        entries.filter(|(replica, _)| self.owns(*replica)).collect()
    }
}

/// Returns the stored versions, each with its encoded prefixes.
fn versions(entity: &Entity) -> impl Iterator<Item = (u64, &[u8])> {
    entity.cells().filter_map(|(field, cell)| {
        let FieldKey::Register(name) = field else {
            return None;
        };
        let version = name.strip_prefix(VERSION_PREFIX)?.parse().ok()?;
        Some((version, cell.bytes()?))
    })
}

/// Returns the counter that an idempotency record is about.
fn counter_of(record: Option<&[u8]>) -> Option<EntityId> {
    let count = IdempotencyRecord::decode(record?)?.count?;
    EntityId::new(Collection::Counters, count.counter).ok()
}

/// The scopes that a node stores, by the name of their leaf. A scoped leaf has only its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafScopes(BTreeMap<String, Arc<LeafScope>>);

impl LeafScopes {
    /// Updates the scope of the leaf `name` from its entity.
    pub fn update(&mut self, name: &str, entity: &Entity) {
        match LeafScope::read(name, entity) {
            Some(scope) => self.0.insert(name.to_owned(), Arc::new(scope)),
            None => self.0.remove(name),
        };
    }

    /// Returns the scope of the leaf `name`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<LeafScope>> {
        self.0.get(name)
    }

    /// Returns the scope of an incarnation. It computes one hash for each scope.
    #[must_use]
    pub fn find(&self, replica: ReplicaId) -> Option<&Arc<LeafScope>> {
        self.iter().find(|scope| scope.owns(replica))
    }

    /// Returns all scopes, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<LeafScope>> {
        self.0.values()
    }
}
