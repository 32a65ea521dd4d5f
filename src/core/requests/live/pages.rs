//! The pages of `/v1/changes`.
//!
//! This node may never have seen the value that a client has. So each changed map that fails the
//! field filter is listed as `left`, with only its key.

use std::{fmt::Debug, sync::Arc};

use grapevine_api::{Change, ChangesPage, FolderAccess};
use grapevine_data::{Caller, ChangeRenderer, RawChange, ServiceError};
use grapevine_model::{
    Collection, KeyRanges, Limit, PartitionSet, Position, Role, Since,
    json_size::{MAX_EXPANSION, MAX_ITEM_BYTES, json_bytes},
    kv::MAX_VALUE_BYTES,
};
use grapevine_positions::{ChangesRead, CutView};
use grapevine_store::DeltaBudget;
use serde_json::value::RawValue;

use super::{entity_clock::entity_clock, folders::as_member};
use crate::{ChangeReads, Filter, PageQuery, Session};

/// A page ends after the entity with which it reaches this size.
const PAGE_BYTES: usize = 8 * 1_024 * 1_024;
/// Maximum number of reads for one page, if a field filter leaves little of each.
const MAX_FILTERED_READS: usize = 16;
/// The approximate size of a map that has left, without its key.
const LEFT_BYTES: usize = 100;

/// A request for a page of changes.
#[derive(Debug)]
pub struct ChangesRequest {
    /// Messages never pass it.
    pub filter: Filter,
    /// `None` begins a first reading.
    pub since: Option<Since>,
    /// With a list, even an empty one, the client accepts a node that is behind.
    pub awaited: Option<Vec<Since>>,
    /// Maximum number of changes.
    pub limit: usize,
    /// The page ends after the change with which it reaches about this size.
    pub max_bytes: Option<usize>,
    /// A value with more bytes of JSON is left out.
    pub max_value_bytes: Option<usize>,
    /// Only this key.
    pub key: Option<String>,
    /// If true, a first reading also lists the maps that fail the field filter.
    pub lists_left: bool,
}

impl ChangeReads {
    /// Returns a page of changes.
    pub async fn page(
        &self,
        caller: &Caller,
        session: &Session,
        request: ChangesRequest,
    ) -> Result<ChangesPage<Box<RawValue>>, ServiceError> {
        let Filter {
            collection, prefix, ..
        } = &request.filter;
        let audited = caller.audit().begin_read("changes");
        let mut audited = match &request.key {
            Some(key) => audited.with_key(*collection, key),
            None => audited.with_prefix(*collection, prefix),
        };
        let page = self.find_page(caller, session, request).await;
        audited.add_items(page.as_ref().map_or(0, |page| page.items.len()));
        audited.record(page)
    }

    async fn find_page(
        &self,
        caller: &Caller,
        session: &Session,
        request: ChangesRequest,
    ) -> Result<ChangesPage<Box<RawValue>>, ServiceError> {
        let ChangesRequest {
            filter,
            mut since,
            awaited,
            ..
        } = request;
        caller.rights().require(Role::Read)?;
        filter.check(caller, &self.local.features)?;
        // No entity of the folder is read before `judge_folder` has allowed it.
        let mut selection = match filter.needed_folder(caller) {
            Some(folder) => filter.selection(&as_member(caller, &folder)),
            None => filter.selection(caller),
        };
        if let Some(key) = &request.key {
            let limits = Collection::ALL.map(|collection| Limit::key(collection, key));
            selection = selection.allowed_by(&limits);
        }
        let replicas = self.replicas.current();
        let needs = replicas
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        let missing = if let Some(awaited) = &awaited {
            self.prepare_behind(caller, since, awaited, &selection)
                .await?
        } else {
            self.prepare(caller, since.as_ref(), PartitionSet::USER, &selection)
                .await?;
            Vec::new()
        };
        replicas.wait_for_cut(caller, needs).await?;
        let budget = DeltaBudget {
            entities: request.limit,
            bytes: request.max_bytes.unwrap_or(PAGE_BYTES).clamp(1, PAGE_BYTES),
        };
        let is_behind = !missing.is_empty();
        let mut now = self.local.checkpoints.now().await?;
        if is_behind {
            now.0.is_behind = true;
            since = since.and_then(|since| self.resumable_position(&now, since));
        }
        let missing: Vec<String> = missing.iter().map(Since::to_text).collect();
        let awaited_text = is_behind.then(|| missing.join(","));
        let mut access = None;
        if filter.has_shares {
            let judgment = Box::pin(self.judge_folder(caller, &filter.prefix, &now));
            let (judged, position) = judgment.await?;
            access = Some(judged);
            if judged == FolderAccess::Denied {
                return Ok(ChangesPage {
                    items: Vec::new(),
                    next: None,
                    token: position.to_text(),
                    awaited: awaited_text,
                    access,
                });
            }
        }
        let is_first = is_first_reading(since.as_ref());
        let renderer = Arc::new(PageRenderer {
            changes: self.renderer.clone(),
            filter,
            now_ms: self.local.now_ms(),
            max_value_bytes: request.max_value_bytes,
            is_single_key: request.key.is_some(),
            has_clocks: awaited.is_some(),
            // The missing writes may be those that make a map match.
            lists_left: !is_behind && (request.lists_left || !is_first),
        });
        let (items, next) = self
            .fill_page(caller, now, since, budget, &selection, renderer)
            .await?;
        Ok(ChangesPage {
            items,
            next: matches!(next, Since::Page(_)).then(|| next.to_text()),
            token: next.to_text(),
            awaited: awaited_text,
            access,
        })
    }

