//! The collections, and what is special about each of them.
//!
//! Each collection has one [`CollectionRules`] here. The store and the rest of the model ask these
//! rules, and name no collection.
//!
//! To add a collection, add a variant of `Collection`, put it into `Collection::ALL`, and give it
//! its rules. The compiler then finds most of the rest. The store, sync and the cluster need no
//! change. A collection for every node goes into the core, and sets are a good example:
//!
//! - `model`: its view of the cells, its offline edits, and its hooks in `hooks.rs`.
//! - `api` and `http`: its requests, responses, handlers and routes.
//! - `data`: one module in `collections`, with its commands, its reads and its `CollectionType`,
//!   and variants of `Command` and `Reply`.
//! - `redis`: its commands, if Redis has the type, and its place in `keyspace` and in
//!   `KEY_COLLECTIONS`.
//! - The clients, the command line with `dump` and `load`, and the web page.
//!
//! Any other collection is a feature, like contacts, in one new folder of `src/features`. The core
//! then needs a `FeatureName`, a field in `StoreHooks`, and the new variant beside that of contacts
//! in `core_collection`.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{FeatureName, PartitionId};

/// The character between the name of a topic and the rest of a key.
pub const FAMILY_SEPARATOR: char = '/';

/// The character between the key of a set and the member.
pub(crate) const MEMBER_SEPARATOR: char = '\0';

/// A kind of entity. The number is part of every stored row and every frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
#[repr(u8)]
pub enum Collection {
    /// The address book.
    Contacts = 1,
    /// Numbers that several nodes can increase and decrease at the same time.
    Counters = 2,
    /// Key-values.
    Kv = 3,
    /// Messages, under `topic/UUID v7`, with the settings of their topics.
    Topics = 4,
    /// Maps: JSON objects whose fields merge.
    Maps = 5,
    /// Members of sets, under the key of the set, a zero character and the member.
    Sets = 6,
    /// The durable list of members, written by the system.
    Members = 16,
    /// The access tokens for HTTP, written by the system.
    Tokens = 17,
    /// Records of what nodes held at some moments, written by the system. Positions refer to them
    /// on every node.
    Checkpoints = 18,
    /// The greatest fencing token of each lease under which somebody has written, written by the
    /// system.
    Fences = 19,
    /// The requests that counters have counted, written by the system.
    IdempotencyKeys = 20,
}

impl Collection {
    /// All collections, sorted by number.
    pub const ALL: [Self; 11] = [
        Self::Contacts,
        Self::Counters,
        Self::Kv,
        Self::Topics,
        Self::Maps,
        Self::Sets,
        Self::Members,
        Self::Tokens,
        Self::Checkpoints,
        Self::Fences,
        Self::IdempotencyKeys,
    ];

    /// Returns what is special about this collection.
    #[must_use]
    pub const fn rules(self) -> &'static CollectionRules {
        match self {
            Self::Contacts => &CONTACTS,
            Self::Counters => &COUNTERS,
            Self::Kv => &KV,
            Self::Topics => &TOPICS,
            Self::Maps => &MAPS,
            Self::Sets => &SETS,
            Self::Members => &MEMBERS,
            Self::Tokens => &TOKENS,
            Self::Checkpoints => &CHECKPOINTS,
            Self::Fences => &FENCES,
            Self::IdempotencyKeys => &IDEMPOTENCY_KEYS,
        }
    }

    /// Returns the name that users see.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.rules().name
    }

    /// Returns the feature that defines this collection, unless the core does.
    #[must_use]
    pub const fn feature(self) -> Option<FeatureName> {
        self.rules().feature
    }

    /// Returns true if users write to this collection.
    #[must_use]
    pub const fn is_of_users(self) -> bool {
        self.rules().is_of_users
    }

    /// Returns true if the times of collected cells count for the GC frontier. Those of messages do
    /// not: they are collected within seconds, and would make recent edits of other keys look older
    /// than the remembered deletions.
    #[must_use]
    pub const fn raises_frontier_time(self) -> bool {
        !self.is_of_users() || !matches!(self.rules().deletions, Deletions::Passing)
    }

    /// Returns the user collection with this name.
    #[must_use]
    pub fn from_user_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|collection| collection.is_of_users() && collection.name() == name)
    }

    /// Returns the names of the collections that users write to, with commas between them.
    #[must_use]
    pub fn names_of_users() -> String {
        let of_users = Self::ALL
            .into_iter()
            .filter(|collection| collection.is_of_users());
        of_users.map(Self::name).collect::<Vec<_>>().join(", ")
    }
}

impl From<Collection> for u8 {
    fn from(collection: Collection) -> Self {
        collection as Self
    }
}

impl TryFrom<u8> for Collection {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        Self::ALL
            .into_iter()
            .find(|collection| u8::from(*collection) == number)
            .ok_or_else(|| format!("no collection has the number {number}"))
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The two kinds of merging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merging {
    /// Contacts, through [`LwwMapView`](grapevine_crdt::raw::LwwMapView). An entity is removed as
    /// a whole, and an edit that the remover had not seen brings all of it back.
    LwwMap,
    /// All other collections. A write cancels only the writes that its client had observed, so a
    /// removal leaves just the unseen ones.
    ObservedRemove,
}

/// The special rules of a collection.
#[derive(Debug)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "the rules are independent of each other"
)]
pub struct CollectionRules {
    /// The name that users see. The partitions of the entities follow from it, too.
    pub name: &'static str,
    /// Whether users write to the collection. The system writes to the others.
    pub(crate) is_of_users: bool,
    /// The feature that defines the collection. A node without it only stores and syncs the data.
    pub(crate) feature: Option<FeatureName>,
    /// Whether a write may read and change entities in other partitions.
    pub has_references: bool,
    /// Which entities share a partition.
    pub partitioning: Partitioning,
    /// How an edit merges with the writes that its client had not seen.
    pub(crate) merging: Merging,
    /// Whether several writes together determine what an entity shows.
    pub has_fields: bool,
    /// Whether an edit replaces only what its writer had seen. A peer then needs those writes
    /// before the edit.
    pub keeps_conflicts: bool,
    /// Whether a peer can apply a count before the counts of other replicas that its writer had.
    pub has_independent_counts: bool,
    /// The retention of deletions.
    pub deletions: Deletions,
}

