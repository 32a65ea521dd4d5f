//! Idempotency records: they say which counts and batches have been accepted.
//!
//! The records of one key are an entity of their own, in the partition of the counter. Each
//! replica that accepts the request writes the count first, and then its record. So a node whose
//! vector covers a record has the count too. A transfer has the opposite order, so that no node
//! stores a count without its record. A record has no effect until its count arrives.
//!
//! Records are replicated like all data. But each node deletes its own copies, without a write, so
//! that an absent member cannot keep their space in use. For that reason a record is in the
//! digest only while it is unclaimed.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use grapevine_crdt::raw::{
    Acceptance, Dot, Entity, FieldCell, FieldKey, Origin, Timestamp, Value, VersionVector,
};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    Collection, EntityId, GrantId, IndexRules, PartitionId, PartitionSet, Usage, register_cell,
    short_hash,
};

const FORMAT: u8 = 3;
/// The format in the dumps of 0.4.0.
const OLD_FORMAT: u8 = 2;
/// The length of the key of an entity: its partition and a hash, in hexadecimal digits.
const KEY_BYTES: usize = 34;
/// The approximate size of a record on disk with its log and index rows, without the counter's
/// name.
const RECORD_BYTES: usize = 400;

/// How long the key of a client's own retries lasts, in milliseconds. No key of this age or older
/// takes the place of a new one.
pub const RETRY_LIFETIME_MS: u64 = 60 * 60 * 1_000;

const FIRST_LIMITED_POOL: u32 = 1 << 31;
const FIRST_USER_POOL: u32 = u32::MAX - 2;

/// The digest of the idempotency key of a count.
pub type CountKey = [u8; 14];

/// The idempotency key of a request.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The digest of the key.
    pub digest: CountKey,
    /// A hash of the request. A retry has the same one.
    pub fingerprint: u64,
    /// True if a client has made the key for its own retries: see [`RETRY_LIFETIME_MS`].
    pub is_short_lived: bool,
}

/// Records that share a limit of space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecordPool(pub u32);

impl RecordPool {
    /// The requests of all access tokens without a limit.
    pub const REQUESTS: Self = Self(0);
    /// Offline edits and recoveries.
    pub const OFFLINE: Self = Self(1);
    /// The requests of users with a JWT.
    pub const USER_REQUESTS: Self = Self(FIRST_USER_POOL);
    /// The offline edits of users.
    pub const USER_OFFLINE: Self = Self(FIRST_USER_POOL + 1);
    /// All results of [`Self::name`].
    pub const NAMES: [&str; 4] = ["requests", "offline", "public", "users"];

    /// Returns the pool that a public token has for itself.
    #[must_use]
    pub fn public(token: GrantId) -> Self {
        Self::from_token(token, 2..FIRST_LIMITED_POOL)
    }

    /// Returns the pool that a limited access token has for its requests.
    #[must_use]
    pub fn limited(token: GrantId) -> Self {
        Self::from_token(token, FIRST_LIMITED_POOL..FIRST_USER_POOL)
    }

    fn from_token(token: GrantId, pools: Range<u32>) -> Self {
        let [a, b, c, d, ..] = short_hash(token.to_string().as_bytes()).to_be_bytes();
        Self(pools.start + u32::from_be_bytes([a, b, c, d]) % (pools.end - pools.start))
    }

    /// Returns true for the pool of a public token.
    #[must_use]
    pub const fn is_public(self) -> bool {
        matches!(self.0, 2..FIRST_LIMITED_POOL)
    }

    /// Returns true for the pools of offline edits, whose keys never expire.
    #[must_use]
    pub const fn is_offline(self) -> bool {
        matches!(self, Self::OFFLINE | Self::USER_OFFLINE)
    }

    /// Returns the name that metrics have for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        let [requests, offline, public, users] = Self::NAMES;
        match self {
            Self::REQUESTS => requests,
            Self::OFFLINE => offline,
            Self(..FIRST_LIMITED_POOL) => public,
            Self(FIRST_LIMITED_POOL..) => users,
        }
    }
}

/// The record of one replica that it has accepted a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRecord {
    /// The pool whose space it uses.
    pub pool: RecordPool,
    /// The prefix whose allowance it uses, if a user has made the request.
    pub prefix: Option<String>,
    /// The earliest possible time of the request (milliseconds since 1970).
    pub requested_ms: u64,
    /// The time from which a request with the same key is a new one (milliseconds since 1970).
    pub expires_ms: u64,
    /// Set if the record is *undated*: its node may have been off or paused since a peer last
    /// agreed with its clock. Both times may then be too early by any amount. Records with the same
    /// number have the same error.
    pub timeline: Option<u64>,
    /// See [`IdempotencyKey::fingerprint`].
    pub fingerprint: Option<u64>,
    /// The count; `None` for a batch, whose writes have their own records.
    pub count: Option<RecordedCount>,
}

