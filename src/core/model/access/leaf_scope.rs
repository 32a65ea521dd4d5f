//! The scope of a leaf: the prefixes that it may read and write (invariant 44).
//!
//! A hub stores one entity for the name of each scoped leaf, among the access tokens. The write
//! prefixes only grow, because the leaf may have unsent writes. Those of the invitation are stored
//! with the read prefixes. Each added one has its own register, so concurrent additions merge.
//! Each change gets a higher *version*. `docs/design/scopes.md` has the protocol.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldCell, FieldKey, Origin, ReplicaId, Seq, Timestamp, Value, VersionVector,
};
use grapevine_util::codec;

use super::scope_prefixes::limits;
use crate::{
    Collection, EntityCells, EntityId, Grant, GrantId, IdempotencyRecord, LeafId, Limit,
    RecordSchema, RegistryEntry, Right, Role, Scope, ScopePrefixes, UserRule, register_cell,
    short_hash,
};

/// A version counts the changes in units of this size. The rest is a hash of the prefixes, so two
/// hubs that are apart choose different versions.
const VERSION_STEP: u64 = 256;
/// The registers are named by their version, so the highest version wins, whatever the clocks say.
const VERSION_PREFIX: &str = "prefixes/";
/// The registers of the added write prefixes are named by a hash of the prefix.
const ADDITION_PREFIX: &str = "write/";
/// The changes of the read prefixes count in so many low bits of a version. Above them are a hash
/// of the added write prefixes, and then their number.
const READ_VERSION_BITS: u32 = 24;
const ADDITIONS_HASH_BITS: u32 = 13;

