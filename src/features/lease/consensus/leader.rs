//! The leader of the voters: it gives out the leases, renews them and ends them.
//!
//! Invariants: before the leader responds, more than half of the voters have confirmed that it
//! still leads, after the request arrived. So a leader that was replaced without knowing it gives
//! no response. A renewal needs no write to a disk: a later leader gives every lease its full time
//! again. While it waits for the leases of a former ensemble, it serves no client.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use openraft::ServerState;
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    Leasing,
    running_voter::{QUORUM_TIMEOUT, RunningVoter},
};
use crate::{
    membership::ensemble::Ensemble,
    network::messages::{Acquisition, CommandError, LeaderCommand, Migration, Reply},
    state::{
        board::HeldLease,
        leases::{AcquireRequest, Change, Outcome},
        token::FencingToken,
    },
};

/// Maximum number of leases that end in one change.
const MAX_EXPIRY_BATCH: usize = 500;
/// How often a waiting request checks that this voter is still the leader.
const RECONFIRM_PERIOD: Duration = Duration::from_secs(1);

fn count(total: &AtomicU64, number: usize) {
    total.fetch_add(u64::try_from(number).unwrap_or(u64::MAX), Ordering::Relaxed);
}

impl RunningVoter {
    /// Does something that only the leader can do. This voter belongs to `node`.
    pub(super) async fn command(
        &self,
        node: &Leasing,
        command: LeaderCommand,
    ) -> Result<Reply, CommandError> {
        match command {
            LeaderCommand::Acquire {
                acquisition,
                wait_ms,
            } => {
                node.0.participant.wait_for_migrations(self).await;
                self.acquire(acquisition, wait_ms).await
            }
            LeaderCommand::Renew { name, token } => {
                let requested_ms = self.board.now_ms();
                self.confirm().await?;
                let reply = self.renew(&name, token, requested_ms, Reply::Renewed);
                let is_renewed = matches!(reply, Reply::Renewed(_));
                count(&self.context.totals.renewed, is_renewed.into());
                Ok(reply)
            }
            LeaderCommand::Release {
                name,
                token,
                session,
            } => {
                // A holder from a former ensemble may have the same token as a holder in this
                // ensemble. Before the migration, its release would end the lease of that other
                // holder.
                self.check_not_paused()?;
                let release = Change::Release {
                    name,
                    token,
                    session,
                };
                if let Outcome::Ended(number) = self.write(release).await? {
                    count(&self.context.totals.released, number);
                }
                Ok(Reply::Done)
            }
            LeaderCommand::LastRelease { name } => {
                self.confirm().await?;
                Ok(Reply::LastRelease(self.last_release(&name)))
            }
            LeaderCommand::Observe {
                name,
                seen,
                wait_ms,
            } => self.observe(&name, seen, wait_ms).await,
            LeaderCommand::List {
                prefix,
                after,
                limit,
            } => {
                self.confirm().await?;
                let limit = usize::try_from(limit).unwrap_or(usize::MAX);
                Ok(Reply::Page(self.board.list(&prefix, &after, limit)))
            }
            LeaderCommand::Reconfigure { voters, above } => {
                let _guard = self.reconfiguring.lock().await;
                self.confirm().await?;
                Ok(self.reconfigure(node, voters, above).await)
            }
            LeaderCommand::TakeOver(migration) => self.take_over(migration).await,
        }
    }

    async fn acquire(
        &self,
        acquisition: AcquireRequest,
        wait_ms: u64,
    ) -> Result<Reply, CommandError> {
        let name = &acquisition.name;
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        let current = self.board.get(name);
        let is_retry = current.is_some_and(|current| acquisition.is_retry_of(&current.lease));
        let _permit = if wait_ms > 0 && !is_retry {
            let permit = timeout_at(deadline, self.wait_queues.acquire(name)).await;
            permit.ok()
        } else {
            None
        };
        loop {
            let requested_ms = self.board.now_ms();
            self.confirm().await?;
            let (token, is_replay) = match self.board.get(name) {
                None => {
                    let change = Change::Acquire {
                        acquisition: acquisition.clone(),
                        now_ms: self.context.clock.unix_ms(),
                        above: self.ensemble()?.above,
                    };
                    match self.write(change).await? {
                        Outcome::Granted(lease) => {
                            count(&self.context.totals.acquired, 1);
                            (lease.token, false)
                        }
                        Outcome::Full => return Ok(Reply::Full),
                        Outcome::NoRoom => return Ok(Reply::NoRoom),
                        // Another holder was faster.
                        Outcome::Held(_) | Outcome::Ended(_) | Outcome::Nothing => continue,
                    }
                }
                // The holder sends its request again, because it got no response.
                Some(current) if acquisition.is_retry_of(&current.lease) => {
                    (current.lease.token, true)
                }
                Some(current) if Instant::now() >= deadline => {
                    return Ok(Reply::Refused(Some(current)));
                }
                Some(current) => {
                    let token = Some(current.lease.token);
                    self.wait_for_holder_change(name, token, deadline).await;
                    continue;
                }
            };
            let acquired = |lease| {
                Reply::Acquired(Acquisition {
                    lease,
                    last_release: self.last_release(name),
                    is_replay,
                })
            };
            return Ok(self.renew(name, token, requested_ms, acquired));
        }
    }

