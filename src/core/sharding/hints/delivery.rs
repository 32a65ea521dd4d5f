//! Sends hints to replicas, which merge them as offline edits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use grapevine_crdt::raw::Timestamp;
use grapevine_data::{Caller, EditSource, Reply, ServiceError, Write};
use grapevine_model::EditOutcome;
use grapevine_requests::OfflineWindow;
use grapevine_store::RequiredWrites;
use grapevine_util::backoff::Backoff;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{
    file::StoredHint,
    hint::{HintId, HintedWrite},
};
use crate::{Handoff, forward::Commits, origin::require_active};

/// The pause after a round that leaves hints behind. It doubles with each further one.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(250);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

const GONE: &str = "gone: the replica does not have the contact";
const TOO_OLD: &str = "too_old: the deletions of its time are forgotten";
const MISSING_FEATURE: &str = "waiting: start this node with the feature of the collection";
const UNREADABLE: &str = "rejected: the hint is damaged, or of another version";

/// The result of one attempt to deliver a hint.
enum Delivery {
    Merged,
    Refused(String),
    /// No replica has decided.
    Postponed,
}

impl From<Result<Reply, ServiceError>> for Delivery {
    /// Only three outcomes end a hint (invariant 30).
    fn from(reply: Result<Reply, ServiceError>) -> Self {
        match reply {
            Ok(Reply::Merged { outcome, .. }) => match outcome {
                EditOutcome::Applied(_)
                | EditOutcome::Hidden(_)
                | EditOutcome::AlreadyThere
                | EditOutcome::Lost(_) => Self::Merged,
                EditOutcome::Behind => Self::Postponed,
                EditOutcome::Gone => Self::Refused(GONE.to_owned()),
                EditOutcome::TooOld => Self::Refused(TOO_OLD.to_owned()),
                EditOutcome::Rejected(why) => Self::Refused(format!("rejected: {why}")),
            },
            Ok(_) | Err(ServiceError::NoReplica(_) | ServiceError::Timeout(_)) => Self::Postponed,
            Err(error) => Self::Refused(format!("rejected: {error}")),
        }
    }
}

impl Handoff {
    /// Delivers hints until `stopping` is cancelled, and then closes their file.
    pub async fn deliver_hints(&self, stopping: &CancellationToken) {
        stopping.run_until_cancelled(self.keep_delivering()).await;
        self.hints.close().await;
    }

    async fn keep_delivering(&self) {
        let mut totals = self.hints.totals.subscribe();
        let mut shards = self.router.shard_maps();
        let mut backoff = Backoff::new(MIN_RETRY_AFTER, MAX_RETRY_AFTER);
        while totals
            .wait_for(|totals| totals.range.is_some())
            .await
            .is_ok()
        {
            shards.mark_unchanged();
            let newest = totals.borrow().range.map(|(_, newest)| newest);
            if let Err(error) = Box::pin(self.deliver_all()).await {
                tracing::warn!(%error, "cannot deliver hints");
            }
            sleep(MIN_RETRY_AFTER).await;
            let new_hint = totals.wait_for(|totals| totals.range.map(|(_, id)| id) != newest);
            tokio::select! {
                () = sleep(backoff.next_delay().saturating_sub(MIN_RETRY_AFTER)) => {}
                Ok(()) = shards.changed() => backoff.reset(),
                true = async { new_hint.await.is_ok() } => backoff.reset(),
            };
        }
    }

    /// Sends each hint whose partition has a replica once.
    async fn deliver_all(&self) -> Result<(), ServiceError> {
        let mut partitions = self.hints.totals.borrow().partitions();
        let mut after = None;
        loop {
            let reachable = partitions
                .iter()
                .filter(|partition| !self.router.candidates(*partition).is_empty());
            partitions = reachable.collect();
            if partitions.is_empty() {
                return Ok(());
            }
            let read = self
                .hints
                .with_file(move |file| file.read(after, partitions));
            let hints = read.await?;
            let Some(last) = hints.last() else {
                return Ok(());
            };
            after = Some(last.id);
            let refusals = hints
                .iter()
                .filter_map(|hint| Some((hint.id, hint.refusal.clone()?)));
            let refusals = refusals.collect();
            let results = self.deliver(hints).await?;
            self.record_deliveries(results, &refusals).await?;
        }
    }

