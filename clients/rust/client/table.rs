//! Tables: records of the application's own type, each stored as a map.

use std::{fmt, marker::PhantomData};

use futures_util::{Stream, TryStreamExt as _};
use grapevine_api::{Change, Conflict, MapEntry};
use hyper::header;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{call::Call, error::Result, maps::path};
use crate::{Client, ClientError, Condition, Feed, Fields, ProblemKind};

/// An update gives up when other writes have changed its record this many times.
const MAX_UPDATE_ATTEMPTS: usize = 1_000;

/// The records of type `T` whose keys begin with a prefix. `T` must serialize as a JSON object.
///
/// The fields of a record merge one by one. If two nodes change the same field while they are apart,
/// the later value wins as a whole, and the other stays as a [conflict](Self::conflicts).
pub struct Table<T> {
    client: Client,
    prefix: String,
    record: PhantomData<fn() -> T>,
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<T> {
    /// A value of the table's type.
    Whole(T),
    /// Fields that do not make such a value. For example, one node deleted the record while another
    /// changed one field, so only that field is left.
    Partial(Fields),
}

/// A change of a record: see [`Table::watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordChange<T> {
    /// The key, without the prefix of the table.
    pub key: String,
    /// The record after the change; `None` if it was deleted.
    pub record: Option<Record<T>>,
    /// See [`Change::local`].
    pub local: bool,
}

impl Client {
    /// Returns the table of the maps whose keys begin with `prefix`, such as `tools/`.
    #[must_use]
    pub fn table<T>(&self, prefix: &str) -> Table<T> {
        Table {
            client: self.clone(),
            prefix: prefix.to_owned(),
            record: PhantomData,
        }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Table<T> {
    /// Returns a record, if it exists.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, key: &str) -> Result<Option<Record<T>>> {
        let stored = self.client.maps().get(&self.map_key(key)).await?;
        Ok(stored.map(|stored| stored.value.into()))
    }

    /// Creates a record, or replaces all its fields.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn put(&self, key: &str, record: &T) -> Result<()> {
        let maps = self.client.maps();
        let fields = fields_of(record)?;
        maps.put(&self.map_key(key), &fields, None, &Condition::None)
            .await
            .map(drop)
    }

    /// Lets `change` edit a record, and writes only the fields that it has changed. Returns the new
    /// record; `None` if there is none. `change` runs again if another write came between.
    ///
    /// For a number that several nodes change, take [`Self::add`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PartialRecord`](crate::ClientError::PartialRecord) if the stored record lacks fields.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn update(&self, key: &str, mut change: impl FnMut(&mut T)) -> Result<Option<T>> {
        let maps = self.client.maps();
        let key = self.map_key(key);
        let mut attempts = 0;
        while let Some(stored) = maps.get(&key).await? {
            let unchanged = stored.unchanged();
            let Record::Whole(mut record) = stored.value.clone().into() else {
                return Err(ClientError::PartialRecord(key));
            };
            let before = fields_of(&record)?;
            change(&mut record);
            let changes = difference(before, fields_of(&record)?);
            check_changes::<T>(stored.value, &changes)?;
            attempts += 1;
            match maps.put_fields(&key, &changes, &unchanged).await {
                Err(error)
                    if error.is(ProblemKind::PreconditionFailed)
                        && attempts < MAX_UPDATE_ATTEMPTS => {}
                result => return result.map(|_| Some(record)),
            }
        }
        Ok(None)
    }

    /// Adds `by` to a number in a record, and returns the sum. The additions of all nodes add up, so
    /// give the field a signed type. A missing field stands at 0.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the value is not a number, or would overflow.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn add(&self, key: &str, field: &str, by: i64) -> Result<i64> {
        let key = self.map_key(key);
        Ok(self.client.maps().add(&key, field, by).await?.value)
    }

    /// Deletes a record. Returns true if it existed.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, key: &str) -> Result<bool> {
        let call = Call::delete(path(&self.map_key(key), "")).header(header::IF_MATCH, "*")?;
        match self.client.send(call).await {
            Err(error) if error.is(ProblemKind::PreconditionFailed) => {
                // The record may have expired here, while another node has renewed it.
                self.client.maps().delete(&self.map_key(key)).await?;
                Ok(false)
            }
            result => result.map(|_| true),
        }
    }

    /// Lists all records with their keys, sorted by key.
    pub fn list(&self) -> impl Stream<Item = Result<(String, Record<T>)>> + Unpin + use<T> {
        let table = self.clone();
        let maps = self.client.maps().list(&self.prefix);
        maps.into_stream()
            .map_ok(move |map| (table.record_key(&map.key), map.fields.into()))
    }

    /// Returns the values of a record that lost a merge. A new value of a field settles its conflicts.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn conflicts(&self, key: &str) -> Result<Vec<Conflict>> {
        let mut conflicts = self.client.maps().conflicts(&self.map_key(key));
        conflicts.take(usize::MAX).await
    }

    /// Follows the changes of all records, as [`Client::watch`] does.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Gone`](crate::ProblemKind::Gone) if the position is no longer valid.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn watch(&self, since: Option<&str>) -> Result<Feed<RecordChange<T>>> {
        let feed = self
            .client
            .watch(Some("maps"), Some(&self.prefix), since)
            .await?;
        let table = self.clone();
        Ok(feed.convert(move |change| table.clone().read_change(change)))
    }

    async fn read_change(self, change: Change) -> Result<RecordChange<T>> {
        let key = self.record_key(&change.key);
        let local = change.local;
        let record = match change
            .value
            .and_then(|value| serde_json::from_value::<MapEntry>(value).ok())
        {
            Some(map) => Some(map.fields.into()),
            None if change.deleted => None,
            // The record is too large for an event.
            None => self.get(&key).await?,
        };
        Ok(RecordChange { key, record, local })
    }

    fn map_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    fn record_key(&self, map_key: &str) -> String {
        map_key
            .strip_prefix(&self.prefix)
            .unwrap_or(map_key)
            .to_owned()
    }
}

