//! Reads pages for peers on a few blocking threads.

use std::sync::Arc;

use grapevine_store::{
    DeltaBudget, StoreError, read_delta_without, read_entities, read_listing, read_scoped_delta,
    read_scoped_digest, read_state,
};
use grapevine_sync::{
    Message, ScopeDigest,
    engine::{MAX_ENTRIES_LISTED, Request},
};
use grapevine_util::future::boxed;
use tokio::sync::{Semaphore, mpsc};

use crate::{
    driver::shared::Shared,
    transport::{Frame, LinkSender},
};

/// The limits of one page of cells.
const PAGE_BUDGET: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 256 * 1024,
};

/// The limits of one page of dots or hashes, which are smaller than cells.
const LIST_BUDGET: DeltaBudget = DeltaBudget {
    entities: MAX_ENTRIES_LISTED,
    bytes: 256 * 1024,
};

/// Maximum number of requests that wait. Others are dropped, and the peer repeats them when its
/// pull has stalled.
const MAX_REQUESTS_WAITING: usize = 4_096;

/// Maximum number of pages that are read at the same time.
const MAX_READERS: usize = 2;

/// A request for a page, and the link for the reply.
pub(crate) type PageRequest = (Request, LinkSender);

/// Starts the task that answers requests.
pub(crate) fn start(shared: &Arc<Shared>) -> mpsc::Sender<PageRequest> {
    let (requests, waiting) = mpsc::channel(MAX_REQUESTS_WAITING);
    shared
        .tasks
        .spawn(boxed(serve(Arc::clone(shared), waiting)));
    requests
}

async fn serve(shared: Arc<Shared>, mut waiting: mpsc::Receiver<PageRequest>) {
    let readers = Arc::new(Semaphore::new(MAX_READERS));
    while let Some(request) = waiting.recv().await {
        let Ok(reader) = Arc::clone(&readers).acquire_owned().await else {
            return;
        };
        let tasks = &shared.tasks;
        let shared = Arc::clone(&shared);
        tasks.spawn_blocking(move || {
            respond(&shared, request);
            drop(reader);
        });
    }
}

/// Sends the page.
fn respond(shared: &Shared, (request, sender): PageRequest) {
    match read_page(shared, &request) {
        Ok(frame) => {
            shared.counters().pages_served += 1;
            sender.send_page(frame);
        }
        // The partition was released since the request. Our report tells the peer so.
        Err(error) if matches!(error.downcast_ref(), Some(StoreError::NotReplica(_))) => {}
        Err(error) => {
            shared.counters().pages_dropped += 1;
            shared.warn(&format!("cannot read a page for a peer: {error}"));
        }
    }
}

fn read_page(shared: &Shared, request: &Request) -> anyhow::Result<Frame> {
    let snapshot = &*shared.store.snapshot();
    let partition = request.partition();
    snapshot.require_present(partition)?;
    let reused_dots = shared.store.reused_dots();
    // The base for a scoped leaf also covers the writes that the leaf does not get.
    if let Request::Page(pull) = request
        && pull.filter.is_none()
    {
        reused_dots.check_peer(snapshot, partition, &pull.base)?;
    }
    reused_dots.note_read(snapshot, partition.into());
    let clock = snapshot.state().clock();
    let stored = (partition, &**snapshot.state().partition(partition));
    let scope = request.filter().map(|filter| &*filter.scope);
    // The response has the vectors that the peer may see.
    let state = snapshot.state().partition(partition);
    let state = &request
        .filter()
        .map_or_else(|| Arc::clone(state), |filter| filter.project(state));
    let message = match request {
        Request::Page(request) => {
            let base = &request.base;
            let cursor = request.cursor;
            let obsolete = request.obsolete.as_ref();
            let page = match scope {
                Some(scope) => {
                    read_scoped_delta(snapshot, stored, base, cursor, PAGE_BUDGET, scope)
                }
                None => read_delta_without(snapshot, stored, base, cursor, PAGE_BUDGET, obsolete),
            };
            request.response(clock, state, page?)
        }
        Request::State(request) => {
            let vector = request.vector();
            let cursor = request.cursor.as_ref();
            let page = read_state(snapshot, stored, scope, vector, cursor, LIST_BUDGET)?;
            request.response(clock, state, page)
        }
        Request::Digest(_, filter) => {
            let digest = read_scoped_digest(snapshot, partition, &filter.scope)?;
            Message::Digest(ScopeDigest::new(partition, state, digest))
        }
        Request::List(id, cursor) => {
            let listing = read_listing(snapshot, partition, cursor.as_ref(), LIST_BUDGET)?;
            Message::Listing { listing, id: *id }
        }
        Request::Cells(id, ids, _) => {
            let (handled, entities) = read_entities(snapshot, partition, scope, ids, PAGE_BUDGET)?;
            Message::Cells {
                entities,
                id: *id,
                clock,
                handled: u32::try_from(handled)?,
            }
        }
    };
    Ok(Frame::encode(&message)?)
}
