//! Commands that list keys, or what is in them: `SCAN`, `KEYS`, `DBSIZE`, `HSCAN`, `SSCAN` and
//! `SMEMBERS`.
//!
//! The cursor of a `SCAN` is a number for clients, but the next page begins after a key. So the
//! node remembers the keys of the last cursors. A connection can go on with the cursor of another
//! one of the same user, but not on another node.

use bytes::Bytes;
use grapevine_model::{Collection, GrantId, KEY_COLLECTIONS};
use grapevine_service::{MAX_PAGE_LIMIT, Page, PageRequest, Session};

use super::{cursors::ScanPosition, hashes, keys::WRONG_TYPE, sets::set_key};
use crate::{
    connection::{client::Client, pipeline::Pipeline},
    glob::{Glob, checked_pattern, literal_prefix},
    keyspace::{can_be_set, count_keys, key_names},
    protocol::{
        decoder::integer,
        reply::{RedisError, Reply, to_replies},
    },
};

/// The number of keys in a page, if the client gives none.
const DEFAULT_COUNT: usize = 10;
/// The maximum size in bytes of what `KEYS` and `SMEMBERS` return.
const MAX_LIST_BYTES: usize = 16 * 1_024 * 1_024;
/// The memory that an item takes on the node beside its bytes.
const ITEM_BYTES: usize = 16;

/// The arguments of a scan.
struct ScanOptions {
    position: ScanPosition,
    pattern: Bytes,
    count: usize,
    /// The collections of the keys that it asks for.
    collections: Vec<Collection>,
}

impl Client {
    /// Returns a page of the keys that match `pattern`, and where the next page begins, if there is
    /// one.
    async fn page(
        &self,
        pattern: &Bytes,
        (collection, after): ScanPosition,
        limit: usize,
    ) -> Result<(Vec<Vec<u8>>, Option<ScanPosition>), RedisError> {
        let session = Session::default();
        let reader = self.service.reads.read(self.caller()?, &session).await?;
        let request = PageRequest {
            prefix: literal_prefix(pattern).to_owned(),
            after,
            limit,
        };
        let glob = Glob::new(pattern);
        let includes = move |key: &str| glob.matches(key.as_bytes());
        let page = key_names(reader, KEY_COLLECTIONS[collection], request, includes);
        let page = self.service.local.unless_closing(page).await??;
        let next = match page.next {
            Some(last) => Some((collection, Some(last))),
            None => next_collection(collection),
        };
        Ok((page.items, next))
    }

    /// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
    pub(crate) async fn scan(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let scan = self.scan_options(&arguments[1..], true)?;
        let mut keys = Vec::new();
        let mut next = Some(scan.position);
        while let Some(position) = next {
            let (more, after) = if scan.collections.contains(&KEY_COLLECTIONS[position.0]) {
                let limit = scan.count - keys.len();
                self.page(&scan.pattern, position, limit).await?
            } else {
                (Vec::new(), next_collection(position.0))
            };
            keys.extend(more);
            next = after;
            // A page may be short, so that a search takes no longer than its limit.
            if keys.len() == scan.count || matches!(next, Some((_, Some(_)))) {
                break;
            }
        }
        Ok(self.found(next, to_replies(keys)))
    }

    /// `HSCAN key cursor [MATCH pattern] [COUNT count]`. All fields are in one page.
    pub(crate) async fn hscan(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let scan = self.scan_options(&arguments[2..], false)?;
        let mut pipeline = Pipeline::default();
        pipeline.push_result(0, hashes::hgetall(self, arguments));
        let mut replies = pipeline.run_some(&self.service, self.caller()).await;
        let Some((_, Reply::Map(fields))) = replies.pop_if(|(_, reply)| !reply.is_error()) else {
            return Ok(replies.pop().map_or(Reply::Nothing, |(_, error)| error));
        };
        let glob = Glob::new(&scan.pattern);
        let is_match = |name: &Reply| matches!(name, Reply::Bytes(bytes) if glob.matches(bytes));
        let fields = fields.into_iter().filter(|(name, _)| is_match(name));
        let fields = fields.flat_map(|(name, value)| [name, value]);
        Ok(self.found(None, fields.collect()))
    }

    /// `SSCAN key cursor [MATCH pattern] [COUNT count]`.
    pub(crate) async fn sscan(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let scan = self.scan_options(&arguments[2..], false)?;
        let (_, after) = scan.position;
        let page = self.members(&arguments[1], after, scan.count).await?;
        let next = page.next.map(|last| (0, Some(last)));
        let members = page.items.into_iter();
        let glob = Glob::new(&scan.pattern);
        let members = members.filter(|member| glob.matches(member));
        Ok(self.found(next, to_replies(members)))
    }

