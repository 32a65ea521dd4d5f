//! A request body that takes memory from the budget as it arrives, and gives it back when the
//! request is answered.
//!
//! A write that timed out keeps its memory until the store has decided it.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use axum::body::{Bytes, HttpBody};
use grapevine_server::{AcquireFuture, Reservation};
use hyper::body::Frame;

/// Returns `body`, which now reserves memory as it arrives, and the reservation. The memory is free
/// again when all clones of the reservation are dropped.
pub(crate) fn meter<B>(memory: Reservation, body: B) -> (MeteredBody<B>, Arc<BodyReservation>) {
    let reservation = Arc::new(BodyReservation {
        memory,
        abandoned: AtomicBool::new(false),
    });
    let body = MeteredBody {
        inner: body,
        reservation: reservation.clone(),
        waiting: None,
    };
    (body, reservation)
}

/// The memory that the body of one request has reserved.
#[derive(Debug)]
pub(crate) struct BodyReservation {
    memory: Reservation,
    abandoned: AtomicBool,
}

/// The request has timed out.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the request took too long")]
struct Abandoned;

impl BodyReservation {
    /// Makes the body fail the next time it is polled.
    pub(crate) fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
    }
}

/// A body that reserves memory as it arrives.
pub(crate) struct MeteredBody<B> {
    inner: B,
    reservation: Arc<BodyReservation>,
    /// Data that has arrived and waits for memory.
    waiting: Option<(Bytes, AcquireFuture)>,
}

impl<B> HttpBody for MeteredBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<axum::BoxError>,
{
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        if this.reservation.abandoned.load(Ordering::Acquire) {
            return Poll::Ready(Some(Err(Abandoned.into())));
        }
        if this.waiting.is_none() {
            let frame = match Pin::new(&mut this.inner).poll_frame(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error.into()))),
                Poll::Ready(Some(Ok(frame))) => frame,
            };
            let data = match frame.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            let bytes = u32::try_from(data.len()).unwrap_or(u32::MAX);
            if this.reservation.memory.try_take(bytes) {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            this.waiting = Some((data, this.reservation.memory.wait(bytes)));
        }
        let Some((data, mut waiting)) = this.waiting.take() else {
            return Poll::Ready(None);
        };
        match waiting.as_mut().poll(context) {
            Poll::Pending => {
                this.waiting = Some((data, waiting));
                Poll::Pending
            }
            Poll::Ready(Ok(more)) => {
                this.reservation.memory.keep(more);
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Some(Err(error.into()))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> hyper::body::SizeHint {
        // The data in `waiting` has left the inner body, but callers use only the lower bound.
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use grapevine_server::RequestMemory;

    use super::*;
    use crate::request::body;

    #[tokio::test]
    async fn bodies_wait_for_memory_and_are_refused_without_it() {
        let request_memory = RequestMemory::new(1_000);
        let (first, reservation) =
            meter(request_memory.reservation(false), Body::from(vec![1; 600]));
        let read = body::read(Body::new(first), 10_000).await;
        assert_eq!(read.expect("the budget is large enough").len(), 600);
        // The first body keeps its memory until its request is answered.
        let (second, _reservation) =
            meter(request_memory.reservation(false), Body::from(vec![2; 600]));
        let refused = body::read(Body::new(second), 10_000).await;
        let problem = refused.expect_err("the budget is used up");
        assert_eq!(problem.status().as_u16(), 503);
        let (third, _reservation) =
            meter(request_memory.reservation(false), Body::from(vec![3; 600]));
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
