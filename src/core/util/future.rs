//! Futures that are compiled once.

use std::pin::Pin;

/// A future whose code stays in the crate that creates it.
///
/// The body of an `async fn` is compiled in each crate that awaits it, with all that it awaits, and
/// with the `opt-level` of that crate. So a large entry point of a crate is a plain function
/// without type parameters that returns this type.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Erases the type of a task, so that the code that spawns and runs it is compiled once.
pub fn boxed(task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
    Box::pin(task)
}
