//! `hints.redb`: the hints of this node. It is not part of the store, of a bundle or of a backup.
//!
//! Every function blocks, and every change is durable when it returns.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    fs::{self, File},
    ops::Bound,
    path::Path,
};

use grapevine_model::{EntityId, GrantId, PartitionId, PartitionSet};
use grapevine_platform::sync_directory;
use grapevine_store::integrity::{
    begin_write, catch_corruption, checked, open_small_file, with_checksum,
};
use redb::{
    Database, ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _,
    TableDefinition, TableHandle as _,
};
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::{hint::HintId, user_space::UserSpace};

/// Each hint of one entity takes a later millisecond, and the clock follows. A hint that would be
/// further ahead than this is refused.
const MAX_LEAD_MS: u64 = 2_000;

/// For each id: the partition, the entity, and the write as CBOR with a checksum over all.
const HINTS: TableDefinition<'static, u128, (u8, &str, &[u8])> = TableDefinition::new("hints_v2");
/// For each entity with hints: the time of its latest one, in milliseconds since 1970.
const LATEST: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("latest_v2");
/// For each hint that a replica has refused: the reason.
const REFUSALS: TableDefinition<'static, u128, &[u8]> = TableDefinition::new("refusals_v2");

/// The approximate space of a hint beside its write.
const HINT_OVERHEAD_BYTES: u64 = 128;
/// The maximum number of hints that one read returns.
const MAX_HINTS_PER_READ: usize = 1_000;
/// A read ends with the hint that reaches this size.
const MAX_BYTES_PER_READ: u64 = 4 * 1_024 * 1_024;

/// `hints.redb` cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot use hints.redb: {0}")]
pub struct HintFileError(pub(super) Box<redb::Error>);

impl<E: Into<redb::Error>> From<E> for HintFileError {
    fn from(error: E) -> Self {
        Self(Box::new(error.into()))
    }
}

/// The number, size and times of the stored hints.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    /// The number of hints in each partition that has some.
    pub(super) counts: BTreeMap<PartitionId, u64>,
    pub(super) bytes: u64,
    /// The oldest and the newest hint.
    pub(super) range: Option<(HintId, HintId)>,
}

impl Totals {
    /// Returns the partitions that have hints.
    pub(super) fn partitions(&self) -> PartitionSet {
        self.counts.keys().copied().collect()
    }

    fn add(&mut self, partition: PartitionId, bytes: u64) {
        *self.counts.entry(partition).or_default() += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, partition: PartitionId, bytes: u64) {
        match self.counts.get_mut(&partition) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(self.counts.remove(&partition)),
        }
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// A hint as it was read. `W` is the type of its write.
#[derive(Debug)]
pub(super) struct StoredHint<W> {
    pub(super) id: HintId,
    pub(super) partition: PartitionId,
    /// `None` if it is damaged, or another version wrote it.
    pub(super) write: Option<W>,
    pub(super) bytes: u64,
    pub(super) refusal: Option<String>,
}

/// The open file.
pub(super) struct HintFile {
    database: Database,
    pub(super) totals: Totals,
    pub(super) user_space: UserSpace,
}

impl HintFile {
    /// Opens the file, or creates it.
    pub(super) fn open(path: &Path) -> Result<Self, HintFileError> {
        let database = match open_small_file(path) {
            Err(redb::Error::Corrupted(_)) => catch_corruption(|| rebuild(path))?,
            database => database?,
        };
        if let Some(directory) = path.parent() {
            sync_directory(directory)?;
        }
        let mut totals = Totals::default();
        let transaction = begin_write(&database)?;
        // Opening a table creates it.
        transaction.open_table(LATEST)?;
        transaction.open_table(REFUSALS)?;
        for row in transaction.open_table(HINTS)?.iter()? {
            let (_, value) = row?;
            let (partition, entity, write) = value.value();
            totals.add(PartitionId::new(partition), size(entity, write));
        }
        let mut file = Self {
            database,
            totals,
            user_space: UserSpace::default(),
        };
        file.commit(transaction)?;
        Ok(file)
    }

    /// Stores writes, while all hints together have at most `max_bytes`. Returns the id of each
    /// write that fits. Its time is after `after_ms`, and after that of the entity's last hint.
    pub(super) fn insert(
        &mut self,
        writes: &[(EntityId, Vec<u8>)],
        user: Option<GrantId>,
        after_ms: u64,
        max_bytes: u64,
    ) -> Result<Vec<Option<HintId>>, HintFileError> {
        let transaction = begin_write(&self.database)?;
        let mut ids = Vec::new();
        let mut hints = transaction.open_table(HINTS)?;
        let mut latest = transaction.open_table(LATEST)?;
        for (target, write) in writes {
            let entity = target.to_string();
            let partition = target.partition();
            let id = HintId::new(latest_ms(&latest, &entity)?.max(after_ms) + 1);
            let write = with_checksum(
                HINTS.name(),
                &hint_key(id.0.as_u128(), partition.get(), &entity),
                write,
            );
            let bytes = size(&entity, &write);
            if self.totals.bytes + bytes > max_bytes
                || id.unix_ms() > after_ms + MAX_LEAD_MS
                || user.is_some_and(|user| !self.user_space.try_add(user, id, bytes, max_bytes))
            {
                ids.push(None);
                continue;
            }
            set_latest(&mut latest, &entity, id)?;
            hints.insert(id.0.as_u128(), (partition.get(), &*entity, &write[..]))?;
            self.totals.add(partition, bytes);
            ids.push(Some(id));
        }
        drop((hints, latest));
        if ids.iter().any(Option::is_some) {
            self.commit(transaction)?;
        }
        Ok(ids)
    }