/// The count that a request has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedCount {
    /// The name of the counter.
    pub counter: String,
    /// The time, the dot and the amount of the write that counted the request.
    pub acceptance: Acceptance,
    /// The `value` and the `expires_at` of the response, if it has shown the counter.
    pub response: Option<(i128, Option<String>)>,
}

impl IdempotencyRecord {
    /// Returns the entity with the records of a request. A purge of the counter raises its `epoch`.
    #[must_use]
    pub fn id(counter: &EntityId, epoch: u64, token: Option<GrantId>, key: CountKey) -> EntityId {
        let scope = format!("{epoch} {} {}", token.unwrap_or_default(), counter.key());
        let hash = short_hash(&[&key, scope.as_bytes()].concat());
        let key = format!("{:02x}{hash:032x}", counter.partition().get());
        EntityId::new(Collection::IdempotencyKeys, key).expect("the key is short")
    }

    /// Returns the entity with the records of a batch.
    #[must_use]
    pub fn batch_id(token: Option<GrantId>, key: CountKey) -> EntityId {
        // The digest as the name of a counter spreads the batches over all partitions.
        let name = EntityId::new(Collection::Counters, short_hash(&key).to_string());
        Self::id(&name.expect("the name is short"), 0, token, key)
    }

    /// Returns true if `id` has the form of a result of [`Self::id`].
    #[must_use]
    pub fn is_valid_id(id: &EntityId) -> bool {
        id.key().len() == KEY_BYTES && PartitionSet::USER.contains(id.partition())
    }

    /// Returns the records of each request that has used the key of `entity`, the oldest first.
    ///
    /// Only the times in the records separate two requests. So all nodes agree on them, whenever
    /// each one deletes its old records. Records that name different counters are never of one
    /// request, because a stolen leaf can write a record for its own counter into any entity.
    #[must_use]
    pub fn requests(entity: &Entity) -> Vec<Vec<Self>> {
        let values = entity.cells().filter_map(|(_, cell)| cell.bytes());
        let mut records: Vec<Self> = values.filter_map(Self::decode).collect();
        records.sort_by_key(|record| record.requested_ms);
        let mut requests: Vec<Vec<Self>> = Vec::new();
        for record in records {
            let mut earlier = requests.iter_mut();
            match earlier.rfind(|request| request[0].counter() == record.counter()) {
                Some(request) if request[0].is_repeated_by(&record) => {
                    request.push(record);
                }
                _ => requests.push(vec![record]),
            }
        }
        requests
    }

    /// Returns the record of the last request in `entity`, if it is the only one of that request,
    /// is dated, and has a count from `since_ms` on.
    #[must_use]
    pub fn last_dated(entity: &Entity, since_ms: u64) -> Option<Self> {
        let [record] = <[Self; 1]>::try_from(Self::requests(entity).pop()?).ok()?;
        let is_recent = record.acceptance()?.time.unix_ms() >= since_ms;
        (is_recent && record.timeline.is_none()).then_some(record)
    }

    /// Returns true if `later`, which has the same key, is the record of a retry.
    #[must_use]
    pub fn is_repeated_by(&self, later: &Self) -> bool {
        self.is_valid_on(later.timeline, later.requested_ms)
    }

    /// Returns true if a request with the same key is a retry, if a right clock shows `now_ms`.
    #[must_use]
    pub fn is_valid_at(&self, now_ms: u64) -> bool {
        self.is_valid_on(None, now_ms)
    }

    fn is_valid_on(&self, timeline: Option<u64>, now_ms: u64) -> bool {
        let is_age_unknown = self.timeline.is_some() && self.timeline != timeline;
        // The id of an offline edit is never used for another one.
        now_ms < self.expires_ms || is_age_unknown || self.pool.is_offline()
    }

    /// Returns the name of the counter; `None` for a batch.
    #[must_use]
    pub fn counter(&self) -> Option<&str> {
        self.count.as_ref().map(|count| count.counter.as_str())
    }

    /// Returns the write of the count, if there is one.
    #[must_use]
    pub fn acceptance(&self) -> Option<Acceptance> {
        self.count.as_ref().map(|count| count.acceptance)
    }

    /// Returns the bytes in which the record is stored.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        codec::encode_versioned(FORMAT, self).expect("a record is small")
    }

    /// Reads the result of [`Self::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_versioned(FORMAT, bytes).ok()
    }

    /// Like [`Self::decode`], for a record in a dump of any release.
    #[must_use]
    pub fn from_dump(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).or_else(|| {
            let (pool, requested_ms, expires_ms, fingerprint, count) =
                codec::decode_versioned(OLD_FORMAT, bytes).ok()?;
            Some(Self {
                pool,
                prefix: None,
                requested_ms,
                expires_ms,
                timeline: None,
                fingerprint,
                count,
            })
        })
    }

    /// Returns the cell of the write `dot` at `time` that stores the record.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        register_cell(Self::field(dot), Value::Bytes(self.encode()), dot, time)
    }

    /// Returns the field in which the write `dot` stores its record.
    pub(crate) fn field(dot: Dot) -> FieldKey {
        FieldKey::Register(format!("{}{}", Origin::from(dot.replica), dot.seq.get()).into())
    }
}

