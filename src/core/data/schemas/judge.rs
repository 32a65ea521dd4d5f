//! Judges a client's write to a map by the schemas of its key (`docs/guides/schemas.md`). The guard
//! of a shared folder also has rules for its members.
//!
//! The judge reads the cells of the write, so the rules are the same for each command and protocol.
//! Replication, `load`, `recover` and the node's own writes do not come here.

mod write;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

use grapevine_api::SchemaError;
use grapevine_crdt::raw::{Entity, FieldCell, OrMapWrite};
use grapevine_model::{
    Collection, EntityId, EntityVersion, Grant, Mutation, SharedFolders, Stamp,
    map::{Excerpt, Map, MapEdit},
    member_errors,
};
use grapevine_store::Edit;
use serde_json::Value;

use self::write::JudgedWrite;
use super::errors::is_incomplete;
use crate::{CompiledSchema, MAX_REPORTED_ERRORS, RecordSchemas, ServiceError, author};

/// The stamp of a write without an access token.
const ANONYMOUS: &str = "anonymous";
/// The client chooses the names in a path, and each edit of a refused transaction repeats the
/// errors.
const MAX_PATH_CHARS: usize = 200;
/// Maximum number of errors in the text of a refusal.
const MAX_DESCRIBED_ERRORS: usize = 5;

/// The rules for the writes of one client to one map.
#[derive(Debug, Default)]
pub struct RecordJudge<'a> {
    /// `None` if no schema applies.
    rules: Option<Rules<'a>>,
    /// For a guard: the claims that can name its members, and the time of the request.
    guard: Option<(&'a [String], u64)>,
}

#[derive(Debug)]
struct Rules<'a> {
    schemas: Vec<&'a CompiledSchema>,
    now_ms: u64,
    author: String,
    stamps: BTreeMap<&'a str, Stamp>,
    /// The stamps, and for a user also the read-only fields.
    reserved: Vec<String>,
    /// True if the client may neither delete the record nor change its lifetime.
    is_protected: bool,
    /// True if the client may only create the record.
    is_immutable: bool,
    defaults: Vec<&'a (String, Value)>,
}

/// The place of an offline edit in its transaction.
#[derive(Debug)]
pub struct TransactionEdit {
    /// True if the record had no data before the transaction.
    pub(crate) is_new_record: bool,
    /// A later edit may correct this one. So the errors of the visible record do not refuse the
    /// edit. They go here, for [`RecordJudge::check_corrected`].
    pub(crate) deferred: RefCell<BTreeSet<SchemaError>>,
}

/// The facts of an offline edit that its cells do not show.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OfflineFacts<'a> {
    /// The edit as the client has sent it.
    pub(crate) json: &'a Value,
    pub(crate) version: &'a EntityVersion,
    pub(crate) transaction: Option<&'a TransactionEdit>,
}

impl<'a> RecordJudge<'a> {
    pub(crate) fn new(
        schemas: &'a RecordSchemas,
        folders: &'a SharedFolders,
        id: &'a EntityId,
        grant: Option<&Grant>,
        is_user: bool,
        now_ms: u64,
    ) -> Result<Self, ServiceError> {
        let guard = folders.is_guard(id).then(|| (folders.claims(), now_ms));
        if id.collection() != Collection::Maps || !schemas.applies_to(id.key()) {
            return Ok(Self { rules: None, guard });
        }
        let mut rules = Rules {
            schemas: schemas.matching(id.key())?,
            now_ms,
            author: grant.map_or_else(|| ANONYMOUS.to_owned(), author),
            stamps: BTreeMap::new(),
            reserved: Vec::new(),
            is_protected: false,
            is_immutable: false,
            defaults: Vec::new(),
        };
        for &schema in &rules.schemas {
            let definition = &schema.definition;
            for (name, stamp) in &definition.stamps {
                rules.stamps.insert(name, *stamp);
                rules.reserved.push(name.clone());
            }
            if is_user {
                rules.reserved.extend_from_slice(&definition.read_only);
                rules.is_protected |= !definition.is_deletable;
                rules.is_immutable |= definition.is_immutable;
                rules.defaults.extend(&definition.defaults);
            }
        }
        let rules = Some(rules);
        Ok(Self { rules, guard })
    }

    /// Returns the fields that a put must keep, if the client may not delete the record.
    pub(crate) fn protected_fields(&self) -> Option<&[String]> {
        let rules = self.rules.as_ref()?;
        rules.is_protected.then_some(&rules.reserved[..])
    }

    /// Returns true if the client cannot write the field `name`.
    pub(crate) fn is_reserved(&self, name: &str) -> bool {
        self.rules
            .as_ref()
            .is_some_and(|rules| rules.is_reserved(name))
    }

