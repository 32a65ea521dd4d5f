//! An operation of the API: a handler, with the method, the path and the description that its
//! `#[utoipa::path]` gives.

use axum::{
    handler::Handler,
    routing::{MethodFilter, MethodRouter, on},
};
use utoipa::{
    __dev::{SchemaReferences, Tags},
    openapi::{HttpMethod, OpenApi},
};

/// Adds one operation and its schemas to a description.
pub(crate) type Describe = fn(&mut OpenApi);

/// A described handler whose state is `S`. Made by [`operations!`](crate::operations).
pub struct Operation<S> {
    pub(crate) path: String,
    pub(crate) handler: MethodRouter<S>,
    /// Runs only when a client asks for the description.
    pub(crate) describe: Describe,
}

impl<S: Clone + Send + Sync + 'static> Operation<S> {
    /// `P` is the type that `#[utoipa::path]` generates for `handler`.
    #[doc(hidden)]
    pub fn new<P, T: 'static>(handler: impl Handler<T, S>) -> Self
    where
        P: utoipa::Path + Tags<'static> + SchemaReferences,
    {
        Self {
            path: P::path(),
            handler: on(method_filter(&P::methods()), handler),
            describe: |description| {
                let path = (P::path(), P::methods());
                add(description, path, P::operation(), &P::tags(), P::schemas);
            },
        }
    }
}

fn method_filter(methods: &[HttpMethod]) -> MethodFilter {
    let filters = methods.iter().map(|method| match method {
        HttpMethod::Get => MethodFilter::GET,
        HttpMethod::Post => MethodFilter::POST,
        HttpMethod::Put => MethodFilter::PUT,
        HttpMethod::Delete => MethodFilter::DELETE,
        HttpMethod::Options => MethodFilter::OPTIONS,
        HttpMethod::Head => MethodFilter::HEAD,
        HttpMethod::Patch => MethodFilter::PATCH,
        HttpMethod::Trace => MethodFilter::TRACE,
    });
    let filter = filters.reduce(MethodFilter::or);
    filter.expect("`#[utoipa::path]` requires a method")
}

/// Schemas, each with its name.
type Schemas = Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)>;

/// Not generic and not inlined, so that it is compiled once and not for each handler.
#[inline(never)]
fn add(
    description: &mut OpenApi,
    (path, methods): (String, Vec<HttpMethod>),
    mut operation: utoipa::openapi::path::Operation,
    tags: &[&str],
    collect_schemas: fn(&mut Schemas),
) {
    operation.tags = Some(tags.iter().map(ToString::to_string).collect());
    (description.paths).add_path_operation(path, methods, operation);
    let mut schemas = Vec::new();
    collect_schemas(&mut schemas);
    let components = description.components.get_or_insert_default();
    components.schemas.extend(schemas);
}

/// Makes a `Vec` of [`Operation`]s from handlers that have `#[utoipa::path]`, listed by module:
/// `operations![kv::{get, put}, batch::{post}]`.
#[macro_export]
macro_rules! operations {
    ($($module:ident::{$($handler:ident),+ $(,)?}),+ $(,)?) => {
        $crate::paste! {
            vec![$($(
                $crate::Operation::new::<$module::[<__path_ $handler>], _>($module::$handler)
            ),+),+]
        }
    };
}
