//! Responses that are made while they are sent. The next piece is made after the client has read
//! the one before, so a slow client blocks no thread, and nothing is made for a client that has
//! left. An error cuts the response off, so the client sees that it is incomplete.
//!
//! A response has no time limit. Its connection is closed if the client stops reading.

use std::{convert::Infallible, future::ready};

use axum::body::{Body, Bytes};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use grapevine_service::{Caller, ServiceError};
use tokio::sync::mpsc;

/// Returns a body of `pieces`. Making one may block, and other long reads get their turn after
/// each. Waits for the first piece, so that an early error can still be the response.
pub async fn streamed<P>(caller: &Caller, pieces: P) -> Result<Body, ServiceError>
where
    P: Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
{
    let caller = caller.clone();
    let next = move |mut rest: P| {
        caller.long_read(move || Ok(rest.next().transpose()?.map(|chunk| (chunk, rest))))
    };
    let mut pieces = stream::try_unfold(pieces, next).fuse().boxed();
    let first = pieces.try_next().await?;
    let pieces = stream::iter(first.map(Ok))
        .chain(pieces)
        .try_filter(|piece| ready(!piece.is_empty()))
        .inspect_err(|error| tracing::warn!(%error, "an export failed and was cut off"));
    Ok(Body::from_stream(pieces))
}

/// Returns a body of the pieces that another task sends.
pub fn relayed(mut pieces: mpsc::Receiver<Bytes>) -> Body {
    let pieces = stream::poll_fn(move |context| pieces.poll_recv(context));
    Body::from_stream(pieces.map(Ok::<_, Infallible>))
}
