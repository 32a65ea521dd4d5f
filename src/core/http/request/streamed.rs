//! Responses that are made while they are sent. The next piece is made after the client has read
//! the one before, so a slow client blocks no thread, and nothing is made for a client that has
//! left. An error cuts the response off, so the client sees that it is incomplete.
//!
//! A response has no time limit. Its connection is closed if the client stops reading.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
};
use grapevine_service::{ServiceError, long_read};
use hyper::body::Frame;
use tokio::sync::mpsc;

/// The future that returns the next piece, and the iterator that makes the rest.
type NextPiece<P> = Pin<Box<dyn Future<Output = Result<(P, Option<Bytes>), BoxError>> + Send>>;

/// A body of the pieces that `P` makes. Making one may block.
struct StreamedBody<P> {
    first: Option<Bytes>,
    next: Option<NextPiece<P>>,
}

/// Returns a body of `pieces`. Waits for the first piece, so that an early error can still be the
/// response.
pub async fn streamed<P>(pieces: P) -> Result<Body, ServiceError>
where
    P: Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
{
    let (pieces, first) = step(pieces).await?;
    Ok(Body::new(StreamedBody {
        next: first.is_some().then(|| next(pieces)),
        first: first.filter(|piece| !piece.is_empty()),
    }))
}

/// Returns a body of the pieces that another task sends.
pub fn relayed(pieces: mpsc::Receiver<Bytes>) -> Body {
    Body::new(RelayedBody(pieces))
}

struct RelayedBody(mpsc::Receiver<Bytes>);

impl HttpBody for RelayedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = ready!(self.0.poll_recv(context));
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }
}

async fn step<P>(mut pieces: P) -> Result<(P, Option<Bytes>), ServiceError>
where
    P: Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
{
    let result = long_read(move || {
        let piece = pieces.next().transpose()?;
        Ok((pieces, piece.map(Bytes::from)))
    });
    result.await
}

/// Skips empty pieces. Other long reads get their turn after each.
fn next<P>(mut pieces: P) -> NextPiece<P>
where
    P: Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
{
    Box::pin(async move {
        loop {
            match step(pieces).await? {
                (rest, Some(piece)) if piece.is_empty() => pieces = rest,
                step => return Ok(step),
            }
        }
    })
}

impl<P> HttpBody for StreamedBody<P>
where
    P: Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        let Some(waiting) = &mut self.next else {
            return Poll::Ready(None);
        };
        let result = ready!(waiting.as_mut().poll(context));
        self.next = None;
        match result {
            Ok((_, None)) => Poll::Ready(None),
            Ok((pieces, Some(piece))) => {
                self.next = Some(next(pieces));
                Poll::Ready(Some(Ok(Frame::data(piece))))
            }
            Err(error) => {
                tracing::warn!(%error, "an export failed and was cut off");
                Poll::Ready(Some(Err(error)))
            }
        }
    }
}
