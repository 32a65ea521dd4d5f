//! Stops the body of a request or a response when the access token is no longer valid.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    BoxError,
    body::{Bytes, HttpBody},
};
use grapevine_service::Caller;
use hyper::body::{Frame, SizeHint};

/// A body that fails once the rights of its request end. Later data is neither read nor sent.
pub(crate) struct AuthorizedBody<B> {
    inner: B,
    caller: Option<Caller>,
}

impl<B> AuthorizedBody<B> {
    pub(crate) const fn new(inner: B, caller: Option<Caller>) -> Self {
        Self { inner, caller }
    }

    pub(crate) const fn caller(&self) -> Option<&Caller> {
        self.caller.as_ref()
    }
}

impl<B> HttpBody for AuthorizedBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(caller) = &self.caller
            && let Err(ended) = caller.rights().check_valid()
        {
            return Poll::Ready(Some(Err(ended.into())));
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
