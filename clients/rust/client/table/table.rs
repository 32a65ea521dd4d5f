//! The operations on the records of a table.

use std::{fmt, marker::PhantomData, sync::Arc};

use futures_util::{Stream, TryStreamExt as _};
use grapevine_api::{Change, Conflict, MapEntry};
use hyper::header;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{
    encoding::{decode, patch_body, put_body, read_integer},
    merge_paths::MergePaths,
};
use crate::{
    Client, ClientError, Condition, Feed, Fields, ProblemKind,
    connection::call::Call,
    data::maps::path,
    error::{Result, found},
};

/// A write gives up when other writes have changed its record this many times.
const MAX_ATTEMPTS: usize = 1_000;

/// The records of type `T` whose keys begin with a prefix.
///
/// The fields of a record merge one by one. Each field is one value, unless you name it in
/// [`merge_nested`](Self::merge_nested). If two nodes change the same value while they are apart,
/// the later one wins, and the other stays as a [conflict](Self::conflicts).
///
/// `T` must be a map or a *plain struct*: one with named fields, none of which has serde's
/// `flatten`, `alias` or `skip_serializing`. Writes of other types are refused, because a mix of
/// their fields may not decode. The fields can have any type, so put an enum or a [`Value`] into
/// a field of a struct.
pub struct Table<T> {
    client: Client,
    prefix: String,
    merge_paths: Arc<MergePaths>,
    record: PhantomData<fn() -> T>,
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<T> {
    /// A value of the table's type.
    Whole(T),
    /// A map that does not decode. For example, an older program wrote it without a new field.
    Partial {
        /// The stored fields.
        fields: Fields,
        /// The error of `Deserialize`, after the path of the wrong value.
        reason: String,
    },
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
    /// The number of its [conflicts](Table::conflicts), which a deleted record can have too.
    pub conflicts: u64,
}

impl Client {
    /// Returns the table `name`. The record `saw` of the table `tools` is the map `tools/saw`.
    ///
    /// No `/` is added if the name is empty, or already ends with ASCII punctuation, as `tools:`
    /// does.
    #[must_use]
    pub fn table<T>(&self, name: &str) -> Table<T> {
        let needs_slash = name.ends_with(|last: char| !last.is_ascii_punctuation());
        self.table_with_prefix(&format!("{name}{}", if needs_slash { "/" } else { "" }))
    }

    /// Returns the table of all maps whose keys begin with exactly `prefix`.
    #[must_use]
    pub fn table_with_prefix<T>(&self, prefix: &str) -> Table<T> {
        Table {
            client: self.clone(),
            prefix: prefix.to_owned(),
            merge_paths: Arc::default(),
            record: PhantomData,
        }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Table<T> {
    /// Lets the nested struct or map at `path` merge member by member, as the record does. Then two
    /// nodes can [`update`](Self::update) different members of it, and both changes stay.
    ///
    /// A path has the names that the fields have in JSON, with `/` between them. `*` stands for
    /// each entry of a map. The objects along the path merge too.
    ///
    /// ```
    /// # use std::collections::BTreeMap;
    /// # use grapevine_client::{Client, Table};
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Serialize, Deserialize)]
    /// struct Van { depot: Address, stops: BTreeMap<String, Address> }
    /// #[derive(Serialize, Deserialize)]
    /// struct Address { street: String, phone: String }
    ///
    /// fn vans(client: &Client) -> Table<Van> {
    ///     client.table("vans").merge_nested("depot").merge_nested("stops/*")
    /// }
    /// ```
    ///
    /// Do not name a struct whose fields are valid only together, such as a start and an end. You
    /// can add or remove a path later, because it does not change how a record is stored.
    ///
    /// A write fails with [`Request`](crate::ClientError::Request) if the path does not lead to a
    /// map or a [plain struct](Table), or an `Option` of one. The part from a `*` on is checked
    /// when the map has an entry.
    #[must_use]
    pub fn merge_nested(mut self, path: &str) -> Self {
        Arc::make_mut(&mut self.merge_paths).add(path);
        self
    }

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
    /// [`Request`](crate::ClientError::Request) if JSON cannot keep a value, such as NaN, or if
    /// `T` or a path of [`Self::merge_nested`] cannot merge.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put(&self, key: &str, record: &T) -> Result<()> {
        let maps = self.client.maps();
        let fields = put_body(&self.merge_paths, record).map_err(unstorable)?;
        maps.put_minimal(&self.map_key(key), &fields, None, &Condition::None)
            .await
    }