/// Selects the records that a delta leaves out, because no node can need them any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObsoleteRecords {
    /// The writes that all members except the receiver have. The sender has all that these members
    /// wrote before they got them.
    pub stable: VersionVector,
    /// The sender has all that the receiver wrote until this time (milliseconds since 1970).
    pub until_ms: u64,
}

impl ObsoleteRecords {
    /// Returns true if `entity` has the record of a request that only one replica has accepted, and
    /// that no other one can accept any more.
    #[must_use]
    pub fn contains(&self, id: &EntityId, entity: &Entity) -> bool {
        let mut cells = entity.cells();
        let (Collection::IdempotencyKeys, Some((_, cell)), None) =
            (id.collection(), cells.next(), cells.next())
        else {
            return false;
        };
        let record = cell.bytes().and_then(IdempotencyRecord::decode);
        self.stable.covers(cell.dot)
            && record.is_some_and(|record| !record.is_valid_at(self.until_ms))
    }
}

/// A row of the index of all requests. A pool has first its short-lived rows, and then the others.
/// Each part is sorted by `expires_ms`, and so by age.
#[derive(Clone, Copy, Debug)]
pub struct RequestRow<'a> {
    /// The pool of the records.
    pub pool: RecordPool,
    /// True if they last much longer than [`RETRY_LIFETIME_MS`], and are no offline edits.
    pub is_long_lived: bool,
    /// The time of the request. A short-lived row does not store it, so it is an estimate there.
    pub requested_ms: u64,
    /// The time at which the last of them expires (milliseconds since 1970).
    pub expires_ms: u64,
    /// Their approximate size on disk.
    pub bytes: u64,
    /// True if one of them has a [timeline](IdempotencyRecord::timeline).
    pub is_undated: bool,
    /// The key of their entity.
    pub key: &'a str,
}

impl<'a> RequestRow<'a> {
    pub(crate) const TAG: u8 = 13;

    /// Returns a key before the rows of `pool`, and after those of the lesser pools.
    #[must_use]
    pub fn bound(pool: RecordPool) -> Vec<u8> {
        [&[Self::TAG], &pool.0.to_be_bytes()[..]].concat()
    }

    /// Returns a key before the short-lived or the long-lived rows of `pool`, and one after them.
    #[must_use]
    pub fn bounds(pool: RecordPool, is_long_lived: bool) -> [Vec<u8>; 2] {
        let part = u8::from(is_long_lived);
        [part, part + 1].map(|part| [&Self::bound(pool)[..], &[part]].concat())
    }

    /// Reads a row. Returns `None` if it is not a row of this index.
    #[must_use]
    pub fn read(row: &'a [u8]) -> Option<Self> {
        let (pool, rest) = row.strip_prefix(&[Self::TAG])?.split_first_chunk()?;
        let (part, rest) = rest.split_first()?;
        let is_long_lived = *part != 0;
        let (expires_ms, rest) = split_time(rest)?;
        let (requested_ms, rest) = if is_long_lived {
            split_time(rest)?
        } else {
            (expires_ms.saturating_sub(RETRY_LIFETIME_MS), rest)
        };
        let (bytes, rest) = rest.split_first_chunk()?;
        let (is_undated, key) = rest.split_first()?;
        Some(Self {
            pool: RecordPool(u32::from_be_bytes(*pool)),
            is_long_lived,
            requested_ms,
            expires_ms,
            bytes: u16::from_be_bytes(*bytes).into(),
            is_undated: *is_undated != 0,
            key: str::from_utf8(key).ok()?,
        })
    }
}

fn split_time(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (time, rest) = bytes.split_first_chunk()?;
    Some((u64::from_be_bytes(*time), rest))
}

/// A row of the index of the requests that several replicas have counted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DuplicateRow {
    /// The name of the counter.
    pub counter: String,
    /// The writes that counted the same request, each with its time and amount.
    pub acceptances: Vec<Acceptance>,
}

impl DuplicateRow {
    /// The first byte of the rows.
    pub const TAG: u8 = 14;

    /// Returns a key before the rows of the counter `name`, and one after them.
    #[must_use]
    pub fn bounds(name: &str) -> [Vec<u8>; 2] {
        let from = codec::encode_versioned(Self::TAG, &name).expect("a name is short");
        // The length of a list follows the name, and no length begins with this byte.
        let to = [&from[..], &[u8::MAX]].concat();
        [from, to]
    }