    /// Sends hints to their replicas, each in the name of the client that wrote it.
    async fn deliver(
        &self,
        hints: Vec<StoredHint<HintedWrite>>,
    ) -> Result<Vec<(HintId, Delivery)>, ServiceError> {
        let mut by_client: BTreeMap<_, (Caller, Vec<HintId>, Vec<_>)> = BTreeMap::new();
        let mut results = Vec::new();
        let window = OfflineWindow::now(&self.local)?;
        for StoredHint { id, write, .. } in hints {
            let Some(write) = write else {
                results.push((id, Delivery::Refused(UNREADABLE.to_owned())));
                continue;
            };
            let caller = write.origin.caller(&self.clients);
            if let Err(error) = require_active(&self.local.store, &caller) {
                results.push((id, Err(error).into()));
                continue;
            }
            match self.write_of_hint(id, write, &window) {
                Ok(write) => {
                    let client = by_client.entry(caller.grant().map(|grant| grant.id()));
                    let (_, ids, writes) = client.or_insert((caller, Vec::new(), Vec::new()));
                    ids.push(id);
                    writes.push(Ok(write));
                }
                Err(result) => results.push((id, result)),
            }
        }
        for (caller, ids, writes) in by_client.into_values() {
            let needs = RequiredWrites::default();
            let replies = self
                .forwarder
                .forward(&caller, &needs, writes, Commits::Many)
                .await
                .into_iter()
                .flatten();
            let replies = replies.map(|mut outcome| {
                if let Err(error) = &mut outcome {
                    self.local.note_refusal(&caller, error);
                }
                outcome.map(|(reply, _)| reply).into()
            });
            results.extend(ids.into_iter().zip(replies));
        }
        Ok(results)
    }

    /// Returns the offline edit of a hint, or the result if it cannot be sent. The edit keeps the
    /// time of the hint (invariant 28).
    fn write_of_hint(
        &self,
        id: HintId,
        hint: HintedWrite,
        window: &OfflineWindow,
    ) -> Result<Write, Delivery> {
        // A replica would lower a time that its clock has not passed. The call moves that clock.
        if self.logical_now_ms() <= id.unix_ms() {
            return Err(Delivery::Postponed);
        }
        self.local
            .store
            .observe(Timestamp::from_unix_ms(id.unix_ms() + 1));
        if self
            .local
            .features
            .require(hint.target.collection())
            .is_err()
        {
            return Err(Delivery::Refused(MISSING_FEATURE.to_owned()));
        }
        let source = EditSource::Hint(hint.into_edit(id));
        let edit = self
            .local
            .features
            .read_edit(&source)
            .map_err(|_| Delivery::Refused(UNREADABLE.to_owned()))?;
        let time = Timestamp::from_unix_ms(id.unix_ms());
        // A hint does not record its attempts, so its age counts from its own time.
        let write = window.write(edit, source, time, time, Arc::default());
        write.ok_or_else(|| Delivery::Refused(TOO_OLD.to_owned()))
    }

    /// Deletes the merged hints, and stores the refusals that are not in `stored`.
    async fn record_deliveries(
        &self,
        results: Vec<(HintId, Delivery)>,
        stored: &BTreeMap<HintId, String>,
    ) -> Result<(), ServiceError> {
        let mut done = Vec::new();
        let mut refused = Vec::new();
        for (id, result) in results {
            match result {
                Delivery::Merged => done.push(id),
                Delivery::Refused(why) if stored.get(&id) != Some(&why) => refused.push((id, why)),
                Delivery::Refused(_) | Delivery::Postponed => {}
            }
        }
        if !done.is_empty() || !refused.is_empty() {
            let update = self
                .hints
                .with_file(move |file| file.update(&done, &refused));
            self.hints.delivered.inc_by(update.await?);
        }
        Ok(())
    }
}