    /// `SMEMBERS key`.
    pub(crate) async fn smembers(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let mut members = Vec::new();
        let mut bytes = 0;
        let mut after = None;
        loop {
            let page = self.members(&arguments[1], after, usize::MAX).await?;
            bytes += bytes_of(&page.items);
            if bytes > MAX_LIST_BYTES {
                return Err(RedisError::refusal("ERR the set is too large; use SSCAN"));
            }
            members.extend(to_replies(page.items));
            after = page.next;
            if after.is_none() {
                return Ok(Reply::Set(members));
            }
        }
    }

    /// Returns a page of the members of a set.
    async fn members(
        &self,
        key: &[u8],
        after: Option<String>,
        limit: usize,
    ) -> Result<Page, RedisError> {
        let set = set_key(key)?;
        let session = Session::default();
        let caller = self.caller()?;
        let partition = set.id().partition();
        let reader = self
            .service
            .reads
            .read_partition(caller, &session, partition)
            .await?;
        if !can_be_set(&reader, &set).await? {
            return Err(WRONG_TYPE);
        }
        let members = reader.members(set, after, limit, |member| {
            Ok(member.bytes.clone().unwrap_or_default())
        });
        Ok(self.service.local.unless_closing(members).await??)
    }

    /// Reads a cursor and the options after it.
    fn scan_options(&self, arguments: &[Bytes], has_type: bool) -> Result<ScanOptions, RedisError> {
        let cursor = str::from_utf8(&arguments[0]).ok();
        let cursor: Option<u64> = cursor.and_then(|cursor| cursor.parse().ok());
        let position = match cursor.ok_or(RedisError::new("ERR invalid cursor"))? {
            0 => (0, None),
            cursor => {
                let unknown = "ERR this cursor is unknown or too old; begin again with 0";
                self.service
                    .cursors
                    .get(self.user_id(), cursor)
                    .ok_or(RedisError::refusal(unknown))?
            }
        };
        let mut scan = ScanOptions {
            position,
            pattern: Bytes::from_static(b"*"),
            count: DEFAULT_COUNT,
            collections: KEY_COLLECTIONS.to_vec(),
        };
        let (options, []) = arguments[1..].as_chunks::<2>() else {
            return Err(RedisError::SYNTAX);
        };
        for option in options {
            match option[0].to_ascii_lowercase().as_slice() {
                b"match" => scan.pattern = checked_pattern(&option[1])?.clone(),
                b"count" => {
                    let requested = integer(&option[1]).ok_or(RedisError::NO_INTEGER)?;
                    let Ok(requested @ 1..) = usize::try_from(requested) else {
                        return Err(RedisError::SYNTAX);
                    };
                    scan.count = requested.min(MAX_PAGE_LIMIT);
                }
                b"type" if has_type => {
                    scan.collections = match option[1].to_ascii_lowercase().as_slice() {
                        b"string" => vec![Collection::Kv, Collection::Counters],
                        b"hash" => vec![Collection::Maps],
                        b"set" => vec![Collection::Sets],
                        _ => Vec::new(),
                    }
                }
                _ => return Err(RedisError::SYNTAX),
            }
        }
        Ok(scan)
    }

    fn user_id(&self) -> Option<GrantId> {
        self.caller().ok()?.user_id()
    }

    /// Returns the reply to a scan: the cursor of the next page, and the items.
    fn found(&self, next: Option<ScanPosition>, items: Vec<Reply>) -> Reply {
        let next = next.map_or(0, |position| {
            self.service.cursors.remember(self.user_id(), position)
        });
        Reply::Array(vec![next.to_string().into(), Reply::Array(items)])
    }

    /// `KEYS pattern`.
    pub(crate) async fn keys(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let pattern = checked_pattern(&arguments[1])?;
        let mut keys = Vec::new();
        let mut bytes = 0;
        let mut next = Some((0, None));
        while let Some(position) = next {
            let (more, after) = self.page(pattern, position, usize::MAX).await?;
            bytes += bytes_of(&more);
            if bytes > MAX_LIST_BYTES {
                return Err(RedisError::refusal("ERR too many keys match; use SCAN"));
            }
            keys.extend(more);
            next = after;
        }
        Ok(Reply::Array(to_replies(keys)))
    }

    /// `DBSIZE`. For a limited token it lists the keys, which takes long if there are many.
    pub(crate) async fn dbsize(&self) -> Result<Reply, RedisError> {
        if let Some(count) = count_keys(&self.service, self.caller()?).await? {
            return Ok(Reply::count(count));
        }
        let mut count = 0;
        let mut next = Some((0, None));
        let all = Bytes::from_static(b"*");
        while let Some(position) = next {
            let (keys, after) = self.page(&all, position, usize::MAX).await?;
            count += keys.len();
            next = after;
        }
        Ok(Reply::count(count))
    }
}

fn next_collection(collection: usize) -> Option<ScanPosition> {
    let next = collection + 1;
    (next < KEY_COLLECTIONS.len()).then_some((next, None))
}

fn bytes_of(items: &[Vec<u8>]) -> usize {
    items.iter().map(|item| ITEM_BYTES + item.len()).sum()
}
