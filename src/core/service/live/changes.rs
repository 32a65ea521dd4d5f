//! The changes that a client has not seen yet. The client can ask any node for them.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use grapevine_api::{Change, ChangesPage};
use grapevine_contacts::read_contact;
use grapevine_crdt::Entity;
use grapevine_model::{
    Collection, EntityId, EntityVersion, MessageDraft, Origin, PartitionSet, Position, Retention,
    Role, Since, TopicEntity, kv::MAX_VALUE_BYTES, kv_json, read_topic_key, set::Member,
};
use grapevine_positions::{LOST_AFTER, loss_count_of};
use grapevine_store::{DeltaBudget, Snapshot};
use serde_json::json;

use crate::{
    Caller, ChangesRead, CutView, Filter, PositionError, Positions, Service, ServiceError, Session,
    long_read,
    maps::map_entry,
    session::{behind, missing_writes},
    sharding::Selection,
    to_api,
};

/// A page ends after the entity with which it reaches this size.
const PAGE_BYTES: usize = 8 * 1_024 * 1_024;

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
        caller.require(Role::Read)?;
        filter.check(caller)?;
        let selection = filter.selection(caller, false);
        let needs = self
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        self.prepare_changes(caller, since.as_ref(), (PartitionSet::USER, &selection))
            .await?;
        if let Some(needs) = needs {
            let lacking = |view: &CutView| needs.lacking_in(&view.state);
            let waited = self.wait_for_cut(caller, PartitionSet::USER, lacking).await;
            waited.map_err(|missing| behind(missing_writes(missing)))?;
        }
        let budget = DeltaBudget {
            entities: limit,
            bytes: PAGE_BYTES,
        };
        let (now, now_ms) = (self.checkpoints.now().await?, self.clock.unix_ms());
        self.read_page(now, since, budget, (selection, caller), move |page| {
            let items = page.entities.iter();
            let items =
                items.filter_map(|(id, entity)| change(id, entity, now_ms, MAX_VALUE_BYTES));
            let token = page.since.to_text();
            ChangesPage {
                items: items.collect(),
                next: page.has_more().then(|| token.clone()),
                token,
            }
        })
        .await
    }

    /// Reads the page after `since` with the entities of `selection` that `caller` may see.
    /// `position` is that of `view`. `render` may block.
    pub(super) async fn read_page<T: Send + 'static>(
        &self,
        (view, position): (CutView, Position),
        since: Option<Since>,
        budget: DeltaBudget,
        (selection, caller): (Selection, &Caller),
        render: impl FnOnce(ChangesRead) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        if view.is_sharded() {
            let page = self.read_sharded((&view, position), since, budget, (&selection, caller));
            let page = page.await?;
            return long_read(move || Ok(render(page))).await;
        }
        let (positions, caller) = (Arc::clone(self.checkpoints.positions()), caller.clone());
        long_read(move || {
            let includes = |id: &EntityId| selection.matches(id) && caller.may_see(id);
            Ok(render(
                positions.read(&view, position, since, budget, &includes)?,
            ))
        })
        .await
    }

    /// Makes the cut of this node current in `partitions`, and waits until it includes what the
    /// client has already seen.
    pub(crate) fn prepare_changes<'a>(
        &'a self,
        caller: &'a Caller,
        since: Option<&'a Since>,
        (partitions, selection): (PartitionSet, &'a Selection),
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            if let Some(since) = since.filter(|_| !self.router.is_sharded()) {
                self.wait_for_position(caller, since).await?;
            }
            if !self.router.is_sharded() {
                return Ok(());
            }
            self.require_current(partitions).await?;
            match since {
                Some(since) => {
                    self.wait_for_base(caller, since, (partitions, selection))
                        .await
                }
                None => Ok(()),
            }
        })
    }

    /// Waits until this node holds what the client has already seen, or has a layout. Otherwise the
    /// client would get older data, and would never learn that something it saw was lost.
    async fn wait_for_position(&self, caller: &Caller, since: &Since) -> Result<(), ServiceError> {
        if loss_count_of(since.newest()).is_some() {
            let has_no_layout = |_: &Snapshot| u64::from(!self.router.is_sharded());
            return self.wait_until(caller, has_no_layout).await;
        }
        let newest = *since.newest();
        let ours = self.store.replica().map(Origin::from);
        let lacking = |snapshot: &Snapshot| {
            let is_known =
                Positions::knows(since, snapshot, snapshot.state(), ours).unwrap_or(false);
            let missing = Positions::lacking(&newest, snapshot.state()) + u64::from(!is_known);
            if self.router.is_sharded() { 0 } else { missing }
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
            .then(|| to_api::counter(id.key(), entity).to_json()),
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
                MessageDraft::read(entity).map(|draft| json!(to_api::message(draft, &topic, id)))
            }
            (topic, TopicEntity::Settings) => Some(json!(to_api::topic_settings(
                Retention::read(entity),
                &topic
            ))),
            (_, TopicEntity::Request) => return None,
        },
        Collection::Members | Collection::Tokens | Collection::Checkpoints | Collection::Fences => {
            return None;
        }
    };
    Some(Change::new(id.collection().name(), id.key(), value))
}