    /// Lets `change` edit a record, and writes only the values that it has changed. Returns the new
    /// record; `None` if there is none. `change` runs again if another write came between.
    ///
    /// Stored fields that `T` does not know stay, also in nested structs. They are dropped only
    /// inside of a changed enum, item of a list, or flattened field.
    ///
    /// For a number that several nodes change, take [`Self::add`].
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PartialRecord`](crate::ClientError::PartialRecord) if the stored record does not decode.
    /// [`Request`](crate::ClientError::Request) if JSON cannot keep a value, such as NaN, or if
    /// `T` or a path of [`Self::merge_nested`] cannot merge.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn update(&self, key: &str, mut change: impl FnMut(&mut T)) -> Result<Option<T>> {
        let maps = self.client.maps();
        let key = self.map_key(key);
        let mut attempts = 0;
        let mut turn = None;
        while let Some(stored) = maps.get(&key).await? {
            let unchanged = stored.unchanged();
            let mut record: T = decode(&stored.value).map_err(|error| partial(&key, error))?;
            let before = serde_json::to_value(&record).map_err(unstorable)?;
            change(&mut record);
            let patch = patch_body(&self.merge_paths, stored.value, &before, &record)
                .map_err(unstorable)?;
            attempts += 1;
            match maps.patch_minimal(&key, &patch, &unchanged).await {
                Err(error)
                    if error.is(ProblemKind::PreconditionFailed) && attempts < MAX_ATTEMPTS => {}
                result => return result.map(|()| Some(record)),
            }
            if turn.is_none() {
                turn = Some(self.client.record_locks().lock(&key).await);
            }
        }
        Ok(None)
    }

    /// Adds `by` to an integer field at the top of a record, and returns the sum. `None` stands
    /// at 0.
    ///
    /// The additions of all nodes add up, and each node checks only its own sum. So give the field
    /// a signed type if nodes subtract from it while they are apart.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`MissingRecord`](crate::ClientError::MissingRecord) if there is no record, and
    /// [`PartialRecord`](crate::ClientError::PartialRecord) if it does not decode.
    /// [`Request`](crate::ClientError::Request) if `T` has no such field, or the sum does not fit.
    /// [`Conflict`](crate::ProblemKind::Conflict) if the sum would overflow an `i64`.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn add(&self, key: &str, field: &str, by: i64) -> Result<i64> {
        let key = self.map_key(key);
        let mut turn = None;
        for _ in 1..MAX_ATTEMPTS {
            match self.try_add(&key, field, by).await {
                Err(error) if error.is(ProblemKind::PreconditionFailed) => {}
                result => return result,
            }
            if turn.is_none() {
                turn = Some(self.client.record_locks().lock(&key).await);
            }
        }
        self.try_add(&key, field, by).await
    }

    /// Fails with `PreconditionFailed` if another write came between.
    async fn try_add(&self, key: &str, field: &str, by: i64) -> Result<i64> {
        let maps = self.client.maps();
        let missing = || ClientError::MissingRecord(key.to_owned());
        let refused =
            |error| ClientError::Request(format!("cannot add {by} to `{field}`: {error}"));
        let stored = maps.get(key).await?.ok_or_else(missing)?;
        let value = {
            let record = decode::<T>(&stored.value).map_err(|error| partial(key, error))?;
            read_integer(&self.merge_paths, &record, field).map_err(refused)?
        };
        let check = |sum: i64| {
            let mut fields = stored.value.clone();
            fields.insert(field.to_owned(), sum.into());
            let record = decode::<T>(&fields).map_err(refused)?;
            read_integer(&self.merge_paths, &record, field)
                .map(drop)
                .map_err(refused)
        };
        check(value.saturating_add(by))?;
        let mut tag = stored.tag.clone();
        if stored.value.get(field).is_none_or(Value::is_null) {
            let start = Fields::from_iter([(field.to_owned(), value.into())]);
            tag = maps.patch(key, &start, &stored.unchanged()).await?.tag;
        }

        // With a condition, an increment does not bring back a record that another node deletes.
        // Unless every sum fits the type, no other addition may come between.
        let fits_always = [i64::MIN, 0, i64::MAX]
            .into_iter()
            .try_for_each(check)
            .is_ok();
        let if_match = tag.as_deref().filter(|_| !fits_always).unwrap_or("*");
        Ok(maps.add_if(key, field, by, Some(if_match)).await?.value)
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

    /// Returns the values of a record that lost a merge, or that its deletion hides. A new value
    /// settles the conflicts at its path. So do [`Maps::choose`](crate::Maps::choose) and
    /// [`Maps::dismiss`](crate::Maps::dismiss), with the `key` and the `id` of a conflict.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn conflicts(&self, key: &str) -> Result<Vec<Conflict>> {
        let mut conflicts = self.client.maps().conflicts(&self.map_key(key));
        Ok(found(conflicts.take(usize::MAX).await)?.unwrap_or_default())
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
        Ok(RecordChange {
            key,
            record,
            local,
            conflicts: change.conflicts.unwrap_or(0),
        })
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

fn unstorable(reason: impl fmt::Display) -> ClientError {
    ClientError::Request(format!("the record cannot be stored: {reason}"))
}

fn partial(key: &str, reason: impl fmt::Display) -> ClientError {
    ClientError::PartialRecord {
        key: key.to_owned(),
        reason: reason.to_string(),
    }
}

impl<T> Record<T> {
    /// Returns the value, unless the record is partial.
    pub fn into_whole(self) -> Option<T> {
        match self {
            Self::Whole(value) => Some(value),
            Self::Partial { .. } => None,
        }
    }
}

impl<T: DeserializeOwned> From<Fields> for Record<T> {
    fn from(fields: Fields) -> Self {
        match decode(&fields) {
            Ok(record) => Self::Whole(record),
            Err(error) => Self::Partial {
                fields,
                reason: error.to_string(),
            },
        }
    }
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Self {
        Self {
            merge_paths: Arc::clone(&self.merge_paths),
            ..self.client.table_with_prefix(&self.prefix)
        }
    }
}

impl<T> fmt::Debug for Table<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Table").field(&self.prefix).finish()
    }
}
