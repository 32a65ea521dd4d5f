//! Handlers: the functions that answer requests.
//!
//! A handler is an `async fn` that takes up to two [`Argument`]s, and then an [`ApiRequest`]. On a
//! path that needs no access token, it is a plain `fn` that takes the [`RoutedRequest`].

use std::{future::ready, sync::Arc};

use grapevine_util::future::BoxFuture;
use serde::de::DeserializeOwned;

use crate::{
    problem::Problem,
    request::{ApiRequest, ApiResult, RoutedRequest},
};

/// The future of a handler, or the reason why its arguments cannot be read.
pub(crate) type HandlerCall = Result<BoxFuture<'static, ApiResult>, Problem>;

/// A handler of the feature whose struct is `F`.
pub trait Handler<F, Arguments>: Send + Sync + 'static {
    /// Reads the arguments, from left to right, and calls the function.
    fn call(&self, feature: &Arc<F>, request: RoutedRequest) -> HandlerCall;
}

impl<F, H: Fn(RoutedRequest) -> ApiResult + Send + Sync + 'static> Handler<F, ()> for H {
    fn call(&self, _: &Arc<F>, request: RoutedRequest) -> HandlerCall {
        Ok(Box::pin(ready(self(request))))
    }
}

impl<F, H, Q: DeserializeOwned, R> Handler<F, (Q,)> for H
where
    H: Fn(ApiRequest<Q>) -> R + Send + Sync + 'static,
    R: Future<Output = ApiResult> + Send + 'static,
{
    fn call(&self, _: &Arc<F>, request: RoutedRequest) -> HandlerCall {
        Ok(Box::pin(self(ApiRequest::new(request)?)))
    }
}

impl<F, H, A: Argument<F>, Q: DeserializeOwned, R> Handler<F, (A, Q)> for H
where
    H: Fn(A, ApiRequest<Q>) -> R + Send + Sync + 'static,
    R: Future<Output = ApiResult> + Send + 'static,
{
    fn call(&self, feature: &Arc<F>, mut request: RoutedRequest) -> HandlerCall {
        let first = A::read(feature, &mut request)?;
        Ok(Box::pin(self(first, ApiRequest::new(request)?)))
    }
}

impl<F, H, A: Argument<F>, B: Argument<F>, Q: DeserializeOwned, R> Handler<F, (A, B, Q)> for H
where
    H: Fn(A, B, ApiRequest<Q>) -> R + Send + Sync + 'static,
    R: Future<Output = ApiResult> + Send + 'static,
{
    fn call(&self, feature: &Arc<F>, mut request: RoutedRequest) -> HandlerCall {
        let first = A::read(feature, &mut request)?;
        let second = B::read(feature, &mut request)?;
        Ok(Box::pin(self(first, second, ApiRequest::new(request)?)))
    }
}

/// An argument of a handler, besides its request.
pub trait Argument<F>: Sized {
    /// Reads the argument. A problem is the response, and the handler does not run.
    fn read(feature: &Arc<F>, request: &mut RoutedRequest) -> Result<Self, Problem>;
}

/// The struct of the feature.
impl<F> Argument<F> for Arc<F> {
    fn read(feature: &Arc<F>, _: &mut RoutedRequest) -> Result<Self, Problem> {
        Ok(Self::clone(feature))
    }
}

/// The next parameter of the path, decoded.
impl<F> Argument<F> for String {
    fn read(_: &Arc<F>, request: &mut RoutedRequest) -> Result<Self, Problem> {
        request.next_parameter()
    }
}

/// The next two parameters of the path.
impl<F> Argument<F> for (String, String) {
    fn read(_: &Arc<F>, request: &mut RoutedRequest) -> Result<Self, Problem> {
        Ok((request.next_parameter()?, request.next_parameter()?))
    }
}
