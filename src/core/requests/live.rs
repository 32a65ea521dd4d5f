//! Changes for clients that follow them: `pages` of changes, and the `feed` with its `listener`s.

pub(crate) mod behind;
pub(crate) mod entity_clock;
pub(crate) mod event_filter;
pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod filter;
pub(crate) mod folders;
pub(crate) mod listener;
pub(crate) mod messages;
pub(crate) mod pages;
pub(crate) mod previous;

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_crdt::raw::{Entity, ReplicaId, VersionVector};
use grapevine_data::{Caller, ChangeRenderer, ServiceError};
use grapevine_model::{KeyRanges, PartitionSet, Position, Since};
use grapevine_positions::ChangesRead;
use grapevine_store::{DeltaBudget, Erased};
use tokio::runtime::Handle;

use crate::{Feed, LocalNode, PageQuery, ReplicaSwitch};

/// Serves the clients that follow changes.
#[derive(Constructor)]
pub struct ChangeReads {
    local: Arc<LocalNode>,
    replicas: Arc<ReplicaSwitch>,
    renderer: ChangeRenderer,
    /// Counts the listeners.
    pub feed: Arc<Feed>,
}

impl ChangeReads {
    /// Makes the cut of this node current in `partitions`, and waits until it includes what the
    /// client has already seen of `selection`.
    pub async fn prepare(
        &self,
        caller: &Caller,
        since: Option<&Since>,
        partitions: PartitionSet,
        selection: &KeyRanges,
    ) -> Result<(), ServiceError> {
        loop {
            let replicas = self.replicas.current();
            replicas
                .wait_for_position(caller, since, partitions, selection)
                .await?;
            // The first layout ends the wait, and its replicas must then have the position.
            if std::ptr::addr_eq(replicas, self.replicas.current()) {
                return Ok(());
            }
        }
    }

    /// Reads the page of changes after `since`, on the thread of a long read. Without a layout, the
    /// last page ends at `position`.
    pub fn read_page_blocking(
        &self,
        runtime: &Handle,
        (position, since): (Position, Option<Since>),
        budget: DeltaBudget,
        selection: &KeyRanges,
    ) -> Result<ChangesRead, ServiceError> {
        let view = self.local.checkpoints.positions().view();
        let replicas = self.replicas.for_view(&view);
        let selection = selection.clone();
        replicas.read_page_blocking(
            runtime,
            PageQuery {
                view,
                position,
                since,
                budget,
                selection,
                filters: Vec::new(),
            },
        )
    }

    /// Reads a page, and returns the result of `render`, which may block.
    async fn read_page<T: Send + 'static>(
        &self,
        caller: &Caller,
        query: PageQuery,
        render: impl FnOnce(ChangesRead) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let render = Box::new(|page| Erased::new(render(page)));
        let page = self
            .replicas
            .for_view(&query.view)
            .read_page(caller, query, render);
        page.await.map(Erased::into_inner)
    }
}

/// Returns true if `entity` has writes that `known` does not cover, and `writer` has made them all.
#[must_use]
pub fn is_changed_by(writer: Option<ReplicaId>, entity: &Entity, known: &VersionVector) -> bool {
    let dots = entity.last_dots();
    let new = dots.iter().filter(|dot| !known.covers(*dot));
    new.map(|dot| Some(dot.replica)).eq([writer])
}
