//! The changes that a client has not seen yet. The client can ask any node for them.

use std::{sync::Arc, time::Duration};

use grapevine_api::{Change, ChangesPage};
use grapevine_contacts::read_contact;
use grapevine_crdt::Entity;
use grapevine_model::{
    Collection, EntityId, EntityVersion, MessageDraft, Origin, Retention, Since, TopicEntity,
    counter, kv::MAX_VALUE_BYTES, kv_json, read_topic_key, set::Member,
};
use grapevine_store::{DeltaBudget, Snapshot};
use serde_json::json;

use crate::{
    Caller, Filter, PositionError, Positions, Service, ServiceError, Session, long_read,
    maps::map_entry,
};

/// A page ends after the entity with which it reaches this size.
const PAGE_BYTES: usize = 8 * 1_024 * 1_024;
/// A member that was silent for this long may be lost, with its last writes.
const LOST_AFTER: Duration = Duration::from_secs(5 * 60);

impl Service {
    /// Returns a page of at most `limit` changes that pass `filter`, since a position. Messages are
    /// not among them.
    pub async fn changes(
        &self,
        caller: &Caller,
        session: &Session,
        filter: Filter,
        since: Option<Since>,
        limit: usize,
    ) -> Result<ChangesPage, ServiceError> {
        self.read(caller, session).await?;
        filter.check(caller)?;
        if let Some(since) = &since {
            self.wait_for_position(caller, since).await?;
        }
        let budget = DeltaBudget {
            entities: limit,
            bytes: PAGE_BYTES,
        };
        let (snapshot, position) = self.checkpoints.now().await?;
        let positions = Arc::clone(self.checkpoints.positions());
        let (caller, now_ms) = (caller.clone(), self.clock.unix_ms());
        long_read(move || {
            let matches_filter = filter.predicate(&caller);
            let includes = |id: &EntityId| is_listed(id.collection()) && matches_filter(id);
            let page = positions.read(&snapshot, position, since, budget, &includes)?;
            let items = page.entities.iter();
            let items =
                items.filter_map(|(id, entity)| change(id, entity, now_ms, MAX_VALUE_BYTES));
            let token = page.since.to_text();
            Ok(ChangesPage {
                items: items.collect(),
                next: page.has_more().then(|| token.clone()),
                token,
            })
        })
        .await
    }

    /// Waits until this node holds what the client has already seen. Otherwise the client would get
    /// older data, and would never learn that something it saw was lost.
    pub(crate) async fn wait_for_position(
        &self,
        caller: &Caller,
        since: &Since,
    ) -> Result<(), ServiceError> {
        let newest = *since.newest();
        let ours = self.store.replica().map(Origin::from);
        let lacking = |snapshot: &Snapshot| {
            let is_known =
                Positions::knows(since, snapshot, snapshot.state(), ours).unwrap_or(false);
            Positions::lacking(&newest, snapshot.state()) + u64::from(!is_known)
        };
        let Err(behind) = self.wait_until(caller, lacking).await else {
            return Ok(());
        };
        let snapshot = self.store.snapshot();
        let Some(origin) = Positions::awaited_origin(since, &*snapshot, snapshot.state(), ours)?
        else {
            // No write is missing. If the position is still unknown, it is too old.
            return Ok(());
        };
        let members = self.cluster.members().await;
        let is_origin = |replica| Origin::from(replica) == origin;
        let may_come = members.iter().any(|member| {
            let was_here = member.last_heard.is_some_and(|ago| ago < LOST_AFTER);
            is_origin(member.replica) && (member.alive || was_here)
        });
        Err(match behind {
            _ if !may_come => PositionError::Gone.into(),
            ServiceError::Behind { detail, .. } => ServiceError::Behind {
                field: "since".to_owned(),
                detail,
            },
            other => other,
        })
    }
}

/// Returns true if a page of changes lists the collection.
const fn is_listed(collection: Collection) -> bool {
    match collection {
        Collection::Contacts
        | Collection::Counters
        | Collection::Kv
        | Collection::Maps
        | Collection::Sets => true,
        Collection::Topics
        | Collection::Members
        | Collection::Tokens
        | Collection::Checkpoints
        | Collection::Fences => false,
    }
}

/// Returns the change of an entity, with its current value. A key-value with more than
/// `max_value_bytes` is shown without its bytes. Returns `None` if the entity is not for users.
pub(crate) fn change(
    id: &EntityId,
    entity: &Entity,
    now_ms: u64,
    max_value_bytes: usize,
) -> Option<Change> {
    let value = match id.collection() {
        Collection::Contacts => read_contact(id.key(), entity).map(|contact| json!(contact)),
        Collection::Counters => entity
            .is_visible()
            .then(|| counter::read(id.key(), entity).to_json()),
        Collection::Kv => kv_json(entity, now_ms, max_value_bytes),
        Collection::Maps => map_entry(id.key(), entity, now_ms).map(|map| json!(map)),
        Collection::Sets => {
            let member = Member::read(id.key(), entity)?;
            let version = EntityVersion::from_entity(entity).to_text();
            let value = Some(json!({ "member": member.to_json(), "version": version }));
            let mut change = Change::new(id.collection().name(), &member.set, value);
            change.deleted = !member.is_in;
            return Some(change);
        }
        Collection::Topics => match read_topic_key(id.key())? {
            (topic, TopicEntity::Message(id)) => {
                MessageDraft::read(entity).map(|draft| json!(draft.to_api(&topic, id)))
            }
            (topic, TopicEntity::Settings) => Some(json!(Retention::read(entity).to_api(&topic))),
            (_, TopicEntity::Request) => return None,
        },
        Collection::Members | Collection::Tokens | Collection::Checkpoints | Collection::Fences => {
            return None;
        }
    };
    Some(Change::new(id.collection().name(), id.key(), value))
}
