//! The changes that a listener has missed. It reads them page by page, before the live ones.

use std::{collections::VecDeque, mem, sync::Arc};

use futures_util::future::BoxFuture;
use grapevine_crdt::VersionVector;
use grapevine_model::{EntityId, Since, Topic};
use grapevine_store::{Snapshot, StoreError};

use super::{Listener, PAGE, SendCursor, Subject, vector_of};
use crate::{
    ChangesRead, CutView, Filter, PositionError, ServiceError,
    live::{
        events::{ChangeItem, Changes},
        feed::{message_item, render_change},
        messages::{MessageRange, first_key, missed_ids, scan_page},
    },
    long_read,
    sharding::Messages,
};

/// The missed changes that are still to be sent.
pub(super) enum Backlog {
    /// All changes since a position.
    Changes(Since),
    /// These messages of a topic.
    Messages(VecDeque<EntityId>),
    /// The messages of a topic from a key on, without the writes in `seen`.
    Scan {
        seen: VersionVector,
        from: String,
        exclusive: bool,
    },
    /// The messages of a topic that a replica returns for this call.
    Remote(Box<Messages>),
    /// Nothing.
    Nothing,
}

impl Listener {
    /// Treats everything since the last sent snapshot as missed.
    pub(super) async fn read_again(&mut self) -> Result<(), ServiceError> {
        let now = self.service.checkpoints.positions().view();
        self.missed = match &self.subject {
            Subject::AllChanges(_) => {
                let position = self.sent.position.ok_or(PositionError::Gone)?;
                Backlog::Changes(Since::Position(position))
            }
            Subject::Messages(topic) => {
                let seen = self.sent.vector.clone();
                let (view, topic) = (now.clone(), topic.clone());
                long_read(move || Ok(missed_messages(&view, &topic, seen)?)).await?
            }
        };
        self.sent = SendCursor::at(&now, &self.subject, &self.service);
        Ok(())
    }

