//! Reads changes from the store of this node.

use std::sync::Arc;

use grapevine_data::{Caller, ServiceError};
use grapevine_model::{KeyRanges, Origin, PartitionSet, Since, Topic};
use grapevine_positions::{ChangesRead, CutView, Positions, loss_count_of};
use grapevine_store::{Erased, PositionError, RequiredWrites, Selection, Snapshot};
use grapevine_util::future::BoxFuture;
use tokio::runtime::Handle;

use super::message_backlog::StoredBacklog;
use crate::{
    BacklogStart, Fallible, FeedSubject, LocalReplicas, MessageBacklog, PageQuery, RenderPage,
    ReplicaChanges, Subscription,
};

impl ReplicaChanges for LocalReplicas {
    /// The read has already waited for these writes.
    fn wait_for_cut<'a>(&'a self, _: &'a Caller, _: RequiredWrites) -> Fallible<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn wait_for_position<'a>(
        &'a self,
        caller: &'a Caller,
        since: Option<&'a Since>,
        _: PartitionSet,
        _: &'a KeyRanges,
    ) -> Fallible<'a, ()> {
        Box::pin(async move {
            match since {
                Some(since) => self.wait_for_stored_position(caller, since).await,
                None => Ok(()),
            }
        })
    }

    fn lacks_position(&self, view: &CutView, since: &Since) -> bool {
        self.lacking_writes(&view.snapshot, since) > 0
    }

    /// Without a layout, a position counts all writes that its node had.
    fn may_lack_last_writes<'a>(&'a self, _: &'a Since) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    fn read_page<'a>(
        &'a self,
        caller: &'a Caller,
        page: PageQuery,
        render: RenderPage,
    ) -> Fallible<'a, Erased> {
        let positions = Arc::clone(self.local.checkpoints.positions());
        caller.long_read(move || read_stored_page(&positions, &page).map(render))
    }

    fn read_page_blocking(&self, _: &Handle, page: PageQuery) -> Result<ChangesRead, ServiceError> {
        read_stored_page(self.local.checkpoints.positions(), &page)
    }

    fn message_backlog(
        &self,
        view: &CutView,
        topic: &Topic,
        start: BacklogStart,
    ) -> Result<Box<dyn MessageBacklog>, ServiceError> {
        let store = self.local.store.clone();
        Ok(Box::new(StoredBacklog::new(
            store,
            &view.snapshot,
            topic,
            start,
        )?))
    }

    fn subscribe(&self, subject: FeedSubject, ranges: KeyRanges) -> Subscription {
        self.commit_feed.subscribe(&subject, ranges)
    }
}

impl LocalReplicas {
    /// Counts the writes and checkpoints that `snapshot` lacks for `since`.
    fn lacking_writes(&self, snapshot: &Snapshot, since: &Since) -> u64 {
        // A node with a layout has given this position, and that layout has not arrived yet.
        if loss_count_of(since.newest()).is_some() {
            return 1;
        }
        let ours = self.local.store.replica().map(Origin::from);
        let reader = self.local.checkpoints.positions().reader();
        let known = Positions::can_resolve(reader, since, snapshot, snapshot.state(), ours);
        Positions::lacking(since.newest(), snapshot.state()) + u64::from(!known.unwrap_or(false))
    }

    /// Waits until this node holds what the client has already seen, or has a layout. Otherwise the
    /// client would get older data, and would never learn that something it saw was lost.
    async fn wait_for_stored_position(
        &self,
        caller: &Caller,
        since: &Since,
    ) -> Result<(), ServiceError> {
        let positions = self.local.checkpoints.positions();
        positions.check_usable(&self.local.store.snapshot(), since)?;
        let is_from_layout = loss_count_of(since.newest()).is_some();
        let ours = self.local.store.replica().map(Origin::from);
        let reader = positions.reader();
        let lacking = |snapshot: &Snapshot| {
            // The first layout may arrive during the wait.
            if self.shard_maps.borrow().is_some() {
                0
            } else {
                self.lacking_writes(snapshot, since)
            }
        };
        match self.sessions.wait_until(caller, lacking).await {
            Err(ServiceError::Behind { .. }) if !is_from_layout => {}
            result => return result,
        }
        let snapshot = self.local.store.snapshot();
        let Some(origin) =
            Positions::awaited_origin(reader, since, &*snapshot, snapshot.state(), ours)?
        else {
            // No write is missing. If the position is still unknown, it is too old.
            return Ok(());
        };
        self.local.require_all_heard(&[origin].into()).await?;
        match lacking(&self.local.store.snapshot()) {
            0 => Ok(()),
            _ => Err(PositionError::Gone.into()),
        }
    }
}

fn read_stored_page(positions: &Positions, page: &PageQuery) -> Result<ChangesRead, ServiceError> {
    let selection = Selection::filtered(
        &page.view.snapshot,
        &page.selection,
        &page.filters,
        page.budget,
    )?;
    Ok(positions.read(
        &page.view,
        page.position,
        page.since,
        page.budget,
        &selection,
    )?)
}
