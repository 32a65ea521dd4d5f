//! Compares one write with the record before it: which rules it breaks, and which stamps it gets.

use std::{cell::OnceCell, collections::BTreeSet};

use grapevine_api::SchemaError;
use grapevine_crdt::raw::{Entity, FieldCell, LazyOrMap, OrMapView};
use grapevine_model::{
    EntityVersion, Mutation, Stamp,
    map::{Excerpt, FieldValue, Map, ProposedRecord, pointer},
};
use grapevine_store::Edit;
use serde_json::Value;

use super::{OfflineFacts, Rules, error, violation};
use crate::{ServiceError, schemas::errors::is_incomplete};

/// A write as the client has requested it.
pub(super) struct JudgedWrite<'a> {
    rules: &'a Rules<'a>,
    edit: &'a Edit<'a>,
    offline: Option<OfflineFacts<'a>>,
    before: Option<Map<'a>>,
    /// The entity with the cells of the client, before the judge changes them.
    requested: &'a Entity,
    pub(super) after: Option<Map<'a>>,
    /// The fields that the judge reads.
    excerpt: Excerpt,
    /// Only a write with errors, hidden values or reserved fields needs it.
    proposed: OnceCell<ProposedRecord>,
    /// True if the record has a visible field afterwards, apart from the stamps.
    remains: bool,
}

impl<'a> JudgedWrite<'a> {
    pub(super) fn new(
        rules: &'a Rules<'a>,
        edit: &'a Edit<'a>,
        cells: &[FieldCell],
        requested: &'a Entity,
        offline: Option<OfflineFacts<'a>>,
    ) -> Self {
        let after = Map::read(requested, rules.now_ms);
        let remains = after.as_ref().is_some_and(|map| {
            let is_data = |name: &str| !rules.stamps.contains_key(name);
            let mut written = cells.iter().filter_map(|cell| cell.field.map_field());
            // The first two spare a large map the list of all its fields.
            rules.stamps.is_empty()
                || written.any(|name| is_data(name) && map.get(name).is_some())
                || map.fields().any(|(name, _)| is_data(name))
        });
        Self {
            rules,
            edit,
            offline,
            before: Map::read(edit.entity, rules.now_ms),
            requested,
            after,
            excerpt: rules.excerpt(edit.entity, cells),
            proposed: OnceCell::new(),
            remains,
        }
    }

    fn proposed(&self) -> &ProposedRecord {
        self.proposed.get_or_init(|| {
            ProposedRecord::new(
                self.requested,
                self.edit.dot,
                &self.excerpt,
                self.rules.now_ms,
            )
        })
    }

    /// Refuses a deletion or a lifetime, which could hide a value that has not arrived yet.
    pub(super) fn check_protection(&self, cells: &[FieldCell]) -> Result<(), ServiceError> {
        if !self.rules.is_protected {
            return Ok(());
        }
        let is_removal = self
            .offline
            .is_some_and(|facts| facts.json["op"] == "delete");
        let reason = if is_removal || (self.before.is_some() && !self.remains) {
            "cannot be deleted by a user"
        } else if cells.iter().any(|cell| cell.field.is_lifetimes()) {
            "cannot get another lifetime from a user"
        } else if self.before.is_none() && self.remains && self.has_read_only_value() {
            // A new record must neither inherit the approval of a deleted one, nor cancel it.
            "cannot be created by a user while a read-only field has a conflict"
        } else {
            return Ok(());
        };
        Err(violation([error(String::new(), reason)].into()))
    }

    /// Returns true if the write creates the record, and only adds values. This node may lack the
    /// real record. A cancellation or an increment would then change it without a conflict.
    pub(super) fn is_plain_creation(&self, cells: &[FieldCell]) -> bool {
        let transaction = self.offline.and_then(|facts| facts.transaction);
        let is_new = self.before.is_none()
            || transaction.is_some_and(|transaction| transaction.is_new_record);
        let only_adds = |FieldCell { field, cell }: &FieldCell| {
            let is_reserved = field
                .map_field()
                .is_some_and(|name| self.rules.is_reserved(name));
            let mut stored = self.edit.entity.cells_of(field);
            let replaces = stored.any(|old| old.bytes().is_some() && cell.seen.covers(old.dot));
            let is_value = cell.bytes().is_some() || (field.is_creation() && !cell.is_marker());
            is_reserved || field.is_edit_marker() || (is_value && !replaces)
        };
        is_new && self.remains && cells.iter().all(only_adds)
    }