    /// Returns the next hints of `partitions` that follow `after`, the oldest first.
    pub(super) fn read<W: DeserializeOwned>(
        &self,
        after: Option<HintId>,
        partitions: PartitionSet,
    ) -> Result<Vec<StoredHint<W>>, HintFileError> {
        let transaction = self.database.begin_read()?;
        let refusals = transaction.open_table(REFUSALS)?;
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.0.as_u128()));
        let mut hints = Vec::new();
        let mut read_bytes = 0;
        for row in transaction
            .open_table(HINTS)?
            .range((from, Bound::Unbounded))?
        {
            let (key, value) = row?;
            let (partition, entity, write) = value.value();
            let partition = PartitionId::new(partition);
            let bytes = size(entity, write);
            if !partitions.contains(partition) {
                continue;
            }
            let write = checked(
                HINTS.name(),
                &hint_key(key.value(), partition.get(), entity),
                write,
            );
            let refusal = refusals.get(key.value())?.and_then(|row| {
                let reason =
                    checked(REFUSALS.name(), &key.value().to_be_bytes(), row.value()).ok()?;
                Some(String::from_utf8_lossy(reason).into_owned())
            });
            hints.push(StoredHint {
                id: HintId(Uuid::from_u128(key.value())),
                partition,
                write: write
                    .ok()
                    .and_then(|write| ciborium::from_reader(write).ok()),
                bytes,
                refusal,
            });
            read_bytes += bytes;
            if hints.len() == MAX_HINTS_PER_READ || read_bytes >= MAX_BYTES_PER_READ {
                break;
            }
        }
        Ok(hints)
    }

    /// Deletes the hints `done`, and records why others were `refused`. Returns the number of
    /// deleted hints.
    pub(super) fn update(
        &mut self,
        done: &[HintId],
        refused: &[(HintId, String)],
    ) -> Result<u64, HintFileError> {
        let transaction = begin_write(&self.database)?;
        let mut deleted = 0;
        let mut hints = transaction.open_table(HINTS)?;
        let mut latest = transaction.open_table(LATEST)?;
        let mut refusals = transaction.open_table(REFUSALS)?;
        for id in done {
            let Some(value) = hints.remove(id.0.as_u128())? else {
                continue;
            };
            let (partition, entity, write) = value.value();
            if latest_ms(&latest, entity)? == id.unix_ms() {
                latest.remove(entity)?;
            }
            refusals.remove(id.0.as_u128())?;
            self.totals
                .remove(PartitionId::new(partition), size(entity, write));
            self.user_space.remove(*id, size(entity, write));
            deleted += 1;
        }
        for (id, reason) in refused {
            // The operator may have dropped it meanwhile.
            if hints.get(id.0.as_u128())?.is_some() {
                let row = with_checksum(REFUSALS.name(), id.0.as_bytes(), reason.as_bytes());
                refusals.insert(id.0.as_u128(), row.as_slice())?;
            }
        }
        drop((hints, latest, refusals));
        self.commit(transaction)?;
        Ok(deleted)
    }

    fn commit(&mut self, mut transaction: redb::WriteTransaction) -> Result<(), HintFileError> {
        let hints = transaction.open_table(HINTS)?;
        let ids = [hints.first()?, hints.last()?];
        let [first, last] = ids.map(|row| Some(HintId(Uuid::from_u128(row?.0.value()))));
        self.totals.range = first.zip(last);
        drop(hints);
        // Otherwise redb cannot open a damaged file after a crash.
        transaction.set_quick_repair(true);
        Ok(transaction.commit()?)
    }
}

