//! The changes that a client has not seen yet. The client can ask any node for them.
//!
//! This file chooses between the store of this node and the replicas for every reading of changes.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use grapevine_api::Change;
use grapevine_crdt::raw::{Entity, PnCounterView, ReplicaId, VersionVector};
use grapevine_model::{
    Collection, EntityId, EntityVersion, KeyRanges, MessageDraft, Origin, PartitionSet, Position,
    Retention, Since, TopicEntity, kv_json, map::Map, offline_edit::without_duplicates,
    read_topic_key, set::Member,
};
use grapevine_positions::loss_count_of;
use grapevine_store::{DeltaBudget, Snapshot};
use serde_json::json;
use tokio::runtime::Handle;

use crate::{
    Caller, ChangeItem, ChangesRead, Coordinator, CutView, Features, PositionError, Positions,
    Service, ServiceError,
    data::{maps::reads::map_change, to_api, topics::listed_message},
    offline::signer::VersionSigner,
    read::long_read::{begin_remote_read, replica_read},
};

/// The largest key-value that is sent with its bytes.
const MAX_INLINE_BYTES: usize = 65_536;
/// A larger change is sent without its value.
const MAX_CHANGE_BYTES: usize = 1_048_576;

impl Service {
    /// Reads the page after `since` with the entities of `selection`.
    /// `position` is that of `view`. `render` may block.
    pub(super) async fn read_page<T: Send + 'static>(
        &self,
        caller: &Caller,
        (view, position): (CutView, Position),
        since: Option<Since>,
        budget: DeltaBudget,
        selection: KeyRanges,
        render: impl FnOnce(ChangesRead) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        if view.is_sharded() {
            let service = self.shared().ok_or_else(ServiceError::closing)?;
            let read = Box::pin(async move {
                Coordinator::new(&service)
                    .read_page((&view, position), since, budget, &selection)
                    .await
            });
            let page = replica_read(caller.account(), read).await?;
            return caller.long_read(move || Ok(render(page))).await;
        }
        let positions = Arc::clone(self.checkpoints.positions());
        caller
            .long_read(move || {
                Ok(render(
                    positions.read(&view, position, since, budget, &selection)?,
                ))
            })
            .await
    }

    /// Reads the page of changes after `since`, on the thread of a long read. Without a
    /// layout, the last page ends at `position`.
    pub fn read_changes_blocking(
        &self,
        runtime: &Handle,
        (position, since): (Position, Option<Since>),
        budget: DeltaBudget,
        selection: &KeyRanges,
    ) -> Result<ChangesRead, ServiceError> {
        let positions = self.checkpoints.positions();
        let view = positions.view();
        if !view.is_sharded() {
            return Ok(positions.read(&view, position, since, budget, selection)?);
        }
        begin_remote_read(runtime)?;
        runtime.block_on(async {
            let (view, position) = self.checkpoints.now().await?;
            Coordinator::new(self)
                .read_page((&view, position), since, budget, selection)
                .await
        })
    }

    /// Makes the cut of this node current in `partitions`, and waits until it includes what the
    /// client has already seen.
    pub fn prepare_changes<'a>(
        &'a self,
        caller: &'a Caller,
        since: Option<&'a Since>,
        (partitions, selection): (PartitionSet, &'a KeyRanges),
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            if let Some(since) = since {
                self.wait_for_position(caller, since).await?;
            }
            if self.is_sharded() {
                let coordinator = Coordinator::new(self);
                let selected = (partitions, selection);
                coordinator.refresh_or_fail(partitions).await?;
                if let Some(since) = since {
                    coordinator.wait_for_base(caller, since, selected).await?;
                }
            }
            Ok(())
        })
    }

    /// Waits until this node holds what the client has already seen, or has a layout. Otherwise the
    /// client would get older data, and would never learn that something it saw was lost.
    async fn wait_for_position(&self, caller: &Caller, since: &Since) -> Result<(), ServiceError> {
        let is_from_layout = loss_count_of(since.newest()).is_some();
        let ours = self.store.replica().map(Origin::from);
        let reader = self.checkpoints.positions().reader();
        let lacking = |snapshot: &Snapshot| {
            // The first layout may arrive during the wait.
            if self.is_sharded() {
                return 0;
            }
            if is_from_layout {
                return 1;
            }
            let known = Positions::can_resolve(reader, since, snapshot, snapshot.state(), ours);
            Positions::lacking(since.newest(), snapshot.state())
                + u64::from(!known.unwrap_or(false))
        };
        match self.sessions.wait_until(caller, lacking).await {
            Err(ServiceError::Behind { .. }) if !is_from_layout => {}
            result => return result,
        }
        let snapshot = self.store.snapshot();
        let Some(origin) =
            Positions::awaited_origin(reader, since, &*snapshot, snapshot.state(), ours)?
        else {
            // No write is missing. If the position is still unknown, it is too old.
            return Ok(());
        };
        self.require_all_heard(&[origin].into()).await?;
        match lacking(&self.store.snapshot()) {
            0 => Ok(()),
            _ => Err(PositionError::Gone.into()),
        }
    }

    /// Fails with `behind` while missing writes of `writers` may still arrive. A member that cannot
    /// be reached may have them, however long it has been silent.
    pub(crate) async fn require_all_heard(
        &self,
        writers: &BTreeSet<Origin>,
    ) -> Result<(), ServiceError> {
        let members = self.cluster.members().await;
        let awaited = members.iter().find(|member| {
            let has_sent_all = member.agrees || member.transfer.missing == Some(0);
            !member.alive || !has_sent_all || writers.contains(&member.replica.into())
        });
        let reason = awaited
            .map(|member| format!("{} may have them", member.name))
            .or_else(|| self.cluster.unmet())
            .or_else(|| self.cluster.catching_up());
        reason.map_or(Ok(()), |reason| {
            Err(ServiceError::Behind {
                field: "since".to_owned(),
                detail: format!(
                    "writes of this position have not reached this node yet: {reason}; try again, \
                     or ask another node"
                ),
            })
        })
    }
}