    pub(super) fn last_release(&self, name: &str) -> Option<String> {
        self.board
            .read(|leases| leases.released(name).map(str::to_owned))
    }

    pub(super) fn ensemble(&self) -> Result<Ensemble, CommandError> {
        let ensemble = self.ensembles().get(self.seat().ensemble).cloned();
        ensemble.ok_or(CommandError::OtherEnsembles)
    }

    /// Gives a lease its full time from `requested_ms` on, unless it has ended or is ending.
    fn renew(
        &self,
        name: &str,
        token: FencingToken,
        requested_ms: u64,
        reply: impl FnOnce(HeldLease) -> Reply,
    ) -> Reply {
        let is_renewed = self.board.renew(name, token, requested_ms);
        match self.board.get(name) {
            Some(current) if current.lease.token != token => Reply::Refused(Some(current)),
            Some(current) if is_renewed => reply(current),
            Some(_) | None => Reply::Refused(None),
        }
    }

    async fn observe(
        &self,
        name: &str,
        seen: Option<FencingToken>,
        wait_ms: u64,
    ) -> Result<Reply, CommandError> {
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        loop {
            self.confirm().await?;
            let current = self.board.get(name);
            let has_changed = current.as_ref().map(|current| current.lease.token) != seen;
            if has_changed || Instant::now() >= deadline {
                return Ok(Reply::State(current));
            }
            self.wait_for_holder_change(name, seen, deadline).await;
        }
    }

    /// Waits until the token of the lease differs from `seen`. Returns earlier at `deadline`, or
    /// when the leadership must be confirmed again.
    async fn wait_for_holder_change(
        &self,
        name: &str,
        seen: Option<FencingToken>,
        deadline: Instant,
    ) {
        let mut changes = self.board.changes();
        let change = changes.wait_for(|_| {
            let current = self.board.get(name);
            current.map(|current| current.lease.token) != seen
        });
        let until = deadline.min(Instant::now() + RECONFIRM_PERIOD);
        let _timed_out = timeout_at(until, change).await;
    }

    /// Checks that this voter is still the leader, and that it waits for no former ensemble.
    async fn confirm(&self) -> Result<(), CommandError> {
        self.confirm_leading().await?;
        self.note_contact(false);
        self.check_not_paused()
    }

    fn check_not_paused(&self) -> Result<(), CommandError> {
        let awaited = self.awaited().pop_first();
        awaited.map_or(Ok(()), |ensemble| Err(CommandError::Paused(ensemble)))
    }

    /// Makes the voters agree on `change`.
    async fn write(&self, change: Change) -> Result<Outcome, CommandError> {
        match timeout(QUORUM_TIMEOUT, self.raft.client_write(change)).await {
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(_)) | Err(_) => Err(CommandError::NoLeader),
        }
    }

    /// Ends the expired leases, if this voter leads. In a new term, it first restarts all TTLs.
    /// `leader_term` is the last term in which it did that.
    pub(super) async fn end_expired(&self, leader_term: &mut Option<u64>) {
        let (state, term) = self.metrics(|metrics| (metrics.state, metrics.current_term));
        if state != ServerState::Leader {
            return;
        }
        if *leader_term != Some(term) {
            if self.confirm_leading().await.is_ok() {
                // Renewals are not in the log, so this leader does not know those of the last one.
                self.board.restart();
                *leader_term = Some(term);
                tracing::info!(term, "this node leads the voters for leases");
            }
            return;
        }
        let leases = self.board.expired(MAX_EXPIRY_BATCH);
        if leases.is_empty() {
            return;
        }
        let names: Vec<&str> = leases.iter().map(|(name, _)| name.as_str()).collect();
        let names = names.join(",");
        if let Ok(Outcome::Ended(number)) = self.write(Change::Expire { leases, term }).await {
            tracing::info!(leases = names, "leases were not renewed in time");
            count(&self.context.totals.expired, number);
        }
    }

    /// Blocks the leases that a former ensemble has given out, and continues above its tokens.
    async fn take_over(&self, migration: Migration) -> Result<Reply, CommandError> {
        self.confirm_leading().await?;
        let ensembles = self.ensembles();
        let ensemble = self.ensemble()?;
        let former = ensembles.get(migration.ensemble);
        let is_complete = self.board.read(|leases| {
            former.is_none_or(|former| former.has_majority(|id, _| leases.has_taken_over(id)))
        });
        // A voter that was declared lost may start again weeks later. Taking over its old leases
        // would end those of the current holders. So they are ignored, unless it has had a leader
        // since its start.
        let is_awaited = !ensembles.is_replaced(migration.ensemble)
            || ensembles.survivors().any(|(id, _)| *id == migration.voter);
        let (leases, earlier) = if !is_complete && (is_awaited || migration.had_leader) {
            (migration.leases, migration.taken_over)
        } else {
            Default::default()
        };
        let former_above = former.map_or_default(|former| former.above);
        let change = Change::TakeOver {
            voter: migration.voter,
            earlier,
            leases,
            now_ms: self.context.clock.unix_ms(),
            above: ensemble.above.max(former_above).max(migration.last_token),
        };
        self.write(change).await.map(|_| Reply::Done)
    }
}