    /// Reads a row. Returns `None` if it is not a row of this index.
    #[must_use]
    pub fn read(row: &[u8]) -> Option<Self> {
        codec::decode_versioned(Self::TAG, row.split_last_chunk::<KEY_BYTES>()?.0).ok()
    }
}

/// A row of the index of the requests of users, which is sorted by prefix and then by age.
#[derive(Clone, Copy, Debug)]
pub struct PrefixRow<'a> {
    /// The prefix whose allowance the records use.
    pub prefix: &'a str,
    /// The time of the request; `u64::MAX` for an offline edit, which is never forgotten early.
    pub requested_ms: u64,
    /// The key of the entity with the records.
    pub key: &'a str,
    /// The partition of the records.
    pub partition: PartitionId,
    /// Their approximate size on disk.
    pub usage: Usage,
}

impl<'a> PrefixRow<'a> {
    /// The first byte of the rows. The prefix, a zero, the time, the size and the key follow.
    pub const TAG: u8 = 32;
    /// The collection of the records.
    pub const COLLECTION: Collection = Collection::IdempotencyKeys;

    /// Reads a row. Returns `None` if it is not a row of this index.
    #[must_use]
    pub fn read(row: &'a [u8]) -> Option<Self> {
        let (rest, key) = row
            .strip_prefix(&[Self::TAG])?
            .split_last_chunk::<KEY_BYTES>()?;
        let (rest, bytes) = rest.split_last_chunk()?;
        let (prefix, requested_ms) = rest.split_last_chunk()?;
        let partition = u8::from_str_radix(str::from_utf8(&key[..2]).ok()?, 16).ok()?;
        Some(Self {
            prefix: str::from_utf8(prefix.strip_suffix(&[0])?).ok()?,
            requested_ms: u64::from_be_bytes(*requested_ms),
            key: str::from_utf8(key).ok()?,
            partition: PartitionId::new(partition),
            usage: Usage {
                record_bytes: u16::from_be_bytes(*bytes).into(),
                ..Usage::default()
            },
        })
    }
}

/// The rules of these indexes. Each row ends with the key of its entity.
pub(crate) const INDEX_RULES: IndexRules = IndexRules {
    version: || vec![4],
    rows: index_rows,
    key: |row| {
        let (head, key) = row.split_last_chunk::<KEY_BYTES>()?;
        let is_ours = matches!(
            *head.first()?,
            RequestRow::TAG | DuplicateRow::TAG | PrefixRow::TAG
        );
        str::from_utf8(key).ok().filter(|_| is_ours)
    },
};

fn index_rows(key: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let requests = IdempotencyRecord::requests(entity);
    let records = || requests.iter().flatten();
    let mut rows = BTreeSet::new();
    let Some(last) = records().max_by_key(|record| record.expires_ms) else {
        return rows;
    };
    let bytes = records().count() * (RECORD_BYTES + last.counter().map_or(0, str::len));
    let bytes = u16::try_from(bytes).unwrap_or(u16::MAX).to_be_bytes();
    if let Some(prefix) = &last.prefix {
        let requested_ms = if last.pool.is_offline() {
            u64::MAX
        } else {
            last.requested_ms
        };
        let parts: [&[u8]; 6] = [
            &[PrefixRow::TAG],
            prefix.as_bytes(),
            &[0],
            &requested_ms.to_be_bytes(),
            &bytes,
            key.as_bytes(),
        ];
        rows.insert(parts.concat().into());
    }
    // The record of a node that is unsure of the time lasts somewhat longer than its key.
    let since_ms = last
        .acceptance()
        .map_or(last.requested_ms, |count| count.time.unix_ms());
    let is_long_lived =
        !last.pool.is_offline() && last.expires_ms.saturating_sub(since_ms) > 2 * RETRY_LIFETIME_MS;
    let [mut row, _] = RequestRow::bounds(last.pool, is_long_lived);
    row.extend(last.expires_ms.to_be_bytes());
    if is_long_lived {
        row.extend(last.requested_ms.to_be_bytes());
    }
    row.extend(bytes);
    row.push(records().any(|record| record.timeline.is_some()).into());
    rows.insert([&row, key.as_bytes()].concat().into());
    for request in requests.iter().filter(|request| request.len() > 1) {
        let Some(counter) = request[0].counter() else {
            continue;
        };
        let duplicate = DuplicateRow {
            counter: counter.to_owned(),
            acceptances: request
                .iter()
                .filter_map(IdempotencyRecord::acceptance)
                .collect(),
        };
        let row = codec::encode_versioned(DuplicateRow::TAG, &duplicate);
        rows.extend(row.map(|row| [&row, key.as_bytes()].concat().into()));
    }
    rows
}