    /// Returns the changes of one page, and the position after them.
    async fn fill_page(
        &self,
        caller: &Caller,
        now: (CutView, Position),
        mut since: Option<Since>,
        mut budget: DeltaBudget,
        selection: &KeyRanges,
        renderer: Arc<PageRenderer>,
    ) -> Result<(Vec<RawChange>, Since), ServiceError> {
        let mut reads_left = if renderer.filter.fields.is_empty() {
            1
        } else {
            MAX_FILTERED_READS
        };
        // Any other reading must name the maps that have left the filter, or are deleted.
        let filters = if is_first_reading(since.as_ref()) && !renderer.lists_left {
            renderer.filter.fields.clone()
        } else {
            Vec::new()
        };
        let mut items = Vec::new();
        let start = since;
        let mut rest = budget;
        loop {
            let renderer = Arc::clone(&renderer);
            let render = move |page: ChangesRead| (renderer.render(&page), page.since);
            let query = PageQuery {
                view: now.0.clone(),
                position: now.1,
                since,
                budget: rest,
                selection: selection.clone(),
                filters: filters.clone(),
            };
            let (result, next) = self.read_page(caller, query, render).await?;
            let (changes, bytes) = result?;
            // The budget counts stored bytes, and JSON can be several times as large.
            if may_be_too_large(budget.bytes - rest.bytes + bytes)
                && json_bytes(&[&items, &changes]) > MAX_ITEM_BYTES
                && budget.entities.min(items.len() + changes.len()) > 1
            {
                budget.entities = budget.entities.min(items.len() + changes.len()) / 2;
                rest = budget;
                since = start;
                items.clear();
                continue;
            }
            rest.entities = rest.entities.saturating_sub(changes.len());
            rest.bytes = rest.bytes.saturating_sub(bytes);
            items.extend(changes);
            since = Some(next);
            reads_left -= 1;
            let has_more = matches!(next, Since::Page(_));
            let has_room = rest.entities > budget.entities / 2 && rest.bytes > budget.bytes / 2;
            if !has_more || !has_room || reads_left == 0 {
                return Ok((items, next));
            }
        }
    }
}

fn is_first_reading(since: Option<&Since>) -> bool {
    since.and_then(Since::base).is_none()
}

/// Returns false if the JSON of this many stored bytes surely fits into a response.
const fn may_be_too_large(stored_bytes: usize) -> bool {
    stored_bytes > MAX_ITEM_BYTES / MAX_EXPANSION
}

struct PageRenderer {
    changes: ChangeRenderer,
    filter: Filter,
    now_ms: u64,
    max_value_bytes: Option<usize>,
    is_single_key: bool,
    has_clocks: bool,
    lists_left: bool,
}

impl PageRenderer {
    /// Returns the changes of `page`, and their approximate size in bytes.
    fn render(&self, page: &ChangesRead) -> Result<(Vec<RawChange>, usize), ServiceError> {
        let now_ms = self.now_ms;
        let mut items = Vec::new();
        let mut bytes = 0;
        for (id, entity) in &page.entities {
            // A client that got the position of this page would never read what it leaves out.
            self.changes.features.require(id.collection())?;
            let item = if self
                .filter
                .excludes(id, entity, &self.changes.folders, now_ms)
            {
                self.lists_left.then(|| Change::left(id.key()))
            } else {
                self.changes.change(id, entity, now_ms, MAX_VALUE_BYTES)
            };
            let Some(mut item) = item else { continue };
            if may_be_too_large(entity.encoded_bytes()) && json_bytes(&item) > MAX_ITEM_BYTES {
                if self.is_single_key {
                    let detail = "the value is too large to be read; remove some of its fields";
                    return Err(ServiceError::conflict(Some("key"), detail));
                }
                item.value = None;
                item.too_large = true;
            }
            // The value of a set's change names its member.
            if let Some(max_bytes) = self.max_value_bytes
                && id.collection() != Collection::Sets
            {
                item.value = item.value.filter(|json| json.get().len() <= max_bytes);
            }
            if self.has_clocks {
                let clock = entity_clock(id.collection(), entity);
                item.clock = Some(Box::new(clock));
            }
            bytes += if item.left {
                LEFT_BYTES + id.key().len()
            } else {
                entity.encoded_bytes()
            };
            items.push(item);
        }
        Ok((items, bytes))
    }
}
