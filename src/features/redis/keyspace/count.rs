//! Counts the keys without reading them.
//!
//! The store has the number of keys of each partition. It includes keys that have expired, until
//! they are cleaned up. The expiry index finds those.

use std::collections::BTreeSet;

use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, ExpiryRow, FeatureName, KEY_COLLECTIONS, PartitionSet, Role, Scope,
};
use grapevine_store::{Rows, Snapshot, Table, break_if, has_key, require_intact};
use serde::{Deserialize, Serialize};

use grapevine_service::{Call, Caller, Handler, Service, ServiceCall, ServiceError};

use super::lookup::{KeyData, KeyEntities, LookupScope};

/// Maximum number of keys that a count reads. Further expired keys count until their clean-up, as
/// they do in Redis.
const MAX_DUE_KEYS: usize = 20_000;

/// Asks a replica for the number of keys in some partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CountKeys(PartitionSet);

impl Call for CountKeys {
    const NAME: &'static str = "count-keys";
    type Response = u64;
    type Error = ServiceError;
}

impl ServiceCall for CountKeys {}

impl Handler<CountKeys> for Service {
    async fn handle(&self, call: CountKeys) -> Result<u64, ServiceError> {
        let CountKeys(partitions) = call;
        let snapshot = self.local.store.snapshot();
        snapshot.require(partitions)?;
        require_intact(&*snapshot, |id| {
            partitions.contains(id.partition()) && KEY_COLLECTIONS.contains(&id.collection())
        })?;
        let stored = partitions
            .iter()
            .map(|partition| snapshot.state().partition(partition));
        let stored: u64 = stored.map(|state| state.keys.distinct).sum();
        let now_ms = self.local.now_ms();
        let expired = self
            .local
            .long_read(move || count_expired(&snapshot, now_ms, partitions));
        Ok(stored.saturating_sub(expired.await?))
    }
}

/// A snapshot, without the limits of an access token.
struct Unlimited<'a> {
    snapshot: &'a Snapshot,
    now_ms: u64,
}

impl KeyData for Unlimited<'_> {
    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn scope(&self) -> &Scope {
        &Scope::All
    }

    fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        Ok(self.snapshot.entity(id)?.unwrap_or_default())
    }

    fn rows(&self) -> &impl Rows {
        self.snapshot
    }

    fn note_read(&mut self, _bytes: usize) {}
}

/// Counts the keys that are stored, but show nothing.
fn count_expired(
    snapshot: &Snapshot,
    now_ms: u64,
    partitions: PartitionSet,
) -> Result<u64, ServiceError> {
    let mut due = BTreeSet::new();
    // A deleted number is due at the time of its write, which a faster clock may have given.
    let latest_ms = now_ms.max(snapshot.state().clock().unix_ms());
    for rows in ExpiryRow::due(latest_ms.saturating_add(1), u64::MAX) {
        snapshot.scan(
            Table::Search.range(&rows.start, &rows.end),
            &mut |key, _| {
                due.extend(ExpiryRow::read(key).and_then(|ExpiryRow { id, .. }| {
                    let family = id.collection().rules().partitioning.family_of(id.key());
                    let key = EntityId::new(Collection::Kv, family.unwrap_or(id.key())).ok()?;
                    partitions.contains(key.partition()).then_some(key)
                }));
                break_if(due.len() >= MAX_DUE_KEYS)
            },
        )?;
    }
    let mut expired = 0;
    for id in due {
        let mut is_stored = false;
        for collection in KEY_COLLECTIONS {
            is_stored = is_stored || has_key(snapshot, id.partition(), collection, id.key())?;
        }
        let source = &mut Unlimited { snapshot, now_ms };
        let entities = KeyEntities::find(&id, source, LookupScope::Visible)?;
        expired += u64::from(is_stored && entities.visible(source)?.key_type().is_none());
    }
    Ok(expired)
}

/// Returns the number of keys; `None` if the access token is limited, so that only a list of its
/// keys can tell.
pub(crate) async fn count_keys(
    service: &Service,
    caller: &Caller,
) -> Result<Option<u64>, ServiceError> {
    caller.rights().require(Role::Read)?;
    if caller.scope().is_limited() {
        return Ok(None);
    }
    service.router.require_on_owners(FeatureName::Redis)?;
    let counts = Box::pin(service.reads.call_for_partitions(
        service,
        PartitionSet::USER,
        CountKeys,
    ))
    .await?;
    Ok(Some(counts.into_iter().sum()))
}