/// Returns the fields that are not null. Refuses a record that a read would return differently.
fn fields_of<T: Serialize + DeserializeOwned>(record: &T) -> Result<Fields> {
    let encode = |record: &T| {
        let mut fields: Fields = serde_json::from_value(serde_json::to_value(record)?)?;
        fields.retain(|_, value| !value.is_null());
        serde_json::Result::Ok(fields)
    };
    let fields = encode(record).map_err(unstorable)?;
    let read = T::deserialize(&fields)
        .and_then(|record| encode(&record))
        .map_err(unstorable)?;
    match read.keys().find(|name| !fields.contains_key(*name)) {
        Some(name) => Err(unstorable(format!(
            "`{name}` is None or NaN, but has a default"
        ))),
        None => Ok(fields),
    }
}

/// Refuses `changes` if the stored fields are no record afterwards.
fn check_changes<T: DeserializeOwned>(mut stored: Fields, changes: &Fields) -> Result<()> {
    stored.extend(changes.clone());
    stored.retain(|_, value| !value.is_null());
    if stored.is_empty() {
        return Err(unstorable("it has no field with a value"));
    }
    T::deserialize(&stored).map(drop).map_err(unstorable)
}

fn unstorable(reason: impl fmt::Display) -> ClientError {
    ClientError::Request(format!("the record cannot be stored as a map: {reason}"))
}

/// Returns the changed fields, and a null for each removed one.
fn difference(mut before: Fields, mut after: Fields) -> Fields {
    after.retain(|name, value| before.remove(name).as_ref() != Some(value));
    after.extend(before.into_iter().map(|(name, _)| (name, Value::Null)));
    after
}

impl<T> Record<T> {
    /// Returns the value, unless the record is partial.
    pub fn into_whole(self) -> Option<T> {
        match self {
            Self::Whole(value) => Some(value),
            Self::Partial(_) => None,
        }
    }
}

impl<T: DeserializeOwned> From<Fields> for Record<T> {
    fn from(fields: Fields) -> Self {
        T::deserialize(&fields).map_or(Self::Partial(fields), Self::Whole)
    }
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Self {
        self.client.table(&self.prefix)
    }
}

impl<T> fmt::Debug for Table<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Table").field(&self.prefix).finish()
    }
}