    /// Returns true if the write names only values that the record has, and removes none. A
    /// repeated creation may lack the fields that others have added since.
    pub(super) fn is_repeat(&self, cells: &[FieldCell]) -> bool {
        let map = OrMapView::new(self.edit.entity);
        let now_ms = self.rules.now_ms;
        let written = self.proposed().fields.iter();
        let original_rank = written
            .filter(|name| !self.rules.is_reserved(name))
            .flat_map(|name| map.writes(name, now_ms))
            .map(|entry| entry.cell.rank)
            .max();
        let is_creation = creates_record(cells);
        let is_added_later = |name: &str| {
            is_creation
                && !self.proposed().fields.contains(name)
                && original_rank.is_some_and(|rank| {
                    map.writes(name, now_ms).all(|entry| entry.cell.rank > rank)
                })
        };
        let user_fields = |mut record: Value| {
            if let Some(fields) = record.as_object_mut() {
                fields.retain(|name, _| !self.rules.is_reserved(name) && !is_added_later(name));
            }
            record
        };
        let before = self
            .rules
            .visible(self.edit.entity, &self.excerpt)
            .map(user_fields);
        !self.proposed().fields.is_empty()
            && before == Some(user_fields(self.proposed().json.clone()))
    }

    fn has_read_only_value(&self) -> bool {
        let rules = self.rules;
        let map = OrMapView::new(self.edit.entity);
        rules.reserved.iter().any(|name| {
            !rules.stamps.contains_key(&**name) && map.get(name, rules.now_ms).is_some()
        })
    }

    /// Returns an error for each reserved field that the client tries to change.
    pub(super) fn reserved_errors(&self, cells: &[FieldCell]) -> BTreeSet<SchemaError> {
        let (reserved, others): (BTreeSet<&str>, BTreeSet<&str>) = cells
            .iter()
            .filter_map(|cell| cell.field.map_field())
            .partition(|name| self.rules.is_reserved(name));
        let errors = reserved.into_iter().filter_map(|name| {
            let (is_refused, reason) = if self.rules.stamps.contains_key(name) {
                // Beside other fields, it is usually an old stamp that the client sends back.
                let is_deletion = !self.remains && self.proposed().fields.is_empty();
                (others.is_empty() && !is_deletion, "is set by the node")
            } else {
                let is_ignored = self.may_repeat_old_value(name) || self.is_default(name, cells);
                (others.is_empty() || !is_ignored, "is read-only")
            };
            (is_refused && self.changes(name)).then(|| error(pointer(name), reason))
        });
        errors.collect()
    }

    /// Returns true if the write gives the field `name` its default, as a new record does.
    fn is_default(&self, name: &str, cells: &[FieldCell]) -> bool {
        let is_absent = self
            .before
            .as_ref()
            .is_none_or(|map| map.get(name).is_none());
        let mut defaults = self.rules.defaults.iter();
        // A creation can be repeated after the field has got a value.
        (creates_record(cells) || is_absent)
            && defaults.any(|(field, default)| {
                field == name && is_same(default, &self.proposed().json[name])
            })
    }

    /// Returns false if the cells of the field `name` only repeat its value, or its absence.
    fn changes(&self, name: &str) -> bool {
        if !self.proposed().fields.contains(name) {
            let map = LazyOrMap::new(self.edit.entity, self.rules.now_ms);
            return map.partial([name]).get(name, self.rules.now_ms).is_some();
        }
        let current = self.before.as_ref().and_then(|map| map.get(name));
        current.is_none_or(|value| !is_same(&value.to_json(), &self.proposed().json[name]))
    }

    /// Returns true for an offline edit whose client has read another state of the field `name`.
    fn may_repeat_old_value(&self, name: &str) -> bool {
        let Some(OfflineFacts { version, .. }) = self.offline else {
            return false;
        };
        let mut cells = self.edit.entity.cells();
        *version != EntityVersion::default()
            && (version.lacking(self.edit.vector) > 0
                || cells
                    .any(|(key, cell)| key.map_field() == Some(name) && !version.covers(cell.dot)))
    }

    /// Returns the changes of the stamps. `cells` are those of the other fields.
    pub(super) fn stamp_cells(&self, cells: &Mutation) -> Vec<FieldCell> {
        let Self { rules, edit, .. } = *self;
        let after = cells.after(edit.entity);
        let state = LazyOrMap::new(after, rules.now_ms);
        let map = self.excerpt.view(&state);
        let has_values = || {
            !self
                .proposed()
                .fields
                .iter()
                .all(|name| rules.is_reserved(name))
        };
        // An edit can reach this node before its record. The edit is hidden until the record
        // arrives, but it needs its editor stamp now.
        let is_hidden_edit = !map.is_created(rules.now_ms) && has_values();
        let mut write = map.write(edit.dot, edit.time, rules.now_ms);
        write.resume();
        // The values of an offline edit get the deadline of its version, which can be invented. The
        // record changes when they expire, so the stamp must stay.
        let expires_early = self.offline.is_some() && write.outlive_others();
        let author = FieldValue::Bytes(rules.author.clone().into_bytes());
        // An offline edit can lose against a later value. It counts only if the visible record
        // changes.
        let is_edited = || match self.offline {
            Some(_) => {
                let after = Map::read(after, rules.now_ms);
                let before = (self.before.iter()).flat_map(|map| map.fields_in(&self.excerpt));
                expires_early
                    || !before.eq(after.iter().flat_map(|map| map.fields_in(&self.excerpt)))
            }
            None => cells.iter().any(|cell| cell.field.map_field().is_some()),
        };
        for (&name, stamp) in &rules.stamps {
            let value = match (stamp, &self.before) {
                // The record has no other field left. Stamps alone must not keep it visible.
                _ if !self.remains && !is_hidden_edit => {
                    write.remove(name);
                    None
                }
                // A put can outlive the old stamp, which may expire or be deleted concurrently. So
                // a write with a creation stores the same creator again.
                (Stamp::Creator, Some(before)) => before
                    .get(name)
                    .filter(|_| cells.iter().any(|cell| cell.field.is_creation())),
                (Stamp::Creator, None) => self.remains.then(|| author.clone()),
                (Stamp::Editor, _) => (is_hidden_edit || is_edited()).then(|| author.clone()),
            };
            if let Some(value) = value {
                write.set(name, value.encode_stamp());
            }
        }
        write.finish()
    }

