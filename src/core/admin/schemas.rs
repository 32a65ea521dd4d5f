//! Stores, lists and deletes the schemas of records, and tries a schema on the stored records.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_access::Grants;
use grapevine_api::{IndexStatus, InvalidRecord, SchemaEntry};
use grapevine_crdt::raw::Entity;
use grapevine_data::{
    Caller, CompiledSchema, DataView, MAX_REPORTED_ERRORS, Page, PageRequest, Reader, SchemaCache,
    ServiceError, to_api,
};
use grapevine_model::{Collection, EntityId, InvalidSchema, RecordSchema, Role, map::Map};
use grapevine_requests::LocalNode;
use grapevine_store::Snapshot;
use serde_json::{Value, value::RawValue};

/// Each write of a map compares its key with all prefixes. Concurrent requests may exceed this.
const MAX_SCHEMAS: usize = 256;

/// Manages the JSON Schemas of records.
#[derive(Constructor)]
pub struct SchemaAdmin {
    local: Arc<LocalNode>,
    grants: Grants,
    cache: Arc<SchemaCache>,
}

impl SchemaAdmin {
    /// Lists the schemas in the order of their prefixes.
    pub async fn list(&self, caller: &Caller, request: PageRequest) -> Result<Page, ServiceError> {
        check_reads_schemas(caller)?;
        let snapshot = self.local.store.snapshot();
        let view = DataView::Local(snapshot.clone()).skip_damaged(caller.skips_damaged);
        let request = PageRequest {
            prefix: RecordSchema::KEY_PREFIX.to_owned(),
            ..request
        };
        Reader::new(caller, view)
            .without_read_audit()
            .list(Collection::Tokens, request, move |_, id, entity| {
                entry(&snapshot, id, entity)
                    .as_ref()
                    .map(to_api::json)
                    .transpose()
            })
            .await
    }

    /// Returns the schema that is stored for exactly this prefix.
    pub fn get(&self, caller: &Caller, prefix: &str) -> Result<SchemaEntry, ServiceError> {
        check_reads_schemas(caller)?;
        let id = schema_id(prefix)?;
        let snapshot = self.local.store.snapshot();
        let entity = snapshot.entity(&id)?.unwrap_or_default();
        entry(&snapshot, &id, &entity)
            .ok_or_else(|| ServiceError::NotFound(format!("the prefix {prefix} has no schema")))
    }

    /// Stores the JSON Schema `text` for the maps under `prefix`.
    pub async fn put(&self, caller: &Caller, prefix: &str, text: &str) -> Result<(), ServiceError> {
        self.local.require_hub_admin(caller)?;
        let schema = compile(caller, prefix, text).await?.definition;
        let stored = self.cache.get(&self.local.store.snapshot())?;
        if stored.prefixes().count() >= MAX_SCHEMAS
            && stored.prefixes().all(|other| *other != schema.prefix)
        {
            let detail = format!("there are already {MAX_SCHEMAS} schemas; join some with a *");
            return Err(ServiceError::invalid("prefix", detail));
        }
        self.write_schema(caller, "schema put", prefix, Some(schema.text))
            .await
    }

    /// Deletes a schema with its indexes. The records stay.
    pub async fn delete(&self, caller: &Caller, prefix: &str) -> Result<(), ServiceError> {
        self.local.require_hub_admin(caller)?;
        self.get(caller, prefix)?;
        self.write_schema(caller, "schema delete", prefix, None)
            .await
    }

    async fn write_schema(
        &self,
        caller: &Caller,
        operation: &'static str,
        prefix: &str,
        text: Option<String>,
    ) -> Result<(), ServiceError> {
        let id = schema_id(prefix)?;
        let _writing = self.local.begin_writing()?;
        let audited = caller.audit().begin(Role::Admin, operation);
        let audited = audited.with_entity(&id);
        let result = self
            .grants
            .for_request(caller.grant())
            .set_schema(id, text)
            .await;
        audited.record(result.map_err(ServiceError::from))?;
        // One step completes the index of a small prefix. A worker does the rest, and retries.
        self.local.store.update_indexes().await.ok();
        Ok(())
    }
}

fn invalid_record(
    schema: &CompiledSchema,
    key: &str,
    entity: &Entity,
    now_ms: u64,
) -> Option<InvalidRecord> {
    if !schema.definition.prefix.matches(key) {
        return None;
    }
    let mut errors = schema.errors(&Value::Object(Map::read(entity, now_ms)?.to_json()));
    errors.truncate(MAX_REPORTED_ERRORS);
    (!errors.is_empty()).then(|| InvalidRecord {
        key: key.to_owned(),
        errors,
    })
}

/// The prefixes of schemas can name the teams of other users.
fn check_reads_schemas(caller: &Caller) -> Result<(), ServiceError> {
    caller.rights().require(Role::Read)?;
    caller.rights().check_sees_cluster()
}

fn schema_id(prefix: &str) -> Result<EntityId, ServiceError> {
    RecordSchema::entity_id(prefix)
        .map_err(|InvalidSchema(reason)| ServiceError::invalid("prefix", reason))
}

async fn compile(
    caller: &Caller,
    prefix: &str,
    text: &str,
) -> Result<CompiledSchema, ServiceError> {
    let prefix = prefix.to_owned();
    let text = text.to_owned();
    caller
        .long_read(move || {
            CompiledSchema::new(&prefix, &text)
                .map_err(|InvalidSchema(reason)| ServiceError::invalid("schema", reason))
        })
        .await
}

/// An invalid schema is listed too, so that an admin can find and replace it.
fn entry(snapshot: &Snapshot, id: &EntityId, entity: &Entity) -> Option<SchemaEntry> {
    let prefix = RecordSchema::prefix_in(id)?;
    let text = RecordSchema::read_text(entity)?;
    let fields = RecordSchema::parse(prefix, &text).map(|schema| schema.indexes);
    let status = |field: String| IndexStatus {
        ready: snapshot.state().indexes().is_ready(prefix, &field),
        field,
    };
    Some(SchemaEntry {
        prefix: prefix.to_owned(),
        schema: RawValue::from_string(text).unwrap_or_default(),
        indexes: fields.unwrap_or_default().into_iter().map(status).collect(),
    })
}

impl SchemaAdmin {
    /// Lists the maps under `prefix` that break the JSON Schema `text`.
    pub async fn check(
        reader: Reader,
        prefix: &str,
        text: &str,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        reader.caller.rights().require(Role::Admin)?;
        let schema = compile(&reader.caller, prefix, text).await?;
        let prefix = schema.definition.prefix.literal_prefix().to_owned();
        let request = PageRequest { prefix, ..request };
        reader
            .list(Collection::Maps, request, move |reader, id, entity| {
                let record = invalid_record(&schema, id.key(), entity, reader.now_ms);
                record.as_ref().map(to_api::json).transpose()
            })
            .await
    }
}
