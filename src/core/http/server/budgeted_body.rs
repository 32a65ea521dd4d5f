//! The limits of memory and time for a request with a body.
//!
//! The body takes memory from the budget as it arrives, and gives it back when the request is
//! answered. A write that timed out keeps its memory until the store has decided it.
//!
//! While the body arrives, the time limit counts silence. The time for the response begins when the
//! body has ended.

use std::{
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
};
use grapevine_server::{AcquireFuture, ArrivalDeadline, Reservation};
use grapevine_service::access::{LimitKind, SharePermit};
use grapevine_util::mutex::lock;
use hyper::body::{Frame, SizeHint};
use tokio::time::Instant;

use super::authorized_body::AuthorizedBody;

/// The limits that a body shares with the server. The memory is freed when both drop them.
pub(crate) struct BodyLimits {
    /// `None` if the handler writes the body to a file.
    pub(crate) memory: Option<Reservation>,
    share: Mutex<SharePermit>,
    deadline: Mutex<Instant>,
    abandoned: AtomicBool,
}

impl BodyLimits {
    /// The deadline of the request, which the body moves.
    pub(crate) fn deadline(&self) -> MutexGuard<'_, Instant> {
        lock(&self.deadline)
    }

    /// Makes the body fail the next time it is polled.
    pub(crate) fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
    }
}

/// A body that reserves memory, and moves the deadline of its request, as it arrives.
pub(crate) struct BudgetedBody {
    inner: AuthorizedBody<Body>,
    pub(crate) limits: Arc<BodyLimits>,
    bytes: u64,
    arrival: ArrivalDeadline,
    respond_within: Duration,
    /// Data that has arrived and waits for memory.
    waiting: Option<(Bytes, AcquireFuture)>,
}

impl BudgetedBody {
    pub(crate) fn new(
        inner: AuthorizedBody<Body>,
        memory: Option<Reservation>,
        arrival: ArrivalDeadline,
        respond_within: Duration,
    ) -> Self {
        let share = inner
            .caller()
            .filter(|_| memory.is_some())
            .map(|caller| caller.limits().share(LimitKind::RequestMemory));
        Self {
            inner,
            limits: Arc::new(BodyLimits {
                memory,
                share: Mutex::new(share.unwrap_or_default()),
                deadline: Mutex::new(arrival.at()),
                abandoned: AtomicBool::new(false),
            }),
            bytes: 0,
            arrival,
            respond_within,
            waiting: None,
        }
    }
}

/// A handler drops the body when it has read what it needs.
impl Drop for BudgetedBody {
    fn drop(&mut self) {
        *self.limits.deadline() = Instant::now() + self.respond_within;
    }
}

impl HttpBody for BudgetedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if this.limits.abandoned.load(Ordering::Acquire) {
            return Poll::Ready(Some(Err("the request took too long".into())));
        }
        if this.waiting.is_none() {
            let frame = ready!(Pin::new(&mut this.inner).poll_frame(context)?);
            let Some(data) = frame.as_ref().and_then(Frame::data_ref) else {
                return Poll::Ready(frame.map(Ok));
            };
            this.bytes += data.len() as u64;
            lock(&this.limits.share).resize(usize::try_from(this.bytes).unwrap_or(usize::MAX))?;
            this.arrival.note_size(this.bytes);
            *this.limits.deadline() = this.arrival.at();
            let bytes = u32::try_from(data.len()).unwrap_or(u32::MAX);
            this.waiting = match &this.limits.memory {
                Some(memory) if !memory.try_take(bytes) => Some((data.clone(), memory.wait(bytes))),
                _ => return Poll::Ready(frame.map(Ok)),
            };
        }
        if let (Some((_, more)), Some(memory)) = (&mut this.waiting, &this.limits.memory) {
            match ready!(more.as_mut().poll(context)) {
                Ok(more) => memory.keep(more),
                Err(error) => {
                    this.waiting = None;
                    if let Some(caller) = this.inner.caller() {
                        caller.limits().note_refusal(LimitKind::RequestMemory);
                    }
                    return Poll::Ready(Some(Err(error.into())));
                }
            }
        }
        Poll::Ready(this.waiting.take().map(|(data, _)| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        // The data in `waiting` has left the inner body, but callers use only the lower bound.
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use grapevine_server::RequestMemory;

    use super::*;
    use crate::request::body;

    fn budgeted(memory: Reservation, body: Body) -> (BudgetedBody, Arc<BodyLimits>) {
        let period = Duration::from_secs(60);
        let arrival = ArrivalDeadline::new(period, false);
        let body = AuthorizedBody::new(body, None);
        let body = BudgetedBody::new(body, Some(memory), arrival, period);
        let limits = Arc::clone(&body.limits);
        (body, limits)
    }

    #[tokio::test]
    async fn bodies_wait_for_memory_and_are_refused_without_it() {
        let request_memory = RequestMemory::new(1_000);
        let (first, reservation) =
            budgeted(request_memory.reservation(false), Body::from(vec![1; 600]));
        let read = body::read(Body::new(first), 10_000).await;
        assert_eq!(read.expect("the budget is large enough").len(), 600);
        // The first body keeps its memory until its request is answered.
        let (second, _reservation) =
            budgeted(request_memory.reservation(false), Body::from(vec![2; 600]));
        let refused = body::read(Body::new(second), 10_000).await;
        let problem = refused.expect_err("the budget is used up");
        assert_eq!(problem.status().as_u16(), 503);
        let (third, _reservation) =
            budgeted(request_memory.reservation(false), Body::from(vec![3; 600]));
        let third = tokio::spawn(body::read(Body::new(third), 10_000));
        tokio::task::yield_now().await;
        drop(reservation);
        let read = third.await.expect("no panic");
        assert_eq!(
            read.expect("it waited for the memory of the first").len(),
            600
        );
    }
}