    /// Returns the errors that the write adds, and those in the values of the client. Other errors
    /// do not refuse it, so a client can correct an invalid record field by field. `result` is the
    /// map as it would be stored.
    pub(super) fn value_errors(&self, result: Option<&Map<'_>>) -> Vec<SchemaError> {
        let Self { rules, excerpt, .. } = self;
        let after = result.map(|map| map.excerpt(excerpt));
        let mut new_errors = rules.errors(after.as_ref());
        // The usual write gives a valid record, which has each sent value as it was sent.
        if new_errors.is_empty()
            && result.is_some_and(|map| map.shows_plainly(self.edit.dot, excerpt))
        {
            return new_errors;
        }
        let errors_after_write: BTreeSet<_> = new_errors.iter().cloned().collect();
        // A sent value can be hidden, for example by a later write. It may become visible later, so
        // we also check the record with the sent values in it.
        let mut proposed = after
            .clone()
            .unwrap_or_else(|| serde_json::Map::new().into());
        for name in &self.proposed().fields {
            if !rules.is_reserved(name) {
                proposed[name] = self.proposed().json[name].clone();
            }
        }
        // An offline patch can arrive before its record. A `null` in the patch removes nothing yet,
        // but will remove the field later. So we read these removals from the patch itself.
        let early_edit = self.offline.filter(|_| self.before.is_none());
        let early_patch = early_edit.and_then(|facts| facts.json.get("patch"));
        let sends_no_values = self.proposed().fields.is_empty() && early_patch.is_none();
        let mut errors_in_sent_values = if sends_no_values || after.as_ref() == Some(&proposed) {
            new_errors.clone()
        } else {
            rules.errors(Some(&proposed))
        };
        // The client is responsible only for the paths that it sets or removes. An incomplete list
        // may lack some errors, so it is not filtered, and the write is refused.
        if !errors_in_sent_values.is_empty() && !is_incomplete(&errors_in_sent_values) {
            let reserved: Vec<_> = rules
                .reserved
                .iter()
                .map(|name| pointer(name) + "/")
                .collect();
            errors_in_sent_values.retain(|error| {
                let path = format!("{}/", error.path);
                let change = early_patch.and_then(|patch| patch.pointer(&error.path));
                (self.proposed().names(&error.path) || change.is_some_and(Value::is_null))
                    && !reserved.iter().any(|field| path.starts_with(field))
            });
        }
        if !new_errors.is_empty() && !is_incomplete(&new_errors) {
            let before = rules.visible(self.edit.entity, excerpt);
            let old = BTreeSet::from_iter(rules.errors(before.as_ref()));
            new_errors.retain(|error| !old.contains(error));
        }
        let is_complete = !is_incomplete(&new_errors) && !is_incomplete(&errors_in_sent_values);
        new_errors.append(&mut errors_in_sent_values);
        // A later edit of the transaction may correct the visible record. So its errors wait for
        // `check_corrected`, and do not refuse this edit.
        if is_complete && let Some(transaction) = self.offline.and_then(|facts| facts.transaction) {
            transaction
                .deferred
                .borrow_mut()
                .extend(new_errors.extract_if(.., |error| errors_after_write.contains(error)));
        }
        new_errors
    }
}

fn creates_record(cells: &[FieldCell]) -> bool {
    cells
        .iter()
        .any(|cell| cell.field.is_creation() && cell.field.map_field().is_none())
}

/// Returns true if `copy` is `stored` as a client sends it back. JavaScript turns `1.0` into `1`,
/// and Redis has only strings.
fn is_same(stored: &Value, copy: &Value) -> bool {
    match (stored, copy) {
        (Value::Number(stored), Value::Number(copy)) => stored.as_f64() == copy.as_f64(),
        (Value::Array(stored), Value::Array(copy)) => {
            stored.len() == copy.len() && stored.iter().zip(copy).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(stored), Value::Object(copy)) => {
            stored.len() == copy.len()
                && stored
                    .iter()
                    .all(|(name, value)| copy.get(name).is_some_and(|copy| is_same(value, copy)))
        }
        (_, Value::String(text)) if !stored.is_string() => {
            serde_json::to_string(stored).is_ok_and(|json| json == *text)
        }
        _ => stored == copy,
    }
}
