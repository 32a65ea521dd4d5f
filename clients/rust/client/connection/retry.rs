//! Decides which node gets a request next, and when to stop.
//!
//! The decision depends on whether a request may have happened. If it certainly did not (no
//! connection, or the node says so), the next node gets it. If it may have happened, it is repeated
//! only if it is idempotent; otherwise the error says that the result is unknown. The number of
//! rounds over all nodes is limited, with pauses between them. After a 429, the client waits and
//! asks the same node again, which counts as no new attempt.

use std::time::Duration;

use grapevine_util::backoff::Backoff;
use hyper::Method;
use tokio::time::sleep;

use super::{address::NodeAddress, call::Call};
use crate::{
    error::{ClientError, Result},
    options::ClientOptions,
    problem::{Problem, ProblemKind},
};

/// The pause after the first round. Each later one is twice as long.
const FIRST_ROUND_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between two rounds.
const MAX_ROUND_PAUSE: Duration = Duration::from_secs(2);
/// The shortest pause after a 429.
const MIN_THROTTLE_PAUSE: Duration = Duration::from_secs(1);
/// The limit for all such pauses of one request together.
const MAX_THROTTLE_TIME: Duration = Duration::from_secs(60);

/// Why a request to one node failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The node could not be reached. Nothing was sent.
    Unreachable(String),
    /// The node did not answer. The request may have happened.
    NoResponse(String),
    /// The node answered with a problem.
    Refused(Box<Problem>),
    /// The request would fail on every node.
    Fatal(ClientError),
}

impl Failure {
    pub(crate) fn timed_out(limit: Duration) -> Self {
        Self::NoResponse(format!("no answer within {limit:?}"))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Fatal(error)
    }
}

/// The attempts at one request.
#[derive(Debug)]
pub(crate) struct RetryState<'a> {
    options: &'a ClientOptions,
    call: &'a Call,
    first: usize,
    attempt: usize,
    backoff: Backoff,
    /// The pause that the last response has asked for, if that was a 429.
    throttle_pause: Option<Duration>,
    throttle_budget: Duration,
    unreached: Vec<(String, String)>,
    /// The nodes on which an earlier attempt may have happened.
    in_doubt: Vec<usize>,
    /// The error to return when no node is left.
    last: Option<ClientError>,
}

impl<'a> RetryState<'a> {
    /// Starts with the node at index `first`.
    pub(crate) fn new(options: &'a ClientOptions, call: &'a Call, first: usize) -> Self {
        Self {
            options,
            call,
            first,
            attempt: 0,
            backoff: Backoff::new(FIRST_ROUND_PAUSE, MAX_ROUND_PAUSE),
            throttle_pause: None,
            throttle_budget: MAX_THROTTLE_TIME,
            unreached: Vec::new(),
            in_doubt: Vec::new(),
            last: None,
        }
    }

    /// Returns the index of the current node.
    pub(crate) fn node(&self) -> usize {
        let attempt = self.attempt.saturating_sub(1);
        (self.first + attempt) % self.options.nodes.len()
    }

    /// Returns true if each node was tried before.
    pub(crate) fn is_later_round(&self) -> bool {
        self.attempt > self.options.nodes.len()
    }

    /// Returns the next node, or `None` after the last round. Waits between two rounds.
    pub(crate) async fn next(&mut self) -> Option<&'a NodeAddress> {
        if let Some(pause) = self.throttle_pause.take() {
            sleep(pause).await;
            return Some(&self.options.nodes[self.node()]);
        }
        let nodes = self.options.nodes.len();
        if self.attempt >= nodes.saturating_mul(self.options.rounds as usize) {
            return None;
        }
        if self.attempt > 0 && self.attempt.is_multiple_of(nodes) {
            sleep(self.backoff.next_delay()).await;
            self.unreached.clear();
        }
        self.attempt += 1;
        Some(&self.options.nodes[self.node()])
    }

    /// Returns true if the item is missing because an earlier attempt probably deleted it.
    pub(crate) fn deleted_before(&self, problem: &Problem) -> bool {
        self.call.method == Method::DELETE
            && match problem.kind {
                // Another node may never have had the access token or the hint.
                Some(ProblemKind::NotFound) => self.in_doubt.contains(&self.node()),
                // The only condition of a repeated deletion is `If-Match: *`.
                Some(ProblemKind::PreconditionFailed) => !self.in_doubt.is_empty(),
                _ => false,
            }
    }

    /// Records a failure. Returns an error if the request must not be repeated.
    pub(crate) fn failed(&mut self, failure: Failure) -> Result<()> {
        let node = self.options.nodes[self.node()].to_string();
        let write = self.call.is_write();
        let (error, may_be_done, is_retryable) = match failure {
            Failure::Unreachable(why) => {
                self.unreached.push((node, why));
                return Ok(());
            }
            Failure::Fatal(error) => (error, false, false),
            Failure::NoResponse(why) => (ClientError::NoResponse { node, why, write }, write, true),
            Failure::Refused(problem) if problem.is_throttled() => {
                let pause = problem.retry_after.unwrap_or_default();
                let pause = pause.max(MIN_THROTTLE_PAUSE).min(self.throttle_budget);
                self.throttle_budget = self.throttle_budget.saturating_sub(pause);
                self.throttle_pause = Some(pause);
                (ClientError::Problem(problem), false, !pause.is_zero())
            }
            Failure::Refused(problem) => {
                self.backoff
                    .raise_to(problem.retry_after.unwrap_or_default());
                let may_be_done = write && problem.may_have_happened();
                let is_retryable = problem.is_retryable();
                (ClientError::Problem(problem), may_be_done, is_retryable)
            }
        };
        if may_be_done {
            self.in_doubt.push(self.node());
        }
        // Keep the error that says that the write may have happened.
        let uncertain = self
            .last
            .take()
            .filter(|last| write && last.may_have_happened() && !error.may_have_happened());
        let error = uncertain.unwrap_or(error);
        if !is_retryable || (may_be_done && !self.call.idempotent) {
            return Err(error);
        }
        self.last = Some(error);
        Ok(())
    }

    /// Returns the error after the last round.
    pub(crate) fn into_error(self) -> ClientError {
        self.last.unwrap_or(ClientError::Unreachable {
            tried: self.unreached,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_after_429_follow_retry_after_for_one_minute() {
        let options = ClientOptions::default().node("http://one:1");
        let options = options.expect("the address is valid");
        let call = Call::post("/v1/batch");
        let mut retry = RetryState::new(&options, &call, 0);
        let pauses = [0, 7, 3_600, 1].map(|seconds| {
            let problem = Problem::read(429, b"", Some(Duration::from_secs(seconds)));
            retry.failed(Failure::Refused(Box::new(problem))).ok()?;
            retry.throttle_pause.map(|pause| pause.as_secs())
        });
        assert_eq!(pauses, [Some(1), Some(7), Some(52), None]);
    }
}