/// The scope of one leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafScope {
    name: String,
    leaf: LeafId,
    version: u64,
    /// The read prefixes, and the write prefixes of the invitation.
    invited: ScopePrefixes,
    /// The write prefixes that were added later, the oldest first.
    added: Vec<String>,
    /// Both together.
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
    /// of the prefixes, the leaf is behind the GC frontier of each partition, until it resets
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
        let invited: ScopePrefixes = codec::decode(bytes).ok()?;
        let added = additions(entity);
        let mut prefixes = invited.clone();
        prefixes.write.extend_from_slice(&added);
        let prefixes = prefixes.for_name(name);
        Some(Self {
            name: name.to_owned(),
            leaf: LeafId::new(name),
            version: version.saturating_add(additions_version(&added) << READ_VERSION_BITS),
            invited,
            added,
            readable: limits(&[&prefixes.read[..], &prefixes.write[..]].concat()),
            writable: limits(&prefixes.write),
            rights: Scope::Many(prefixes.to_rights()),
            prefixes,
        })
    }

    /// Returns the cells of the write `dot` at `time` that store `prefixes` in `entity` as
    /// [`Self::invited`]; none if it has them already.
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
            let field = FieldKey::Register(format!("{VERSION_PREFIX}{version}").into());
            register_cell(field, value, dot, time)
        };
        versions(entity)
            .map(|(old, _)| cell(old, Value::Tombstone))
            .chain([cell(version, Value::Bytes(bytes))])
            .collect()
    }

    /// Returns the cell of the write `dot` at `time` that adds a write prefix to a scope.
    #[must_use]
    pub fn add(prefix: &str, dot: Dot, time: Timestamp) -> FieldCell {
        let name = format!("{ADDITION_PREFIX}{:032x}", short_hash(prefix.as_bytes()));
        register_cell(
            FieldKey::Register(name.into()),
            Value::Bytes(prefix.into()),
            dot,
            time,
        )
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

    /// Returns the read prefixes, and the write prefixes that each invitation of this name has.
    #[must_use]
    pub const fn invited(&self) -> &ScopePrefixes {
        &self.invited
    }

    /// Returns the other write prefixes.
    #[must_use]
    pub fn added(&self) -> &[String] {
        &self.added
    }

    /// Returns those of the write prefixes `theirs` that this scope lacks. A hub that lacks any
    /// could not take all writes of the leaf.
    pub fn missing<'a>(&self, theirs: &'a [String]) -> impl Iterator<Item = &'a String> {
        theirs
            .iter()
            .filter(|text| !self.prefixes.write.contains(text))
    }

    /// Returns true if the scope with the version `other` has fewer write prefixes.
    #[must_use]
    pub const fn has_more_additions(&self, other: Seq) -> bool {
        self.added.len() as u64 > other.get() >> (READ_VERSION_BITS + ADDITIONS_HASH_BITS)
    }

    /// Returns true if the leaf may write some keys of `other`.
    #[must_use]
    pub fn writes_in(&self, other: &Limit) -> bool {
        let mut writable = self.writable.iter();
        writable.any(|limit| limit.contains(other) || other.contains(limit))
    }

    /// Returns the keys that were writable when a partition got the scope mark `mark`. If that is
    /// unknown, it returns those that always were.
    #[must_use]
    pub fn writable_at(&self, mark: Seq) -> Vec<Limit> {
        let mut earlier = (0..=self.added.len()).map(|count| &self.added[..count]);
        let added =
            earlier.find(|added| additions_version(added) == mark.get() >> READ_VERSION_BITS);
        limits(&[&self.invited.write, added.unwrap_or_default()].concat())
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
        if let Some(name) = Self::name_in(id).or(RegistryEntry::closing_leaf(id)) {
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
    #[must_use]
    pub fn accepts(&self, grant: &Grant) -> bool {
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
            let may_write = self.may_write(&entity.id);
            entity.cells.retain(|FieldCell { field, cell }| {
                // Under another name, a record could replace that of another node.
                let is_allowed = may_write
                    || (self.may_write_record(&entity.id, cell)
                        && entity.fence.is_none()
                        && cell.seen.is_empty()
                        && self.is_own_record(field, cell));
                is_allowed && self.owns(cell.dot.replica)
            });
        }
        entities.retain(|entity| !entity.cells.is_empty());
    }

    /// Returns true if `field` is one in which the leaf stores its idempotency records. A record
    /// that was made undated has a later dot, but stays in the field of its first writer.
    fn is_own_record(&self, field: &FieldKey, cell: &Cell) -> bool {
        if *field == IdempotencyRecord::field(cell.dot) {
            return true;
        }
        let record = cell.bytes().and_then(IdempotencyRecord::decode);
        let (FieldKey::Register(name), Some(count)) =
            (field, record.and_then(|record| record.acceptance()))
        else {
            return false;
        };
        let writer = count.dot.replica;
        self.owns(writer) && name.starts_with(&Origin::from(writer).to_string())
    }

    /// Returns true if a cell of the entity `id` is the idempotency record of a count that the leaf
    /// may make. The record of a batch names no key, so it stays on the leaf.
    #[must_use]
    pub fn may_write_record(&self, id: &EntityId, cell: &Cell) -> bool {
        id.collection() == Collection::IdempotencyKeys
            && IdempotencyRecord::is_valid_id(id)
            && counter_of(cell.bytes()).is_some_and(|counter| {
                counter.partition() == id.partition() && self.may_write(&counter)
            })
    }

    /// Returns false if new cells of the leaf show that a hub with the vector `ours` must not claim
    /// the leaf's writes. `theirs` is the vector of the leaf.
    ///
    /// The hub must take each such write, or have the foreign write that has replaced it.
    #[must_use]
    pub fn is_clean(
        &self,
        ours: &VersionVector,
        theirs: &VersionVector,
        entities: &[EntityCells],
    ) -> bool {
        entities.iter().all(|entity| {
            let may_write = self.may_write(&entity.id);
            let is_record = entity.id.collection() == Collection::IdempotencyKeys;
            let dots = entity.cells.iter().map(|new| new.cell.dot);
            dots.filter(|dot| !ours.covers(*dot)).all(|dot| {
                if self.owns(dot.replica) {
                    may_write || is_record
                } else {
                    !may_write || !theirs.covers(dot)
                }
            })
        })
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

/// Returns the added write prefixes, the oldest first.
fn additions(entity: &Entity) -> Vec<String> {
    let additions = entity.fields().filter_map(|(key, field)| {
        let FieldKey::Register(name) = key else {
            return None;
        };
        name.strip_prefix(ADDITION_PREFIX)?;
        let cell = field.winner();
        Some((cell.rank, str::from_utf8(cell.bytes()?).ok()?))
    });
    let sorted = additions.collect::<BTreeSet<_>>().into_iter();
    sorted.map(|(_, prefix)| prefix.to_owned()).collect()
}

/// Returns a number that rises with each addition, and does not depend on their order.
fn additions_version(added: &[String]) -> u64 {
    let hashes = added.iter().map(|text| short_hash(text.as_bytes()));
    let [.., high, low] = hashes.fold(0, u128::wrapping_add).to_be_bytes();
    let hash = u64::from(u16::from_be_bytes([high, low])) % (1 << ADDITIONS_HASH_BITS);
    ((added.len() as u64) << ADDITIONS_HASH_BITS) + hash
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