/// Returns the change of an entity, with its current value. A key-value with more than
/// `max_value_bytes` is shown without its bytes, and an entity of a feature that this node lacks
/// without its value. Returns `None` if the entity is not for users.
pub(crate) fn change(
    features: &Features,
    signer: &VersionSigner,
    id: &EntityId,
    entity: &Entity,
    now_ms: u64,
    max_value_bytes: usize,
) -> Option<Change> {
    // An offline client would base its next edits on a value that it has replaced itself.
    let entity = &*without_duplicates(id.collection(), entity);
    let value = match id.collection() {
        Collection::Contacts => {
            let Some(rules) = features.collection(id.collection()) else {
                let mut change = Change::new(id.collection().name(), id.key(), None);
                change.deleted = !entity.is_visible();
                return Some(change);
            };
            rules.to_json(id.key(), entity)
        }
        Collection::Counters => Some(PnCounterView::new(entity, now_ms))
            .filter(PnCounterView::exists)
            .map(|counter| to_api::counter(id.key(), &counter).to_json()),
        Collection::Kv => kv_json(entity, now_ms, max_value_bytes).map(|mut json| {
            signer.sign_json(id, &mut json);
            json
        }),
        Collection::Maps => return Some(map_change(signer, id, entity, now_ms)),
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
            (topic, TopicEntity::Settings) => entity
                .is_visible()
                .then(|| json!(to_api::topic_settings(Retention::read(entity), &topic))),
            (_, TopicEntity::Request) => return None,
        },
        Collection::Members
        | Collection::Tokens
        | Collection::Checkpoints
        | Collection::Fences
        | Collection::IdempotencyKeys => {
            return None;
        }
    };
    Some(Change::new(id.collection().name(), id.key(), value))
}

/// Returns a change as watching clients get it, with the entity as it is in `snapshot`. Returns
/// `None` if the entity is not for users, or if it cannot be read.
pub(super) fn change_item(
    features: &Features,
    signer: &VersionSigner,
    snapshot: &Snapshot,
    id: &EntityId,
    is_local: impl FnOnce(&Entity) -> bool,
    now_ms: u64,
) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()?.unwrap_or_default();
    // Two nodes have accepted the same post, and the other message counts.
    if id.collection() == Collection::Topics && MessageDraft::read(&entity).is_some() {
        listed_message(snapshot, id, &entity).ok()??;
    }
    let json = render_change(features, signer, id, &entity, is_local(&entity), now_ms)?;
    Some(ChangeItem::local(
        id.clone(),
        json,
        snapshot.commit_number(),
    ))
}

/// Returns the JSON of a change as watching clients get it; `None` if the entity is not for users.
pub(crate) fn render_change(
    features: &Features,
    signer: &VersionSigner,
    id: &EntityId,
    entity: &Entity,
    is_local: bool,
    now_ms: u64,
) -> Option<Bytes> {
    // All listeners wait for this, so it does not even read a map that is too large.
    let is_too_large = id.collection() == Collection::Maps
        && entity.encoded_bytes() - entity.tombstone_bytes() > MAX_CHANGE_BYTES;
    let mut change = if is_too_large {
        Change {
            deleted: Map::read(entity, now_ms).is_none(),
            ..Change::new(id.collection().name(), id.key(), None)
        }
    } else {
        change(features, signer, id, entity, now_ms, MAX_INLINE_BYTES)?
    };
    change.local = is_local;
    let mut json = serde_json::to_vec(&change).ok()?;
    if json.len() > MAX_CHANGE_BYTES {
        change.value = None;
        json = serde_json::to_vec(&change).ok()?;
    }
    Some(json.into())
}

/// Returns true if `entity` has writes that `known` does not cover, and `writer` has made them all.
pub(crate) fn is_changed_by(
    writer: Option<ReplicaId>,
    entity: &Entity,
    known: &VersionVector,
) -> bool {
    let dots = entity.last_dots();
    let new = dots.iter().filter(|dot| !known.covers(*dot));
    new.map(|dot| Some(dot.replica)).eq([writer])
}