    /// Reads the next page of missed changes, if any are left.
    pub(super) fn read_missed(&mut self) -> BoxFuture<'_, Result<Option<Changes>, ServiceError>> {
        Box::pin(async move {
            let page = match mem::replace(&mut self.missed, Backlog::Nothing) {
                Backlog::Nothing => {
                    self.catching_up = None;
                    return Ok(None);
                }
                Backlog::Changes(since) => self.read_changes(since).await?,
                Backlog::Messages(ids) => self.read_messages(ids).await?,
                Backlog::Scan {
                    seen,
                    from,
                    exclusive,
                } => self.scan(seen, from, exclusive).await?,
                Backlog::Remote(call) => self.read_remote(*call).await?,
            };
            if page.are_large() && self.catching_up.is_none() {
                let detail = "too many listeners read missed changes at the moment; try again";
                let permit = self.service.feed.catching_up.try_acquire(&self.caller);
                self.catching_up =
                    Some(permit.ok_or_else(|| ServiceError::Overloaded(detail.to_owned()))?);
            }
            Ok(Some(page))
        })
    }

    async fn read_changes(&mut self, since: Since) -> Result<Changes, ServiceError> {
        let (view, position) = self.service.checkpoints.now().await?;
        let selection = match &self.subject {
            Subject::AllChanges(filter) => filter.selection(&self.caller, true),
            Subject::Messages(_) => Filter::default().selection(&self.caller, true),
        };
        let (now_ms, group) = (self.service.clock.unix_ms(), view.snapshot.group());
        let render = move |page: ChangesRead| {
            let items = page.entities.into_iter().filter_map(|(id, entity)| {
                let json = render_change(&id, &entity, now_ms)?;
                Some(ChangeItem::local(id, json, group))
            });
            (items.collect(), page.since)
        };
        let (now, selected) = ((view.clone(), position), (selection, &self.caller));
        let page = self
            .service
            .read_page(now, Some(since), PAGE, selected, render);
        let (items, since) = page.await?;
        match since {
            // The next read has the changes that arrived in the meantime.
            Since::Page(_) | Since::Completed { .. } => self.missed = Backlog::Changes(since),
            Since::Position(_) => {
                self.sent = SendCursor::at(&view, &self.subject, &self.service);
            }
        }
        Ok(Changes::new(items, Some(since.to_text())))
    }

    /// Returns a snapshot with the topic. A first layout may have moved it since the last page.
    fn snapshot(&self) -> Result<Arc<Snapshot>, StoreError> {
        let snapshot = self.service.store.snapshot();
        if let Subject::Messages(topic) = &self.subject {
            snapshot.require(topic.settings_id().partition().into())?;
        }
        Ok(snapshot)
    }

    async fn read_remote(&mut self, call: Messages) -> Result<Changes, ServiceError> {
        let (items, next) = self.service.read_messages(call).await?;
        let Some(next) = next else {
            return Ok(self.up_to_here(items));
        };
        self.missed = Backlog::Remote(Box::new(next));
        Ok(Changes::new(items, None))
    }

    async fn read_messages(
        &mut self,
        mut ids: VecDeque<EntityId>,
    ) -> Result<Changes, ServiceError> {
        let snapshot = self.snapshot()?;
        let (items, ids) = long_read(move || {
            let (mut items, mut bytes, mut lookups) = (Vec::new(), 0, 0);
            while lookups < PAGE.entities
                && bytes < PAGE.bytes
                && let Some(id) = ids.pop_front()
            {
                lookups += 1;
                if let Some(item) = message_item(&snapshot, &id) {
                    bytes += item.json.len();
                    items.push(item);
                }
            }
            Ok((items, ids))
        })
        .await?;
        if ids.is_empty() {
            return Ok(self.up_to_here(items));
        }
        self.missed = Backlog::Messages(ids);
        Ok(Changes::new(items, None))
    }

    async fn scan(
        &mut self,
        seen: VersionVector,
        from: String,
        exclusive: bool,
    ) -> Result<Changes, ServiceError> {
        let Subject::Messages(topic) = &self.subject else {
            return Ok(Changes::default());
        };
        let snapshot = self.snapshot()?;
        let topic = topic.clone();
        let (items, seen, next) = long_read(move || {
            let range = MessageRange {
                topic: &topic,
                seen: &seen,
                upto: None,
            };
            let (items, next) = scan_page(&snapshot, range, &from, exclusive)?;
            Ok((items, seen, next))
        })
        .await?;
        let Some(from) = next else {
            return Ok(self.up_to_here(items));
        };
        self.missed = Backlog::Scan {
            seen,
            from,
            exclusive: true,
        };
        Ok(Changes::new(items, None))
    }
}

/// Returns the messages of a topic in `view` that are not in `seen`, in order.
pub(super) fn missed_messages(
    view: &CutView,
    topic: &Topic,
    seen: VersionVector,
) -> Result<Backlog, StoreError> {
    if view.is_sharded() {
        let call = Messages::new(topic, seen, vector_of(view, topic), None);
        return Ok(Backlog::Remote(Box::new(call)));
    }
    let range = MessageRange {
        topic,
        seen: &seen,
        upto: None,
    };
    Ok(match missed_ids(&view.snapshot, range)? {
        Some(ids) => Backlog::Messages(ids),
        None => Backlog::Scan {
            seen,
            from: first_key(topic),
            exclusive: false,
        },
    })
}

/// Returns the messages of a topic from the key `from` on.
pub(super) fn messages_from(view: &CutView, topic: &Topic, from: String) -> Backlog {
    let seen = VersionVector::default();
    if view.is_sharded() {
        let call = Messages::new(topic, seen, vector_of(view, topic), Some(from));
        return Backlog::Remote(Box::new(call));
    }
    Backlog::Scan {
        seen,
        from,
        exclusive: false,
    }
}
