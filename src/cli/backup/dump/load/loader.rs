//! Loads the items of a dump in chunks, and collects the refusals.
//!
//! A chunk ends before the next one begins, because an item can depend on those of an earlier kind.

use std::{mem, sync::Arc};

use grapevine_client::{Client, ClientError, MAX_BATCH, ProblemKind};
use tokio::task::JoinSet;

use super::{
    bulk, single,
    writes::{Overview, gets_new_id},
};
use crate::backup::dump::lines::{Item, Kind};

/// Maximum number of items in a chunk. A counter can need two writes.
const CHUNK_ITEMS: usize = MAX_BATCH / 2;
/// A chunk ends when its lines have this size: half of the default limit of a request.
const CHUNK_BYTES: usize = 4 * 1_024 * 1_024;
/// Maximum number of items that are written alone at the same time.
const MAX_CONCURRENT_WRITES: usize = 32;

/// Consecutive items of one kind, or topics with their messages.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) items: Vec<Item>,
    bytes: usize,
}

impl Chunk {
    /// Adds an item. If it begins a new chunk, returns the one before.
    pub(super) fn push(&mut self, item: Item) -> Option<Self> {
        let is_of_topic = |item: &Item| matches!(item.kind, Kind::Topic | Kind::Message);
        let fits = self.items.last().is_none_or(|last| {
            (last.kind == item.kind || (is_of_topic(last) && is_of_topic(&item)))
                && self.items.len() < CHUNK_ITEMS
                && self.bytes < CHUNK_BYTES
        });
        let full = (!fits).then(|| mem::take(self));
        self.bytes += item.bytes;
        self.items.push(item);
        full
    }
}

pub(super) struct Loader {
    client: Client,
    overview: Arc<Overview>,
    /// True if the access token may use the route of metadata.
    is_admin: bool,
    /// A line for each item that a node has refused.
    pub(super) refused: Vec<String>,
}

impl Loader {
    pub(super) async fn new(client: Client, overview: Overview) -> Self {
        let probe = client.raw_data().load_metadata(&[]).await;
        Self {
            is_admin: !probe.is_err_and(|error| error.is(ProblemKind::Forbidden)),
            client,
            overview: Arc::new(overview),
            refused: Vec::new(),
        }
    }

    /// Returns an error if no node responds.
    pub(super) async fn load(&mut self, chunk: Chunk) -> anyhow::Result<()> {
        // The default retention must not remove the messages of a topic that has its own.
        let items = chunk.items.into_iter();
        let (messages, others) = items.partition(|item| item.kind == Kind::Message);
        self.load_kind(others).await?;
        self.load_kind(messages).await
    }

    async fn load_kind(&mut self, items: Vec<Item>) -> anyhow::Result<()> {
        let are_done = bulk::write(&self.client, &items, &self.overview, self.is_admin).await;
        let mut writes = JoinSet::new();
        for (item, _) in items
            .into_iter()
            .zip(are_done)
            .filter(|(_, is_done)| !is_done)
        {
            // New ids must have the order of the lines.
            let max_running = if gets_new_id(&item) {
                1
            } else {
                MAX_CONCURRENT_WRITES
            };
            while writes.len() >= max_running
                && let Some(done) = writes.join_next().await
            {
                self.record(done?)?;
            }
            let client = self.client.clone();
            let overview = Arc::clone(&self.overview);
            writes.spawn(async move {
                let written = single::write(&client, &item, &overview).await;
                (item, written)
            });
        }
        while let Some(done) = writes.join_next().await {
            self.record(done?)?;
        }
        Ok(())
    }

    /// Records an item that a node refused. Returns an error if no node answered.
    fn record(&mut self, (item, written): (Item, anyhow::Result<()>)) -> anyhow::Result<()> {
        let error = match written {
            Err(error) if !self.overview.is_loaded_binding(item.name(), &error) => error,
            Ok(()) | Err(_) => return Ok(()),
        };
        let what = format!("line {}: {} {}", item.line, item.kind.field(), item.name());
        let refused = match error.downcast_ref::<ClientError>() {
            Some(client) => client.problem().is_some_and(|problem| problem.status < 500),
            None => true,
        };
        if refused {
            self.refused.push(format!("{what}: {error:#}"));
            return Ok(());
        }
        let what = format!("{what} was not loaded; load the dump again to continue");
        Err(error.context(what))
    }
}