/// Replaces a damaged file by a copy of its hints. No peer has them, so a damaged hint stays in the
/// list until an operator drops it.
fn rebuild(path: &Path) -> Result<Database, HintFileError> {
    tracing::error!(
        "hints.redb is damaged; `grapevine cluster hints` lists the hints that are lost"
    );
    let old = Database::open(path)?;
    let old_hints = old.begin_read()?.open_table(HINTS)?;
    let new_path = path.with_extension("rebuild");
    File::create(&new_path)?;
    let new = open_small_file(&new_path)?;
    let transaction = begin_write(&new)?;
    let mut hints = transaction.open_table(HINTS)?;
    let mut latest = transaction.open_table(LATEST)?;
    for row in old_hints.iter()? {
        let (id, value) = row?;
        let (partition, entity, write) = value.value();
        if checked(
            HINTS.name(),
            &hint_key(id.value(), partition, entity),
            write,
        )
        .is_ok()
        {
            hints.insert(id.value(), value.value())?;
            set_latest(&mut latest, entity, HintId(Uuid::from_u128(id.value())))?;
        } else {
            // Nothing of it can be trusted. Its id has a time, which would move the clock.
            hints.insert(HintId::new(1).0.as_u128(), (0, "", &[][..]))?;
        }
    }
    if hints.len()? != old_hints.len()? {
        return Err(redb::Error::Corrupted("some hints cannot be found".to_owned()).into());
    }
    drop((hints, latest));
    transaction.commit()?;
    fs::rename(new_path, path)?;
    Ok(new)
}

type LatestTable<'txn> = redb::Table<'txn, &'static str, &'static [u8]>;

/// Returns the time of the latest hint of an entity; 0 if it has none.
fn latest_ms(latest: &LatestTable<'_>, entity: &str) -> Result<u64, HintFileError> {
    let Some(row) = latest.get(entity)? else {
        return Ok(0);
    };
    let time = checked(LATEST.name(), entity.as_bytes(), row.value())?;
    Ok(time.try_into().map_or(0, u64::from_be_bytes))
}

fn set_latest(latest: &mut LatestTable<'_>, entity: &str, id: HintId) -> Result<(), HintFileError> {
    let row = with_checksum(
        LATEST.name(),
        entity.as_bytes(),
        &id.unix_ms().to_be_bytes(),
    );
    latest.insert(entity, row.as_slice())?;
    Ok(())
}

/// Returns what the checksum of a hint covers besides its write.
fn hint_key(id: u128, partition: u8, entity: &str) -> Vec<u8> {
    [&id.to_be_bytes()[..], &[partition], entity.as_bytes()].concat()
}

fn size(entity: &str, write: &[u8]) -> u64 {
    (2 * entity.len() + write.len()) as u64 + HINT_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use grapevine_model::Collection;

    use super::*;

    fn write(key: &str) -> (EntityId, Vec<u8>) {
        let id = EntityId::new(Collection::Kv, key).expect("the key is valid");
        (id, vec![0; 100])
    }

    fn times(file: &mut HintFile, keys: &[&str], after_ms: u64) -> Vec<Option<u64>> {
        let writes: Vec<_> = keys.iter().map(|key| write(key)).collect();
        let ids = file
            .insert(&writes, None, after_ms, 1_000)
            .expect("it is written");
        ids.into_iter().map(|id| id.map(HintId::unix_ms)).collect()
    }

    #[test]
    fn the_hints_of_one_entity_stay_close_to_the_clock() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut file = HintFile::open(&directory.path().join("hints.redb")).expect("it is created");
        times(&mut file, &["a"], MAX_LEAD_MS - 1);
        assert_eq!(times(&mut file, &["a", "b"], 0), [None, Some(1)]);
    }

    #[test]
    fn a_damaged_hint_is_listed_and_the_others_stay() -> Result<(), Box<dyn std::error::Error>> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("hints.redb");
        times(&mut HintFile::open(&path)?, &["intact", "damaged"], 50);
        let mut bytes = fs::read(&path)?;
        for offset in 0..bytes.len() {
            if bytes[offset..].starts_with(b"damaged") {
                bytes[offset] ^= 1;
            }
        }
        fs::write(&path, bytes)?;
        let hints = HintFile::open(&path)?.read::<u8>(None, PartitionSet::USER)?;
        let writes: Vec<_> = hints.iter().map(|hint| hint.write).collect();
        assert_eq!(writes, [None, Some(0)]);
        Ok(())
    }

    #[test]
    fn a_hint_is_later_than_the_clock_and_than_the_last_hint_of_its_entity() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("hints.redb");
        let mut file = HintFile::open(&path).expect("it is created");
        let first = times(&mut file, &["a", "b", "a"], 50);
        assert_eq!(first, [Some(51), Some(51), Some(52)]);
        drop(file);
        // The clock was set back, and the fifth hint does not fit.
        let mut file = HintFile::open(&path).expect("it opens");
        assert_eq!(times(&mut file, &["a", "c"], 10), [Some(53), None]);
        let stored = file
            .read::<()>(None, PartitionSet::USER)
            .expect("it is read");
        let ids: Vec<HintId> = stored.iter().map(|hint| hint.id).collect();
        assert_eq!(file.update(&ids, &[]).expect("it is written"), 4);
        assert_eq!((file.totals.bytes, file.totals.range), (0, None));
        assert!(file.totals.counts.is_empty());
    }
}