impl CollectionRules {
    /// Returns the rules of a plain collection of users: each entity has one value, and deletions
    /// are remembered.
    #[must_use]
    const fn user(name: &'static str) -> Self {
        Self {
            name,
            is_of_users: true,
            feature: None,
            has_references: false,
            merging: Merging::ObservedRemove,
            partitioning: Partitioning::Keys,
            has_fields: false,
            keeps_conflicts: false,
            has_independent_counts: false,
            deletions: Deletions::Remembered,
        }
    }

    /// Returns the rules of a plain collection of the system, which has `partition` for itself.
    ///
    /// Every node receives the writes of a replica to one partition in their order. So no node sees
    /// the removal of an incarnation from the member list before it sees the next one. One check of
    /// the partition of tokens also shows whether any token has changed.
    #[must_use]
    const fn system(name: &'static str, partition: PartitionId) -> Self {
        Self {
            is_of_users: false,
            partitioning: Partitioning::OnePartition(partition),
            deletions: Deletions::Passing,
            ..Self::user(name)
        }
    }
}

/// Which entities of a collection share a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioning {
    /// The partition follows from the whole key.
    Keys,
    /// A *family* is the entities of one set or one topic. They share a partition, so one scan
    /// reads them all.
    Families {
        /// The ASCII character between the name of the family and the rest of the key.
        separator: char,
        /// True if the store has a [`FamilySize`](crate::FamilySize) for each family.
        are_counted: bool,
    },
    /// All entities are in this partition.
    OnePartition(PartitionId),
    /// The key begins with the number of a user partition, in two hexadecimal digits.
    Prefix,
}

/// The retention of the deletions in a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletions {
    /// They are never garbage-collected.
    RetainedForever,
    /// They are garbage-collected as soon as every node knows of them.
    Passing,
    /// They are remembered for as long as positions are valid, so that clients that were offline
    /// still receive them.
    Remembered,
    /// There are none: each node drops whole entities when it chooses. So these are in no digest.
    Local,
}

impl Partitioning {
    /// Returns the name of the family that a key belongs to, if it belongs to one.
    #[must_use]
    pub fn family_of(self, key: &str) -> Option<&str> {
        match self {
            Self::Families { separator, .. } => key.split_once(separator).map(|(family, _)| family),
            Self::Keys | Self::OnePartition(_) | Self::Prefix => None,
        }
    }
}

/// The index has the counters that expire, or that were deleted.
const COUNTERS: CollectionRules = CollectionRules {
    has_independent_counts: true,
    ..CollectionRules::user("counters")
};

/// A request is in the partition of its counter.
const IDEMPOTENCY_KEYS: CollectionRules = CollectionRules {
    is_of_users: false,
    partitioning: Partitioning::Prefix,
    deletions: Deletions::Local,
    ..CollectionRules::user("idempotency_keys")
};

/// The index has the values that expire.
const KV: CollectionRules = CollectionRules::user("kv");

/// Clients are told of messages only when they come, so a deletion
/// need not be remembered.
const TOPICS: CollectionRules = CollectionRules {
    partitioning: Partitioning::Families {
        separator: FAMILY_SEPARATOR,
        are_counted: false,
    },
    deletions: Deletions::Passing,
    ..CollectionRules::user("topics")
};

/// The index has the maps that expire.
const MAPS: CollectionRules = CollectionRules {
    has_fields: true,
    keeps_conflicts: true,
    ..CollectionRules::user("maps")
};

/// The index has the sets that expire.
const SETS: CollectionRules = CollectionRules {
    partitioning: Partitioning::Families {
        separator: MEMBER_SEPARATOR,
        are_counted: true,
    },
    keeps_conflicts: true,
    ..CollectionRules::user("sets")
};

const TOKENS: CollectionRules = CollectionRules::system("tokens", PartitionId::tokens());

const CHECKPOINTS: CollectionRules =
    CollectionRules::system("checkpoints", PartitionId::checkpoints());

/// The entity of a lease has the [`Fence`](grapevine_crdt::raw::Fence) of its last known holder,
/// and no other content. A fenced write checks it in its own commit, so it is in a partition that
/// every node has.
const FENCES: CollectionRules = CollectionRules {
    deletions: Deletions::RetainedForever,
    ..CollectionRules::system("fences", PartitionId::checkpoints())
};

/// The address book is in a higher layer, which adds its [`Hooks`](crate::Hooks).
const CONTACTS: CollectionRules = CollectionRules {
    feature: Some(FeatureName::Contacts),
    has_references: true,
    merging: Merging::LwwMap,
    has_fields: true,
    keeps_conflicts: true,
    ..CollectionRules::user("contacts")
};

/// The member list is in a higher layer (`cluster::member_list`).
const MEMBERS: CollectionRules = CollectionRules {
    has_fields: true,
    ..CollectionRules::system("members", PartitionId::member_list())
};