    /// Returns true if the client may only create the record.
    pub(crate) fn is_immutable(&self) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.is_immutable)
    }

    /// Refuses to choose or dismiss a conflict of a record that the client may not change.
    pub(crate) fn check_settlement(&self) -> Result<(), ServiceError> {
        if self.is_immutable() {
            return Err(immutable());
        }
        Ok(())
    }

    /// Begins a write whose cells then go to [`Self::admit`].
    #[must_use]
    pub fn map_edit<'e>(&'e self, edit: &Edit<'e>, now_ms: u64) -> MapEdit<'e> {
        MapEdit::new(edit.entity, edit.dot, edit.time, now_ms).protecting(self.protected_fields())
    }

    /// Returns the cells to store for a write: with the stamps, and without the read-only fields.
    pub fn admit(&self, edit: &Edit<'_>, cells: Vec<FieldCell>) -> Result<Mutation, ServiceError> {
        self.admit_edit(edit, cells.into(), None)
    }

    /// Refuses a transaction if `entity`, its result, still has some of the `deferred` errors.
    pub(crate) fn check_corrected(
        &self,
        entity: &Entity,
        mut deferred: BTreeSet<SchemaError>,
    ) -> Result<(), ServiceError> {
        let Some(rules) = self.rules.as_ref().filter(|_| !deferred.is_empty()) else {
            return Ok(());
        };
        let current = rules.errors(rules.visible(entity, &Excerpt::Whole).as_ref());
        if !is_incomplete(&current) {
            deferred = &deferred & &BTreeSet::from_iter(current);
        }
        if deferred.is_empty() {
            Ok(())
        } else {
            Err(violation(deferred))
        }
    }

    /// Like [`Self::admit`], also for an offline edit.
    pub(crate) fn admit_edit(
        &self,
        edit: &Edit<'_>,
        cells: Mutation,
        offline: Option<OfflineFacts<'_>>,
    ) -> Result<Mutation, ServiceError> {
        let cells = self.apply_schemas(edit, cells, offline)?;
        let Some((claims, now_ms)) = self.guard else {
            return Ok(cells);
        };
        let errors = member_errors(claims, edit.entity, &cells, edit.dot, now_ms);
        if errors.is_empty() {
            return Ok(cells);
        }
        let errors = errors
            .into_iter()
            .map(|(path, reason)| SchemaError { path, reason });
        Err(violation(errors.collect()))
    }

    fn apply_schemas(
        &self,
        edit: &Edit<'_>,
        mut cells: Mutation,
        offline: Option<OfflineFacts<'_>>,
    ) -> Result<Mutation, ServiceError> {
        let Some(rules) = self.rules.as_ref().filter(|_| !cells.is_empty()) else {
            return Ok(cells);
        };
        let requested = cells.after(edit.entity).clone();
        let write = JudgedWrite::new(rules, edit, &cells, &requested, offline);
        write.check_protection(&cells)?;
        let mut errors = write.reserved_errors(&cells);
        if rules.is_immutable && errors.is_empty() && !write.is_plain_creation(&cells) {
            let is_repeat = write.is_repeat(&cells);
            cells.cells_mut().retain(|cell| cell.field.is_edit_marker());
            return is_repeat.then_some(cells).ok_or_else(immutable);
        }
        if rules.reserved.is_empty() {
            errors.extend(write.value_errors(write.after.as_ref()));
        } else {
            // Most writes name no reserved field, and so keep their merged entity.
            let mut allowed = cells.to_vec();
            OrMapWrite::omit_fields(&mut allowed, &rules.reserved);
            if allowed != *cells {
                cells = allowed.into();
            }
            for stamp in write.stamp_cells(&cells) {
                cells.push(stamp);
            }
            let result = Map::read(cells.after(edit.entity), rules.now_ms);
            errors.extend(write.value_errors(result.as_ref()));
        }
        if errors.is_empty() {
            Ok(cells)
        } else {
            Err(violation(errors))
        }
    }
}

impl Rules<'_> {
    fn is_reserved(&self, name: &str) -> bool {
        self.reserved.iter().any(|field| field == name)
    }

    fn errors(&self, record: Option<&Value>) -> Vec<SchemaError> {
        record.map_or_default(|json| CompiledSchema::errors_by_all(&self.schemas, json))
    }

    fn visible(&self, entity: &Entity, excerpt: &Excerpt) -> Option<Value> {
        Map::read(entity, self.now_ms).map(|map| map.excerpt(excerpt))
    }

    /// Returns the part of the record `before` that decides whether `cells` obey the rules.
    fn excerpt(&self, before: &Entity, cells: &[FieldCell]) -> Excerpt {
        // A repeated creation of an immutable record is compared with all its fields.
        if !before.is_large() || self.is_immutable {
            return Excerpt::Whole;
        }
        let named = self.schemas.iter().map(|schema| schema.named_fields());
        let Some(named) = named.collect::<Option<Vec<_>>>() else {
            return Excerpt::Whole;
        };
        // The stamps and the read-only fields are among them.
        Excerpt::from_fields(before, cells, named.into_iter().flatten(), self.now_ms)
    }
}

fn error(path: String, reason: &str) -> SchemaError {
    let reason = reason.to_owned();
    SchemaError { path, reason }
}

fn immutable() -> ServiceError {
    violation([error(String::new(), "cannot be changed by a user")].into())
}

fn violation(errors: BTreeSet<SchemaError>) -> ServiceError {
    let errors: Vec<_> = errors
        .into_iter()
        .take(MAX_REPORTED_ERRORS)
        .map(|SchemaError { path, reason }| error(format!("{path:.MAX_PATH_CHARS$}"), &reason))
        .collect();
    let described = errors.iter().take(MAX_DESCRIBED_ERRORS);
    let texts: Vec<_> = described.map(ToString::to_string).collect();
    let detail = texts.join("; ");
    ServiceError::SchemaViolation { detail, errors }
}
